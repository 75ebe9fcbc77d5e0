package credential_test

import (
	"encoding/base64"
	"encoding/hex"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/contrib/credential"
)

func TestGuessableCredentialsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"8f2b0c9d4e7a16358f2b0c9d4e7a163":          "has 31 characters",
		"change-me-before-going-to-production":     "placeholder",
		"REPLACE_WITH_64_HEXADECIMAL_DIGITS":       "placeholder",
		"your-admin-password-goes-right-here":      "placeholder",
		"the output of openssl rand -hex 32":       "placeholder",
		"$(head -c 32 /dev/urandom | base64)":      "placeholder",
		"${LIMITS_OF_THE_SHOP_IN_PRODUCTION}":      "placeholder",
		"<the-value-from-the-vault-of-the-team>":   "placeholder",
		"/etc/shoal/credentials/of/the/api.txt":    "placeholder",
		"a long sentence that somebody has typed":  "has a space",
		"8f2b0c9d4e7a1635\n8f2b0c9d4e7a1635":       "has a space",
		strings.Repeat("x", 64):                    "pattern",
		strings.Repeat("deadbeef", 8):              "pattern",
		strings.Repeat("0123456789abcdef", 4):      "pattern",
		"abcdefghijklmnopqrstuvwxyz0123456789ABCD": "pattern",
	} {
		err := credential.New(text).Check()
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), text) {
			t.Errorf("New(%q).Check() = %v, want an error containing %q but not the secret", text, err, want)
		}
	}
}

func TestRandomCredentialsAreAccepted(t *testing.T) {
	random, b := rand.NewChaCha8([32]byte{}), make([]byte, 32)
	for range 2000 {
		_, _ = random.Read(b)
		for _, text := range []string{hex.EncodeToString(b), hex.EncodeToString(b[:16]), base64.StdEncoding.EncodeToString(b) + "\n"} {
			if err := credential.New(text).Check(); err != nil {
				t.Errorf("New(%q).Check() = %v, want nil", text, err)
			}
		}
	}
}

func TestMatches(t *testing.T) {
	for _, tt := range []struct {
		secret, given string
		want          bool
	}{{"open", "open", true}, {"open\n", "open", true}, {"open", "ope", false}, {"open", "", false}, {"", "", false}, {" ", "", false}} {
		if got := credential.New(tt.secret).Matches(tt.given); got != tt.want {
			t.Errorf("New(%q).Matches(%q) = %t, want %t", tt.secret, tt.given, got, tt.want)
		}
	}
}

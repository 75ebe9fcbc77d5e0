// Package leak checks that a value doesn't print a secret.
package leak

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

// Check fails the test if fmt, log/slog or encoding/json shows the secret for one of the values.
func Check(t *testing.T, secret string, values ...any) {
	t.Helper()
	b := []byte(secret)
	spellings := []string{
		secret, fmt.Sprintf("%x", b), base64.StdEncoding.EncodeToString(b),
		strings.Trim(fmt.Sprint(b), "[]"), strings.TrimPrefix(fmt.Sprintf("%#v", b), "[]byte"),
	}
	for _, v := range values {
		text := printed(v)
		for _, spelling := range spellings {
			if strings.Contains(text, spelling) {
				t.Errorf("a %T prints the secret as %s", v, spelling)
			}
		}
	}
}

// Hidden returns a struct with v in an unexported field, where fmt calls none of v's methods.
func Hidden[T any](v T) any { return struct{ v T }{v} }

func printed(v any) string {
	var out strings.Builder
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
		fmt.Fprintf(&out, verb, v)
	}
	slog.New(slog.NewTextHandler(&out, nil)).Info("", "value", v)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "value", v)
	if err := json.NewEncoder(&out).Encode(v); err != nil {
		out.WriteString(err.Error())
	}
	return out.String()
}

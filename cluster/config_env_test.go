package cluster

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/test/simnet"
)

const (
	envSecret  = "9f2c47d1e8b3a605c1d97e42"
	envSecret2 = "a41e70bc93d5f826e0b7c359"
)

// setEnv leaves only these SHOAL_ variables set. Each has the form NAME=value.
func setEnv(t *testing.T, variables ...string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "SHOAL_") {
			t.Setenv(name, "") // restores the value after the test
			os.Unsetenv(name)
		}
	}
	for _, variable := range variables {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
}

// defaultLog returns what slog.Default receives until the end of the test.
func defaultLog(t *testing.T) *bytes.Buffer {
	logger, writer, flags := slog.Default(), log.Writer(), log.Flags()
	t.Cleanup(func() {
		slog.SetDefault(logger)
		log.SetOutput(writer)
		log.SetFlags(flags)
	})
	text := new(bytes.Buffer)
	slog.SetDefault(slog.New(slog.NewTextHandler(text, &slog.HandlerOptions{Level: slog.LevelDebug})))
	return text
}

func secretFile(t *testing.T, contents string) string {
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(contents), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEveryPlainFieldHasAVariable(t *testing.T) {
	source, err := os.ReadFile("config_env.go")
	if err != nil {
		t.Fatal(err)
	}
	samples := map[reflect.Type]string{
		reflect.TypeFor[string](): "127.0.0.1:7946", reflect.TypeFor[[]string](): "127.0.0.1:7946",
		reflect.TypeFor[[]byte](): envSecret, reflect.TypeFor[[][]byte](): envSecret,
		reflect.TypeFor[bool](): "true", reflect.TypeFor[int](): "2", reflect.TypeFor[int64](): "2Mi",
		reflect.TypeFor[time.Duration](): "2s", reflect.TypeFor[Storage](): "data",
	}
	for field := range reflect.TypeFor[Config]().Fields() {
		if slices.Contains([]string{"Discover", "TLS", "RulesError", "Log", "Network"}, field.Name) || !field.IsExported() {
			continue
		}
		variable := envVarForField(field.Name)
		setEnv(t, variable+"="+samples[field.Type])
		c, err := ConfigFromEnv()
		if err != nil {
			t.Errorf("ConfigFromEnv() with %s = %v, want no error", variable, err)
		}
		for other, value := range reflect.ValueOf(c).Fields() {
			if isSet := !value.IsZero(); other.IsExported() && isSet != (other.Name == field.Name) {
				t.Errorf("with %s, Config.%s is %v", variable, other.Name, value)
			}
		}
		if !regexp.MustCompile(`//\t` + variable + ` +` + field.Name + ` `).Match(source) {
			t.Errorf("the documentation of ConfigFromEnv lacks %s", variable)
		}
	}
}

func TestConfigFromEnv(t *testing.T) {
	for _, tt := range []struct {
		env  []string
		want Config
	}{
		{nil, Config{}},
		{[]string{"SHOAL_SECRET=", "SHOAL_MAX_MEMORY= ", "SHOAL_SNAPSHOTS="}, Config{}},
		{[]string{"SHOAL_SEEDS=a, b:1 [::1],"}, Config{Seeds: []string{"a", "b:1", "[::1]"}}},
		{[]string{"SHOAL_MAX_MEMORY=64MiB"}, Config{MaxMemory: 64 << 20}},
		{[]string{"SHOAL_INSECURE=false", "SHOAL_ASK_ONLY=0"}, Config{}},
		{[]string{"SHOAL_MAX_MEMORY=1G"}, Config{MaxMemory: 1e9}},
		{[]string{"SHOAL_MAX_MEMORY=2000000"}, Config{MaxMemory: 2e6}},
		{[]string{"SHOAL_SECRET=" + envSecret + "\n"}, Config{Secret: []byte(envSecret)}},
		{[]string{"SHOAL_SECRET_FILE=" + secretFile(t, envSecret+"\r\n")}, Config{Secret: []byte(envSecret)}},
		{
			[]string{"SHOAL_ACCEPT_SECRETS_FILE=" + secretFile(t, envSecret+"\r\n"+envSecret2+"\n")},
			Config{AcceptSecrets: [][]byte{[]byte(envSecret), []byte(envSecret2)}},
		},
		{[]string{"SHOAL_BIND=:7946"}, Config{Bind: ":7946"}}, // the program may add the secret
	} {
		setEnv(t, tt.env...)
		tt.want.isFromEnv = true
		if got, err := ConfigFromEnv(); err != nil || !reflect.DeepEqual(got, tt.want) {
			t.Errorf("ConfigFromEnv() with %q = %v, %v; want %v", tt.env, got, err, tt.want)
		}
	}
}

func TestAllWrongVariablesAreReported(t *testing.T) {
	for _, env := range [][]string{
		{"SHOAL_INSECURE=yes", "SHOAL_REQUEST_TIMEOUT=50", "SHOAL_MAX_MEMORY=64m", "SHOAL_TOP_KEYS=many", "SHOAL_SECRET=too short"},
		{"SHOAL_REQUEST_TIMEOUT=1h", "SHOAL_MAX_MEMORY=64", "SHOAL_NAME=a b", "SHOAL_BIND=7946", "SHOAL_SEEDS=a,fd00::1:7946"},
		{"SHOAL_MAX_MEMORY=99999999999Gi", "SHOAL_SNAPSHOTS=s3://bucket", "SHOAL_SECRET_FILE=" + envSecret, "SHOAL_DIGEST_KEY_FILE=" + secretFile(t, "\n")},
		{"SHOAL_SNAPSHOTS=host=db password=" + envSecret},
		{"SHOAL_MAX_MEMORY=17179869185Gi"}, // 1Gi after an overflow
		{"SHOAL_SECRET=" + envSecret, "SHOAL_SECRET_FILE=" + secretFile(t, envSecret)},
	} {
		setEnv(t, env...)
		_, err := ConfigFromEnv()
		for _, variable := range env {
			if name, _, _ := strings.Cut(variable, "="); !strings.Contains(fmt.Sprint(err), name) {
				t.Errorf("%s is missing in: %v", name, err)
			}
		}
		if text := fmt.Sprint(err); strings.Contains(text, envSecret) || strings.Contains(text, "too short") {
			t.Errorf("a secret is in: %v", err)
		}
	}
}

// Only Start finds that a setting is missing, and an operator may know only the variables.
func TestStartNamesMissingVariables(t *testing.T) {
	const local = "SHOAL_BIND=127.0.0.1:0"
	for _, tt := range []struct{ env, want []string }{
		{[]string{"SHOAL_BIND=:7948"}, []string{"SHOAL_CLUSTER", "SHOAL_SECRET", "SHOAL_INSECURE"}},
		{[]string{local, "SHOAL_ADVERTISE=10.0.0.1"}, []string{"SHOAL_CLUSTER", "SHOAL_SECRET", "SHOAL_INSECURE"}},
		{[]string{"SHOAL_SEEDS=10.0.0.1"}, []string{"SHOAL_BIND"}},
		{[]string{local, "SHOAL_ACCEPT_SECRETS=" + envSecret}, []string{"SHOAL_SECRET"}},
		{[]string{local, "SHOAL_ACCEPT_SECRETS=" + envSecret, "SHOAL_SECRET=" + envSecret2}, []string{"SHOAL_DIGEST_KEY"}},
	} {
		setEnv(t, tt.env...)
		c, err := ConfigFromEnv()
		if err != nil {
			t.Fatal(err)
		}
		_, err = Start(t.Context(), c)
		for _, variable := range tt.want {
			if !strings.Contains(fmt.Sprint(err), variable) {
				t.Errorf("Start(%q) = %v, want an error that names %s", tt.env, err, variable)
			}
		}
	}
}

func TestMisspelledVariables(t *testing.T) {
	for name, want := range map[string]string{
		"SHOAL_SEED": "did you mean SHOAL_SEEDS?", "SHOAL_SECRETS": "did you mean SHOAL_SECRET?",
		"SHOAL_BNID": "did you mean SHOAL_BIND?", "SHOAL_ASKONLY": "did you mean SHOAL_ASK_ONLY?",
		"SHOAL_zone": "did you mean SHOAL_ZONE?", "SHOAL_SECRETFILE": "did you mean SHOAL_SECRET_FILE?",
		"SHOAL_TIMEOUT": "see the documentation", "SHOAL_": "see the documentation",
	} {
		setEnv(t, name+"=1")
		text := defaultLog(t)
		if _, err := ConfigFromEnv(); err != nil || !strings.Contains(text.String(), want) {
			t.Errorf("%s: %v, and the log has %q, want %q", name, err, text, want)
		}
	}
}

func TestUnknownVariables(t *testing.T) {
	for variable, warns := range map[string]bool{
		"SHOAL_SEED=" + envSecret: true, "SHOAL_BIND_PORT=7946": true, "SHOAL_NAME_FILE=name": true,
		"SHOAL_SEEDS=a": false, "SHOALS=1": false, "SHOAL_URL=http://shoal:7480": false,
		"SHOAL_PORT=tcp://10.0.0.1:80": false, "SHOAL_SERVICE_HOST=10.0.0.1": false, "SHOAL_SERVICE_PORT=80": false,
		"SHOAL_SERVICE_PORT_HTTP=80": false, "SHOAL_PORT_80_TCP=tcp://10.0.0.1:80": false, "SHOAL_PORT_80_TCP_PROTO=tcp": false,
		"SHOAL_DEMO_PORT=udp://[fd00::1]:53": false, "SHOAL_DEMO_PEERS_PORT_7946_UDP_ADDR=10.0.0.1": false,
	} {
		setEnv(t, variable)
		text := defaultLog(t)
		if _, err := ConfigFromEnv(); err != nil {
			t.Error(err)
		}
		name, _, _ := strings.Cut(variable, "=")
		if strings.Contains(text.String(), name) != warns || strings.Contains(text.String(), envSecret) {
			t.Errorf("ConfigFromEnv() with %s logged %q; want a warning: %t, and no secret", variable, text, warns)
		}
	}
}

// A replica that can't look for others says so once, unless its program has asked for that.
func TestReplicaWithoutSeedsWarns(t *testing.T) {
	fromEnv := func(variables ...string) Config {
		setEnv(t, variables...)
		c, err := ConfigFromEnv()
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	completed := fromEnv()
	completed.Bind, completed.Seeds = "127.0.0.1:0", []string{"127.0.0.1:1"}
	for name, tt := range map[string]struct {
		config Config
		remedy string // "" for no warning
	}{
		"no variable":               {fromEnv(), "set SHOAL_BIND"},
		"empty seeds":               {fromEnv("SHOAL_BIND=127.0.0.1:0", "SHOAL_SEEDS="), "set Seeds"},
		"only Bind":                 {Config{Bind: "127.0.0.1:0"}, "set Seeds"},
		"the zero Config":           {Config{}, ""},
		"fields that are set later": {completed, ""},
		"Discover":                  {Config{Bind: "127.0.0.1:0", Discover: func(context.Context) ([]string, error) { return nil, nil }}, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(simnet.Drain)
			var log strings.Builder
			tt.config.Log = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
			tt.config.Network = simnet.New(simnet.Options{Seed: 1}).Host("127.0.0.1")
			n := start(t, tt.config)
			if tt.remedy != "" {
				time.Sleep(time.Minute)
			}
			_ = n.Close()
			warnings := strings.Count(log.String(), "found no other replica, so this replica counts alone")
			if warnings != min(1, len(tt.remedy)) || !strings.Contains(log.String(), tt.remedy) {
				t.Errorf("%s: logged %q, want one warning only if it says %q", name, &log, tt.remedy)
			}
		})
	}
}

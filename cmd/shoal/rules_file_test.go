package main

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

const quotaRules = "rules:\n  rate: 5/second\n  api@gold: 5/second; quota = 1/year calendar\n"

// statusesAfterAStart starts a sidecar, charges a quota of 1 twice, and stops the sidecar.
func statusesAfterAStart(t *testing.T, path string) (statuses [2]int) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	log, ended := new(output), make(chan error, 1)
	go func() {
		ended <- run(ctx, []string{"-rules", path, "-no-token", "-listen", "127.0.0.1:0", "-ops", "127.0.0.1:0"}, io.Discard, log)
	}()
	awaitStatus(t, "http://"+log.address(t, "ops")+"/readyz", http.StatusOK)
	for i := range statuses {
		w, err := http.Post("http://"+log.address(t, "listen")+"/take", "application/json", strings.NewReader(`{"rule": "api@gold", "key": "a"}`))
		setup.Must(t, err)
		w.Body.Close()
		statuses[i] = w.StatusCode
	}
	stop()
	setup.Must(t, <-ended)
	return statuses
}

func TestLoneSidecarRefusesQuotas(t *testing.T) {
	t.Setenv(snapshotsVariable, " ")
	for _, text := range []string{quotaRules, "rules:\n\n  api@gold: 9/day calendar; mode shadow"} {
		ctx, stop := context.WithCancel(t.Context())
		stop() // a sidecar that accepts the file ends at once
		err := run(ctx, []string{"-rules", write(t, text), "-no-token", "-listen", "127.0.0.1:0", "-ops", "127.0.0.1:0"}, io.Discard, io.Discard)
		for _, want := range []string{`rules.yaml:3:13: rule "api@gold"`, "SHOAL_BIND", "SHOAL_SNAPSHOTS", "off"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("run(%q) = %v, want an error with %q", text, err, want)
			}
		}
	}
}

func TestQuotaAfterARestart(t *testing.T) {
	for location, want := range map[string]int{"counts": http.StatusTooManyRequests, "off": http.StatusOK, "OFF\n": http.StatusOK} {
		t.Setenv(snapshotsVariable, location)
		t.Chdir(t.TempDir())
		path := write(t, quotaRules)
		if got := statusesAfterAStart(t, path); got != [2]int{200, 429} {
			t.Errorf("%q: the statuses are %v, want 200 and 429", location, got)
		}
		if got := statusesAfterAStart(t, path)[0]; got != want {
			t.Errorf("%q: the status after a restart is %d, want %d", location, got, want)
		}
		if files, _ := os.ReadDir("."); want == http.StatusOK && len(files) > 0 {
			t.Errorf("%q: the sidecar wrote %v, want nothing", location, files)
		}
	}
}

func TestEditThatAddsAQuota(t *testing.T) {
	t.Setenv(snapshotsVariable, "")
	for bind, isRefused := range map[string]bool{"": true, ":7946": false} {
		path := write(t, "rules: {api: 1000/day fixed; penalty 5/day calendar}")
		file, err := openRules(path, cluster.Config{Bind: bind}, slog.New(slog.DiscardHandler))
		setup.Must(t, err)
		defer file.Close()
		overwrite(t, path, quotaRules)
		err = file.Reload()
		if _, hasFormerRule := file.Rule("api"); (err != nil) != isRefused || hasFormerRule != isRefused {
			t.Errorf("SHOAL_BIND=%s: Reload() = %v with the rules %q, want it refused: %t", bind, err, file.Set().Names(), isRefused)
		}
	}
}

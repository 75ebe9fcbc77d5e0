// Under the race detector, sync.Pool drops objects at random, which distorts the allocations.

//go:build !race

package main

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// repeat returns n lines, in which each # stands for the number of the line, and each ADDRESS for
// another address.
func repeat(n int, line string) string {
	var b strings.Builder
	for i := range n {
		numbered := strings.ReplaceAll(line, "#", fmt.Sprint(i+1))
		fmt.Fprintln(&b, strings.ReplaceAll(numbered, "ADDRESS", fmt.Sprintf("10.%d.%d.0", i/256, i%256)))
	}
	return b.String()
}

// largeFiles return a rules file whose size is proportional to n.
var largeFiles = map[string]func(n int) string{
	"rules with an exception each": func(n int) string {
		return "rules:\n" + repeat(n, "  api#: 5/minute") + "exceptions:\n" + repeat(n, "  api#: {acme: 9/minute}")
	},
	"exceptions of one rule": func(n int) string {
		return "rules:\n  api: 5/minute\nexceptions:\n  api:\n" + repeat(n, "    customer#: #/minute")
	},
	"plans that share networks": func(n int) string {
		return "rules:\n" + repeat(n, "  api@#: 5/minute") + "exceptions:\n  api:\n" + repeat(n, "    ADDRESS/24: mode off")
	},
	"plans with shared and own networks": func(n int) string {
		return "rules:\n" + repeat(n, "  api@#: 5/minute") + "exceptions:\n  api:\n" + repeat(n, "    ADDRESS/24: #/minute") +
			repeat(n, "  api@#: {10.0.0.0/8: mode shadow}")
	},
	"plans of a rule for Envoy": func(n int) string {
		return "rules:\n  site/user: 5/minute\n" + repeat(n, "  site/user@#: 5/minute") + "exceptions:\n  site/user:\n" +
			repeat(n, "    customer#: #/minute") + repeat(n, "  site/user@#: {acme: mode off}")
	},
	"exceptions that fit only the last plan": func(n int) string {
		return "rules:\n" + repeat(n, "  api@#: 5/minute") + "  api@last: 5/hour\nexceptions:\n  api:\n" + repeat(n, "    customer#: #/hour")
	},
}

// fileJobs prepare a job on a rules file, and return it.
var fileJobs = map[string]func(t testing.TB, path, text string) (job func() error){
	"start": func(_ testing.TB, path, _ string) func() error {
		return func() error {
			set, err := rules.Load(path)
			if err == nil {
				envoyrls.Check(set) // builds the index of Envoy's service
			}
			return err
		}
	},
	"reload": func(t testing.TB, path, text string) func() error {
		file, err := rules.Open(path, rules.Options{Interval: -1, Log: slog.New(slog.DiscardHandler)})
		setup.Must(t, err)
		t.Cleanup(func() { _ = file.Close() })
		return func() error {
			text += "\n"
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				return err
			}
			return file.Reload()
		}
	},
	"check": func(_ testing.TB, path, _ string) func() error {
		return func() error { return check([]string{path}, io.Discard) }
	},
}

func prepareJob(t testing.TB, job, text string) func() error {
	path := filepath.Join(t.TempDir(), "rules.yaml")
	setup.Must(t, os.WriteFile(path, []byte(text), 0o600))
	return fileJobs[job](t, path, text)
}

// allocatedBy returns the number of bytes that a job allocates.
func allocatedBy(t *testing.T, job func() error) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	setup.Must(t, job())
	runtime.ReadMemStats(&after)
	return float64(after.TotalAlloc - before.TotalAlloc)
}

func TestMemoryGrowsWithTheFile(t *testing.T) {
	size.Long(t)
	for name, file := range largeFiles {
		for job := range fileJobs {
			small, large := allocatedBy(t, prepareJob(t, job, file(100))), allocatedBy(t, prepareJob(t, job, file(1000)))
			if large > 12*small {
				t.Errorf("%s, %s: ten times the file allocates %.1f times the bytes, want at most 12", name, job, large/small)
			}
		}
	}
}

// BenchmarkLargeFiles shows how the time grows from one size to ten times that size.
func BenchmarkLargeFiles(b *testing.B) {
	for name, file := range largeFiles {
		for job := range fileJobs {
			for _, n := range []int{300, 3000} {
				b.Run(fmt.Sprintf("%s/%s/%d", name, job, n), func(b *testing.B) {
					run := prepareJob(b, job, file(n))
					b.ReportAllocs()
					for b.Loop() {
						setup.Must(b, run())
					}
				})
			}
		}
	}
}

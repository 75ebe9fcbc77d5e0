package main

import (
	"errors"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/rulecheck"
)

var errUnsavedQuota = errors.New("a calendar limit starts at zero after each restart of a sidecar without SHOAL_BIND; " +
	"set SHOAL_SNAPSHOTS to a directory or a PostgreSQL URL to keep the counts, or to off to accept that")

// openRules opens the rules file. A sidecar with neither a cluster nor snapshots loses all counts when it
// restarts. For such a sidecar, a file with a quota is invalid, both now and at each reload, unless the user
// accepts the loss with SHOAL_SNAPSHOTS=off.
func openRules(path string, config cluster.Config, log *slog.Logger) (*rules.File, error) {
	options := rules.Options{Log: log}
	if config.Bind == "" && snapshotsLocation() == "" {
		rulecheck.Set(&options, refuseQuota)
	}
	return rules.Open(path, options)
}

func refuseQuota(rule *bucket.Rule) error {
	if slices.ContainsFunc(rule.Limits(), func(l bucket.Limit) bool { return l.Calendar }) {
		return errUnsavedQuota
	}
	return nil
}

// reloadOnHangup reloads the rules at each SIGHUP, until stop is called. Operators send that signal
// out of habit, and by default it would end the process without a handoff.
func reloadOnHangup(file *rules.File, log *slog.Logger) (stop func()) {
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	var reloading sync.WaitGroup
	reloading.Go(func() {
		for range hangups {
			if file.Reload() == nil { // the file logs its own errors
				log.Info("reloaded the rules after SIGHUP")
			}
		}
	})
	return func() {
		signal.Stop(hangups)
		close(hangups)
		reloading.Wait()
	}
}

package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/middleware/clientaddr"
)

// check validates rules files, and prints their rules as Shoal understands them.
func check(paths []string, stdout io.Writer) error {
	if len(paths) == 0 || strings.HasPrefix(paths[0], "-") {
		return errors.New("check takes files and no flags; use shoal check FILE")
	}
	var errs []error
	for _, path := range paths {
		set, err := rules.Load(path)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		problems := envoyrls.Check(set)
		for rule := range set.All() {
			printRule(stdout, rule)
			if problem := problems[rule.FullName()]; problem != nil {
				fmt.Fprintln(stdout, "  warning:", problem)
			}
		}
	}
	return errors.Join(errs...)
}

// printRule prints a rule or a plan with its exceptions, and with warnings about likely mistakes.
func printRule(w io.Writer, rule *bucket.Rule) {
	fmt.Fprintln(w, rule)
	for _, e := range exception.List(rule) {
		if isForOtherPlans(rule, e.Change) {
			continue
		}
		fmt.Fprintf(w, "  except for %q: %v\n", e.Key, e.Change)
		if err := checkFit(rule, e); err != nil {
			fmt.Fprintf(w, "  warning: this exception has no effect here: %v\n", err)
		}
		if key := keyOfClient(e.Key); key != e.Key {
			fmt.Fprintf(w, "  warning: this exception won't match its client, whose key is %q; use that key\n", key)
		}
	}
	if _, concurrent := rule.Concurrent(); concurrent {
		fmt.Fprintln(w, "  warning: only Go services can use a concurrency limit; the sidecar answers with an error")
	}
	for _, l := range rule.Limits() {
		if l.Algorithm == bucket.LeakyBucket && l.Count > 0 {
			longest := math.Ceil(float64(l.Capacity()) * l.Per.Seconds() / float64(l.Count))
			fmt.Fprintf(w, "  warning: a request to /auth waits in the queue for up to %.0f s; add that to the proxy's timeout\n", longest)
		}
		if looksLikeQuota(l) {
			fmt.Fprintf(w, "  warning: %v is a token bucket, which starts full and refills, so it admits %d in its first period; "+
				"for a quota add \"calendar\", or else use a smaller burst\n", l, 2*uint64(l.Count))
		}
	}
}

// isForOtherPlans reports whether a change only resizes named limits that a plan doesn't have, such
// as a quota under a plan without one. A count of 0 is meant to lock a key out under every plan.
func isForOtherPlans(plan *bucket.Rule, c bucket.Change) bool {
	concernsPlan := func(l bucket.Limit) bool {
		isOwn := slices.ContainsFunc(plan.Limits(), func(own bucket.Limit) bool { return own.Name == l.Name })
		return l.Name == "" || l.Count == 0 || isOwn
	}
	return !c.HasMode && !slices.ContainsFunc(c.Limits, concernsPlan)
}

// checkFit returns an error if an exception doesn't fit the limits of a rule or a plan. There is no
// error if another exception for the same key does, because that is the remedy.
func checkFit(rule *bucket.Rule, e exception.Exception) error {
	_, err := rule.Apply(e.Change)
	if err == nil {
		return nil
	}
	for _, other := range exception.List(rule) {
		if other.Key != e.Key {
			continue
		}
		if _, err := rule.Apply(other.Change); err == nil {
			return nil
		}
	}
	return err
}

// keyOfClient returns the key under which the sidecar counts an address, a small IPv6 network or a
// bearer token. Any other text is returned unchanged.
func keyOfClient(text string) string {
	finder := clientaddr.Default()
	_, bits := finder.PrefixLengths()
	if network := exception.Network(text); network.Bits() > bits {
		return finder.Key(network.Addr())
	}
	if address, ok := clientaddr.Parse(text); ok {
		return finder.Key(address)
	}
	if strings.HasPrefix(strings.ToLower(text), "bearer ") {
		return middleware.HeaderKey("Authorization", text)
	}
	return text
}

// looksLikeQuota reports whether a limit is a plain count for a day or longer, such as 10000/month.
func looksLikeQuota(l bucket.Limit) bool {
	isPlain := l.Algorithm == bucket.TokenBucket && l.Capacity() == l.Count
	return isPlain && l.Count > 0 && l.Per >= bucket.Day
}

package cluster

import (
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/catalog"
)

// This file validates a new override.

const (
	maxChangeBytes = 512
	maxAuthorBytes = 200
	// maxNoteLength counts characters instead of bytes, as an HTML form does. Even with 4 bytes for
	// each character, an override stays within the size that other replicas accept.
	maxNoteLength = 200
)

// check validates a new override and returns its parsed Change. The error lists every invalid
// field.
func (o Override) check(now time.Time) (change bucket.Change, err error) {
	errs := []error{o.checkScope()}
	require := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	if o.Change != "" || !o.Block {
		change, err = bucket.ParseChange(o.Change)
		require(err == nil, "field Change needs limits or a mode, unless Block is set: %w", err)
		require(len(change.String()) <= maxChangeBytes, "field Change has more than %d bytes", maxChangeBytes)
	}
	if o.AllRules && err == nil {
		onlySuspends := len(change.Limits) == 0 && change.Mode != bucket.Enforce
		require(onlySuspends, `field AllRules is the kill switch, so Change must be "mode off" or "mode shadow"`)
	}
	require(!o.Block || o.Key != "", "field Block needs a Key; to deny all keys, change a limit to 0")
	require(o.Until.After(now) && !o.Until.After(now.Add(MaxOverride)), "field Until must be in the future, and at most 90 days away, not %s", o.Until.Format(time.RFC3339))
	id, idErr := parseID(o.ID)
	require(o.ID == "" || idErr == nil && id != 0, "field ID must be a hexadecimal number of up to 16 digits, and not 0")
	noteLength := utf8.RuneCountInString(o.Note)
	require(noteLength <= maxNoteLength, "field Note has %d characters; the maximum is %d", noteLength, maxNoteLength)
	return change, errors.Join(append(errs, checkAuthor(o.By))...)
}

// checkScope validates the fields that say to whom an override applies. An empty string may come
// from an unset variable, so it never stands for all keys or rules.
func (o Override) checkScope() error {
	var errs []error
	switch {
	case o.AllRules && o.Rule != "":
		errs = append(errs, errors.New("fields AllRules and Rule are both set; for all keys of one rule, set AllKeys instead"))
	case o.AllRules:
	case o.Rule == "":
		errs = append(errs, errors.New("field Rule is empty; name a rule, or set AllRules for the kill switch"))
	case placeholderRule(o.Rule) == nil:
		errs = append(errs, errors.New("field Rule is not a valid rule or plan name, such as api or api@gold"))
	}
	isForAllKeys := o.AllKeys || o.AllRules
	switch {
	case isForAllKeys && o.Key != "":
		errs = append(errs, errors.New("field Key is set, but AllKeys or AllRules means all keys; choose one"))
	case !isForAllKeys && o.Key == "":
		errs = append(errs, errors.New("field Key is empty; name a key, or set AllKeys to change the rule for everybody"))
	}
	return errors.Join(errs...)
}

// checkFit returns an error if name is a rule or a plan that a middleware has registered with the
// node, and change can be applied to none of the plans with that name. If RuleBy may choose further
// plans, which the node doesn't know, checkFit only logs a warning.
func (n *Node) checkFit(name string, change bucket.Change) error {
	var misfits []error
	mayHaveMorePlans := false
	for _, e := range catalog.List(n) {
		switch {
		case e.Rule == nil: // RuleBy chooses a rule for each request
			mayHaveMorePlans = !strings.Contains(name, "@")
		case e.Rule.Name() == name, e.Rule.FullName() == name:
			_, err := e.Rule.Apply(change)
			if err == nil {
				return nil
			}
			misfits = append(misfits, err)
		}
	}
	misfit := errors.Join(misfits...)
	switch {
	case misfit == nil:
		return nil
	case mayHaveMorePlans:
		n.config.Log.Warn("the change of an override fits no known plan of its rule, so it has no effect unless RuleBy chooses one that it fits", "error", misfit)
		return nil
	}
	return fmt.Errorf("field Change would have no effect: %w", misfit)
}

func checkAuthor(by string) error {
	if strings.TrimSpace(by) == "" || len(by) > maxAuthorBytes {
		return fmt.Errorf("field By must name the operator, in 1 to %d bytes", maxAuthorBytes)
	}
	return nil
}

package admin

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// An action validates a form and returns a proposal, without changing anything yet.
type action func(ctx context.Context, form url.Values, operator string) (proposal, error)

// A proposal is a validated action that is ready to run.
type proposal struct {
	Question string    // confirmation prompt for browsers; "" if the action is read-only
	Warning  string    // caveat to show with the prompt, or ""
	Effects  sentences // predicted changes, one sentence each
	// BlockedFor is the time left of the longest block that the question names; see checkBlock.
	BlockedFor time.Duration
	run        func() (result, error)
	record     auditRecord
}

// auditRecord describes an action for the log. It omits the key, which may be a credential.
type auditRecord struct {
	rule, digest, change string
	until                time.Time
	endedNote            string // the note of the override that the action ends
}

// result is the response to an action.
type result struct {
	Done     string    `json:",omitempty"` // success message for the operator
	Effects  []string  `json:",omitempty"` // actual changes, one sentence each
	ID       string    `json:",omitempty"` // ID of the override that was created or ended
	Replicas int       `json:",omitempty"` // number of replicas that applied the change
	Error    string    `json:",omitempty"`
	Buckets  []finding `json:",omitempty"`
	// IsPartial reports that some replicas may lack the change, or that it may have no effect yet.
	IsPartial bool `json:"-"`
}

// withCaveat sets IsPartial, and appends to the success message why the change may have no effect.
// It skips empty reasons.
func (r result) withCaveat(reasons ...string) result {
	if reasons = slices.DeleteFunc(reasons, func(reason string) bool { return reason == "" }); len(reasons) > 0 {
		r.Done, r.IsPartial = r.Done+" But "+strings.Join(reasons, " Also, "), true
	}
	return r
}

// notFoundError is an error that results in HTTP status 404.
type notFoundError string

func (e notFoundError) Error() string { return string(e) }

// conflictError is an error that results in HTTP status 409: the operator has acted on a state that
// has changed since.
type conflictError string

func (e conflictError) Error() string { return string(e) }

// statusOf maps an action's error to an HTTP status: 4xx for a bad request, and 502 if the cluster
// could not perform the action.
func statusOf(err error) int {
	troubles := []error{bucket.ErrNoOwner, bucket.ErrNotRestored, bucket.ErrNoMemory, bucket.ErrClosed, context.Canceled, context.DeadlineExceeded}
	switch {
	case err == nil:
		return http.StatusOK
	case errors.As(err, new(notFoundError)):
		return http.StatusNotFound
	case errors.As(err, new(conflictError)):
		return http.StatusConflict
	case slices.ContainsFunc(troubles, func(trouble error) bool { return errors.Is(err, trouble) }):
		return http.StatusBadGateway
	}
	return http.StatusBadRequest
}

// attrs returns the non-empty log attributes. It omits the error, which may quote a key.
func (r auditRecord) attrs(form url.Values, done result) (attrs []any) {
	for _, attr := range [][2]string{
		{"rule", cmp.Or(r.rule, form.Get("rule"))}, {"digest", r.digest}, {"change", r.change},
		{"note", cmp.Or(form.Get("note"), r.endedNote)}, {"id", done.ID},
	} {
		if attr[1] != "" {
			attrs = append(attrs, attr[0], attr[1])
		}
	}
	if !r.until.IsZero() {
		attrs = append(attrs, "until", r.until.UTC().Format(time.RFC3339))
	}
	if done.Replicas > 0 {
		attrs = append(attrs, "replicas", done.Replicas)
	}
	return attrs
}

// successResult returns the result for a change that the given number of replicas applied. The
// result is marked as partial if any member didn't confirm, or may be running elsewhere. As in the
// page's first line, a lost member no longer counts once it has been replaced.
func (a *admin) successResult(text string, replicas int) result {
	s := a.node.Status()
	missing := slices.Concat(s.UnreplacedMembers, s.MaybeCutOff)
	slices.Sort(missing)
	silent, lost := len(s.Members)-replicas, len(slices.Compact(missing))
	texts := sentences{text + ". It took effect on " + pluralize(replicas, "replica") + "."}
	texts.addIf(s.OtherAskers > 0, "They pass it on to "+pluralize(s.OtherAskers, "ask-only member")+".")
	texts.addIf(silent > 0, "Not confirmed by "+pluralize(silent, "member")+".")
	texts.addIf(lost > 0, "Not reached: "+pluralize(lost, "lost member")+".")
	return result{Done: texts.String(), Replicas: replicas, IsPartial: silent > 0 || lost > 0}
}

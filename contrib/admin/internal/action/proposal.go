// Package action turns a form of the admin page into a proposal: a question, what a yes would do, and a
// function that does it.
package action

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
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/contrib/admin/internal/format"
)

// actions has the actions on one node's cluster. It is safe for concurrent use.
type actions struct {
	node   *cluster.Node
	finder *find.Finder
}

// An Action validates a form and returns a proposal, without changing anything yet.
type Action func(ctx context.Context, form url.Values, operator string) (Proposal, error)

// ByPath returns the actions by their paths.
func ByPath(finder *find.Finder) map[string]Action {
	a := &actions{node: finder.Node, finder: finder}
	return map[string]Action{
		"give": a.giveBack, "reset": a.reset, "block": a.block, "unblock": a.unblock, "limit": a.setLimit, "mode": a.setMode, "end": a.endOverride,
	}
}

// The fields that a question adds to its form.
const (
	ConfirmedField = "confirmed" // the question's ID, if the operator has confirmed it
	AskedField     = "asked"     // the time of the question, from which a duration counts
	IDField        = "id"        // the ID of the override to end or of the new kill switch, or a part of a premise
)

// A Proposal is a validated action that is ready to run.
type Proposal struct {
	Question string           // confirmation prompt for browsers
	Warning  string           // caveat to show with the prompt, or ""
	Effects  format.Sentences // predicted changes, one sentence each
	Run      func() (Result, error)
	record   auditRecord
	premise  premise
}

// auditRecord describes an action for the log. It omits the key, which may be a credential.
type auditRecord struct {
	rule, digest, change string
	until                time.Time
	customer             string // see find.Target
	endedNote            string // the note of the override that the action ends
}

// Result is the response to an action.
type Result struct {
	Done     string   `json:",omitempty"` // success message for the operator
	Effects  []string `json:",omitempty"` // actual changes, one sentence each
	ID       string   `json:",omitempty"` // ID of the override that was created or ended
	Replicas int      `json:",omitempty"` // number of replicas that applied the change
	Error    string   `json:",omitempty"`
	// IsPartial reports that some replicas may lack the change, or that it may have no effect yet.
	IsPartial bool `json:"-"`
}

// withCaveat sets IsPartial, and appends to the success message why the change may have no effect.
func (r Result) withCaveat(reasons ...string) Result {
	if caveat := joinReasons(" But ", reasons...); caveat != "" {
		r.Done, r.IsPartial = r.Done+caveat, true
	}
	return r
}

// joinReasons returns start and the reasons that aren't empty, or "" if there is none.
func joinReasons(start string, reasons ...string) string {
	if reasons = slices.DeleteFunc(reasons, func(reason string) bool { return reason == "" }); len(reasons) == 0 {
		return ""
	}
	return start + strings.Join(reasons, " Also, ")
}

// StatusOf maps an action's error to an HTTP status: 4xx for a bad request, and 502 if the cluster
// could not perform the action.
func StatusOf(err error) int {
	troubles := []error{bucket.ErrNoOwner, bucket.ErrNotRestored, bucket.ErrNoMemory, bucket.ErrClosed, context.Canceled, context.DeadlineExceeded}
	switch {
	case err == nil:
		return http.StatusOK
	case errors.As(err, new(find.NotFoundError)):
		return http.StatusNotFound
	case errors.As(err, new(find.ConflictError)):
		return http.StatusConflict
	case slices.ContainsFunc(troubles, func(trouble error) bool { return errors.Is(err, trouble) }):
		return http.StatusBadGateway
	}
	return http.StatusBadRequest
}

// LogAttrs returns the non-empty log attributes. It omits the error, which may quote a key.
func (p Proposal) LogAttrs(form url.Values, done Result) (attrs []any) {
	r := p.record
	for _, attr := range [][2]string{
		{"rule", cmp.Or(r.rule, form.Get("rule"))}, {"digest", r.digest}, {"change", r.change},
		{"note", noteOf(r.customer, cmp.Or(form.Get("note"), r.endedNote))}, {"id", done.ID},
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

// successResult returns the result for a change that the given number of replicas applied. The result is
// marked as partial if a member didn't confirm the change, or if a lost member may still be running without
// it. As in the page's summary of health, a lost member no longer counts once it has been replaced.
func (a *actions) successResult(text string, replicas int) Result {
	s := a.node.Status()
	missing := slices.Concat(s.UnreplacedMembers, s.MaybeCutOff)
	slices.Sort(missing)
	silent, lost := len(s.Members)-replicas, len(slices.Compact(missing))
	texts := format.Sentences{text + ". It took effect on " + format.Plural(replicas, "replica") + "."}
	texts.AddIf(s.OtherAskers > 0, "They pass it on to "+format.Plural(s.OtherAskers, "ask-only member")+".")
	texts.AddIf(silent > 0, "Not confirmed by "+format.Plural(silent, "member")+".")
	texts.AddIf(lost > 0, "Not reached: "+format.Plural(lost, "lost member")+".")
	return Result{Done: texts.String(), Replicas: replicas, IsPartial: silent > 0 || lost > 0}
}

// CountAnswering returns the number of members that answer requests. Reachable alone doesn't show that: a
// member whose answers are overdue (Silent) can still be Reachable, although requests to it fail.
func CountAnswering(members []cluster.Member) int {
	return len(slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return m.Silent || !m.Reachable }))
}

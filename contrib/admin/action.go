package admin

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/bounded"
	"github.com/shoal-dev/shoal/internal/spent"
)

// action checks a form, and returns what it would do.
type action func(ctx context.Context, form url.Values, operator string) (proposal, error)

// proposal is a checked action.
type proposal struct {
	Question string   // for a browser, before a change; or ""
	Warning  string   // what the operator may not expect; or ""
	Effects  []string // what would change
	run      func() (result, error)
	record   record
}

// record describes an action in the log. It has no key, which may be a credential.
type record struct {
	rule, digest, change string
	until                time.Time
	about                string // the note of the override that the action ends
}

// result is the result of an action.
type result struct {
	Done      string    `json:",omitempty"` // a sentence for the operator
	Effects   []string  `json:",omitempty"` // what has changed
	ID        string    `json:",omitempty"` // of the override that was made or ended
	Replicas  int       `json:",omitempty"` // on which the change has taken effect
	Error     string    `json:",omitempty"`
	Buckets   []finding `json:",omitempty"`
	IsPartial bool      `json:"-"` // some replicas may lack the change, or it has no effect yet
}

// but adds the reason why a change has no effect yet.
func (r result) but(reason string) result {
	r.Done, r.IsPartial = r.Done+" But "+reason, true
	return r
}

// notFound is an error with the status 404.
type notFound string

func (e notFound) Error() string { return string(e) }

// statusOf returns the status for the error of an action: a mistake in the request, or an
// unreachable owner.
func statusOf(err error) int {
	if err == nil {
		return http.StatusOK
	}
	if _, ok := errors.AsType[notFound](err); ok {
		return http.StatusNotFound
	}
	for _, trouble := range []error{bucket.ErrNoOwner, bucket.ErrNotRestored, bucket.ErrNoMemory, bucket.ErrClosed, context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, trouble) {
			return http.StatusBadGateway
		}
	}
	return http.StatusBadRequest
}

// do returns a handler that runs an action, logs it, and writes its result. A browser gets the
// page, and must confirm a change.
func (a *admin) do(act action) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		name, operator := strings.TrimPrefix(r.URL.Path, "/"), cmp.Or(a.options.Operator(r), "an unknown operator")
		isBrowser := strings.Contains(r.Header.Get("Accept"), "text/html")
		p, err := prepare(act, r, operator)
		form := r.PostForm
		mustAsk := isBrowser && p.Question != "" && !form.Has("confirmed")
		if mustAsk {
			a.page(w, r, http.StatusOK, view{Proposal: p, Action: name, Form: form, Confirmation: rand.Text()})
			return
		}
		var outcome result
		if err == nil && form.Has("confirmed") {
			err = a.confirmOnce(r.Context(), form.Get("confirmed"))
		}
		if err == nil {
			outcome, err = p.run()
		}
		if err != nil {
			outcome = result{Error: bounded.Text(err.Error())}
		}
		attrs := []any{"operator", operator, "address", r.RemoteAddr, "action", name, "status", statusOf(err)}
		attrs = append(attrs, p.record.attrs(form, outcome)...)
		a.options.Log.LogAttrs(r.Context(), slog.LevelInfo, "an operator performed an admin action", bounded.Attrs(attrs...)...)
		if !isBrowser {
			writeJSON(w, statusOf(err), outcome)
			return
		}
		if name != "peek" {
			outcome.Buckets = a.lookUpAgain(r.Context(), form)
		}
		a.page(w, r, statusOf(err), view{result: outcome, Form: form})
	}
}

// confirmOnce refuses a confirmation that was sent before, by a double click or a reload. The two
// may reach different replicas, so a limit counts them. As a ledger, the key stays out of the top
// keys. The policy makes the kill switch spare the limit.
func (a *admin) confirmOnce(ctx context.Context, id string) error {
	rule, key := bucket.MustRule("shoal confirmations", "2/day fixed; policy deny"), spent.Key(id)
	d, err := a.node.Adjust(ctx, rule, key, 1)
	isCounted := err == nil && !d.Degraded
	if isCounted && d.Remaining == 0 {
		return errors.New("this confirmation was sent twice, and only the first counts; see the result below")
	}
	return nil
}

func prepare(act action, r *http.Request, operator string) (proposal, error) {
	if err := parseForm(r); err != nil {
		return proposal{}, err
	}
	return act(r.Context(), r.PostForm, operator)
}

// attrs returns the attributes that have a value. An error isn't among them, because it may quote a
// key.
func (r record) attrs(form url.Values, outcome result) (attrs []any) {
	for _, attr := range [][2]string{
		{"rule", cmp.Or(r.rule, form.Get("rule"))}, {"digest", r.digest}, {"change", r.change},
		{"note", cmp.Or(form.Get("note"), r.about)}, {"id", outcome.ID},
	} {
		if attr[1] != "" {
			attrs = append(attrs, attr[0], attr[1])
		}
	}
	if !r.until.IsZero() {
		attrs = append(attrs, "until", r.until.UTC().Format(time.RFC3339))
	}
	if outcome.Replicas > 0 {
		attrs = append(attrs, "replicas", outcome.Replicas)
	}
	return attrs
}

// done confirms a change that so many replicas have.
func (a *admin) done(text string, replicas int) result {
	text += ". It took effect on " + count(replicas, "replica") + "."
	s := a.node.Status()
	silent, lost := len(s.Members)-replicas, len(s.LostMembers)
	if silent > 0 {
		text += " Not confirmed by " + count(silent, "member") + "."
	}
	if lost > 0 {
		text += " Not reached: " + count(lost, "lost member") + "."
	}
	return result{Done: text, Replicas: replicas, IsPartial: silent > 0 || lost > 0}
}

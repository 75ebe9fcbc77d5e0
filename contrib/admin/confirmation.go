package admin

import (
	"context"
	"net/http"
	"time"
)

// This file asks a browser's question, and handles its two buttons.

// ask returns the view that asks whether to run an action.
func (a *admin) ask(ctx context.Context, v view) view {
	if !v.isUrgent() {
		var err error
		if v.Ticket, err = a.tickets.issue(ctx); err != nil {
			return v.withResult(errorResult(err))
		}
	}
	v.IsQuestion = true
	v.Form.Set(askedField, time.Now().UTC().Format(time.RFC3339Nano))
	return v
}

// question returns the proposal that a question asks about. If the action is invalid, or the
// operator has come back to a question that is already answered, the view says that instead.
func (a *admin) question(r *http.Request, v view) (view, proposal) {
	if v.isUrgent() {
		if report, wasRun := a.reportUrgent(v); wasRun {
			return report, proposal{}
		}
	} else if o := a.tickets.read(r.Context(), v.Ticket); o != open {
		return v.withOutcome(o), proposal{}
	}
	p, err := a.propose(r.Context(), r, v)
	if err != nil {
		return v.withResult(errorResult(err)), proposal{}
	}
	return v, p
}

// confirm runs an action, unless its question is already answered.
func (a *admin) confirm(ctx context.Context, r *http.Request, v view) view {
	if v.isUrgent() {
		if report, wasRun := a.reportUrgent(v); wasRun {
			return report
		}
		return v.withResult(a.run(ctx, r, v, nil).result)
	}
	ticket := v.Form.Get(confirmedField)
	if o := a.tickets.claim(ctx, ticket); o != open {
		return v.withOutcome(o)
	}
	run := a.run(ctx, r, v, nil)
	a.tickets.record(ctx, ticket, run.outcome)
	return v.withResult(run.result)
}

// cancel withdraws a question, unless it is already answered.
func (a *admin) cancel(ctx context.Context, v view) view {
	if v.isUrgent() {
		if report, wasRun := a.reportUrgent(v); wasRun {
			return report
		}
		return v.withMessage("plain", "Canceled. As far as this replica knows, nothing has changed.").asDraft()
	}
	ticket := v.Form.Get(canceledField)
	o := a.tickets.claim(ctx, ticket)
	if o == open {
		a.tickets.record(ctx, ticket, canceled)
		o = canceled
	}
	return v.withOutcome(o)
}

// withOutcome returns a view that reports what has become of a question.
func (v view) withOutcome(o outcome) view {
	const howToFindOut = " Check the usage and the overrides below, or the replicas' logs, before you start again."
	switch o {
	case done:
		return v.withMessage("plain", "This was already confirmed, and has taken effect once.")
	case partlyDone:
		return v.withMessage("warn", "This was already confirmed, and has taken effect once. But it may not have been enough, or not have reached all replicas, so check the state below.")
	case canceled:
		return v.withMessage("plain", "Canceled. Nothing has changed.").asDraft()
	case refused:
		return v.withMessage("bad", "This was already confirmed, but was refused, and nothing has changed. Send the form again to see why.").asDraft()
	case unanswered:
		return v.withMessage("bad", "This was already confirmed, but the cluster didn't answer, so it may or may not have taken effect."+howToFindOut).asDraft()
	}
	return v.withMessage("bad", "Shoal can't tell whether this was already confirmed, so it has done nothing now. A replica doesn't answer, or the question has expired."+howToFindOut).asDraft()
}

// isUrgent reports whether an action is the kill switch or the end of an override. These must work
// while no other replica answers, so they do without the ledger. They can be repeated safely: an
// override ends once, and a repeated kill switch has the same end as the first.
func (v view) isUrgent() bool {
	return v.Action == "end" || v.Action == "mode" && v.Form.Get(allField) == allRules
}

// reportUrgent looks for the effect of an urgent action in this replica's overrides. If it finds
// that, it returns a view that says so.
func (a *admin) reportUrgent(v view) (report view, wasRun bool) {
	until, _ := parseUntil(v.Form.Get("until"), askedAt(v.Form))
	for _, o := range a.node.Overrides() {
		isEnd := v.Action == "end" && o.ID == v.Form.Get("id") && !o.Ended.IsZero()
		isSwitch := v.Action == "mode" && o.Rule == "" && o.Until.Equal(until) && changeOf(o).Mode.String() == v.Form.Get("mode")
		switch {
		case isSwitch && o.Ended.IsZero():
			return v.withMessage("plain", "This was already confirmed, and the kill switch is in force."), true
		case isSwitch:
			return v.withMessage("plain", "This was already confirmed, and that use of the kill switch has ended since."), true
		case isEnd:
			if reason := a.whyStillInForce(o); reason != "" {
				return v.withMessage("bad", "This override has already ended, but "+reason), true
			}
			return v.withMessage("plain", "This override has already ended."), true
		}
	}
	return v, false
}

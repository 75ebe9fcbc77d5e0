package admin

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"
)

// This file asks a browser's question, and handles its two buttons. The question's ticket decides
// which click counts.

// ask returns the view that asks whether to run an action.
func (a *admin) ask(ctx context.Context, v view) view {
	if v.Ticket = a.tickets.issue(ctx); v.Ticket == "" && !v.isUrgent() {
		return v.withMessage("bad", "nothing has changed: no replica can record a confirmation now; try again in a few seconds").asDraft()
	}
	v.IsQuestion = true
	v.Form.Set(askedField, time.Now().UTC().Format(time.RFC3339Nano))
	if v.isKillSwitch() {
		v.Form.Set(idField, fmt.Sprintf("%016x", rand.Uint64()))
	}
	return v
}

// question returns the proposal that a question asks about. If the action is invalid, or the
// operator has come back to a question that is already answered, the view says that instead.
func (a *admin) question(r *http.Request, v view) (view, proposal) {
	if o := a.despiteDoubt(v, a.tickets.read(r.Context(), v.Ticket)); o != open {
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
	ticket := v.Form.Get(confirmedField)
	if o := a.despiteDoubt(v, a.tickets.claim(ctx, ticket)); o != open {
		return v.withOutcome(o)
	}
	run := a.run(ctx, r, v, nil)
	a.tickets.record(ctx, ticket, run.outcome)
	return v.withResult(run.result)
}

// cancel withdraws a question, unless it is already answered.
func (a *admin) cancel(ctx context.Context, v view) view {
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

func (v view) isKillSwitch() bool { return v.Action == "mode" && v.Form.Get(allField) == allRules }

// isUrgent reports whether an action must work while no other replica answers. Such an action names
// its override by ID, so a second run changes nothing.
func (v view) isUrgent() bool { return v.Action == "end" || v.isKillSwitch() }

// despiteDoubt returns the outcome o of a ticket. If that is in doubt, an urgent action is open, unless
// this replica already has its kill switch.
func (a *admin) despiteDoubt(v view, o outcome) outcome {
	if isInDoubt := o == unknown || o == claimed; !isInDoubt || !v.isUrgent() {
		return o
	}
	if v.isKillSwitch() && a.overrideWithID(v.Form.Get(idField)) != nil {
		return done
	}
	return open
}

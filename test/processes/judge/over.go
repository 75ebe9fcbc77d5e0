package judge

import (
	"math"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/loadtest"
	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// maxMessageDelay is the longest time for a message, or for a signal, on a machine without stalls.
const maxMessageDelay = 25 * time.Millisecond

// judgeOver checks the admissions of the owners alone, and then all admissions.
func (v *Verdict) judgeOver(k key) {
	byOwners, when := k.over(k.where(func(r Request) bool { return r.Outcome == Allowed && !r.Degraded }))
	ownersMay := promise.Sum(k.ownersMay(), k.freedByRefunds(when))
	if byOwners > ownersMay {
		v.report(k, when, "owners admitted %d tokens too many, want at most %d", byOwners, ownersMay)
	}

	over, when := k.over(k.where(func(r Request) bool { return r.Outcome == Allowed }))
	may := promise.Sum(k.ownersMay(), k.freedByRefunds(when)+k.othersMay())
	if over > may && byOwners <= ownersMay {
		v.report(k, when, "%d tokens too many were admitted, want at most %d", over, may)
	}
	v.Over += over
	if over > v.Worst {
		v.Worst, v.WorstMay = over, may
	}
}

// over returns how many admissions are beyond b + r·t, and the span from the first of these to the
// last.
func (k key) over(admitted []Request) (tokens int64, when Span) {
	checker := loadtest.NewChecker([]loadtest.Bound{{Count: k.limit.Count, Per: k.limit.Per, Burst: k.limit.Capacity()}}, 1)
	for _, r := range admitted {
		if !checker.Admit(0, int64(r.From), int64(r.To)) {
			continue
		}
		if checker.Over() == 1 {
			when.From = r.From
		}
		when.To = r.To
	}
	return checker.Over(), when
}

func (k key) facts(s Span) promise.Facts {
	return promise.Facts{Limit: k.limit, Lasted: s.length(), Replicas: k.run.Replicas}
}

// ownersMay returns the tokens beyond the limit that owners may admit, because another replica took
// the key over without all its charges.
func (k key) ownersMay() (tokens int64) {
	for _, f := range k.run.Faults {
		facts := k.facts(f.Span)
		if f.Situation == promise.Crash { // before the takeover no owner decides; see othersMay
			facts.Uncopied = k.uncopied(f.From)
			tokens = promise.Sum(tokens, f.Forgotten(facts))
		} else {
			tokens = promise.Sum(tokens, f.Over(facts))
		}
	}
	return tokens
}

// freedByRefunds returns the tokens of other requests that refunds may free at a starved owner. The
// standby can admit a request that the owner denies late. Its report leaves out what has come back
// since, but the refund can't tell.
func (k key) freedByRefunds(excess Span) int64 {
	fillTime := k.limit.Per * time.Duration(k.limit.Capacity()) / time.Duration(k.limit.Count)
	isLateDenial := func(r Request) bool { return r.Outcome == Denied && r.length() >= minStall }
	var tokens float64
	for _, s := range k.starved {
		if hasEffect := excess.touches(Span{s.From, s.To + maxReportDelay + fillTime}); !hasEffect {
			continue
		}
		refunds := k.where(func(r Request) bool { return isLateDenial(r) && r.touches(s) })
		cameBack := float64(k.limit.Count) * float64(s.length()) / float64(k.limit.Per)
		tokens += min(float64(len(refunds)), cameBack)
	}
	return int64(math.Ceil(tokens))
}

// uncopied returns the admissions that the standby may lack after a crash.
func (k key) uncopied(crash time.Duration) int64 {
	delay := maxMessageDelay + stalled(Span{crash - promise.CopyDelay - maxMessageDelay, crash}, k.run.Stalls)
	lastMoment := Span{crash - promise.CopyDelay - delay, crash + maxMessageDelay}
	return int64(len(k.where(func(r Request) bool { return r.Outcome == Allowed && r.touches(lastMoment) })))
}

// othersMay returns the tokens beyond the limit that standbys and local shares may admit. Each
// silence has the bound of the table, but excuses no more than the degraded admissions in it.
func (k key) othersMay() (tokens int64) {
	for _, s := range k.silences {
		degraded := k.where(func(r Request) bool { return r.Outcome == Allowed && r.Degraded && r.touches(s) })
		may := promise.SilentOwner.Over(k.facts(s))
		for _, f := range k.run.Faults {
			if f.Situation == promise.SilentOwner && f.touches(s) { // ownersMay has this part of the bound
				may = max(0, may-f.Over(k.facts(f.Span)))
			}
		}
		tokens += min(may, int64(len(degraded)))
	}
	return tokens
}

// Package judge says what a request would get from the buckets that package find has selected, and which
// overrides apply. It infers nothing from a customer's numbers: where a plan or a limit is unknown, the
// result says so.
package judge

import (
	"context"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/admin/internal/find"
	"github.com/shoal-dev/shoal/internal/backchannel"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/ownlimit"
	"github.com/shoal-dev/shoal/internal/parallel"
)

// A Judge inspects buckets during one request. It is safe for concurrent use.
type Judge struct {
	node     *cluster.Node
	unlisted map[string]bool // see ownlimit.Unlisted
	reported sync.Map        // maps the name of a rule to the cluster's first answer, a bool
}

// New returns a judge for one request. known has the rules that the page knows.
func New(node *cluster.Node, known []*bucket.Rule) *Judge {
	return &Judge{node: node, unlisted: ownlimit.Unlisted(node, known)}
}

// A Finding is the state of one bucket, and what a request would get under one plan.
type Finding struct {
	find.Target
	Standing   Standing
	InForce    *bucket.Rule // the target's rule after overrides and exceptions
	Tokens     int64        // the cost of the request
	Decision   bucket.Decision
	Usage      bucket.Usage
	Err        error                  // why Decision and Usage are unknown
	Overrides  []cluster.OverrideInfo // those in force for the key, weakest first
	Exceptions []bucket.Change        // those of the rules file for the key, weakest first
	// MayDiffer says for each limit whether the customer may have other numbers.
	MayDiffer []bool
	// IsConditional reports that Decision holds only if the customer has the limits of InForce.
	IsConditional bool
	// IsStillPaced reports that the kill switch suspends the rule, but not for callers that wait.
	IsStillPaced bool
}

// A Standing says whether requests pass. The lower it is, the better it explains a denial.
type Standing int

// The values of Standing.
const (
	Denied         Standing = iota
	DeniedIfUsual           // unless the customer has a higher limit of their own
	Unclear                 // paced, denied only in shadow mode, without room, or the lookup failed
	DependsOnPlan           // of a Card: some plans allow the key, and others may not
	AllowedIfUsual          // unless the customer has a lower limit of their own
	Allowed
	Unused
)

// MayExplainDenial reports whether a bucket with this standing may deny a customer who has the usual limits.
func (s Standing) MayExplainDenial() bool { return s < AllowedIfUsual }

// maxReads is the maximum number of concurrent reads for one page.
const maxReads = 16

// ReadAll calls read for 0 to n-1, and waits for the calls. They run concurrently, because each may
// ask another replica. No call begins after ctx has ended.
func ReadAll(ctx context.Context, n int, read func(i int)) {
	parallel.ForAtMost(maxReads, n, func(i int) {
		if ctx.Err() == nil {
			read(i)
		}
	})
}

// Inspect returns a finding for each target, about a request with the given cost. It fails only if ctx ends.
func (j *Judge) Inspect(ctx context.Context, targets []find.Target, tokens int64) ([]Finding, error) {
	found, overrides := make([]Finding, len(targets)), overridesInForce(j.node)
	ReadAll(ctx, len(targets), func(i int) { found[i] = j.inspect(ctx, targets[i], tokens, overrides) })
	return found, ctx.Err()
}

func (j *Judge) inspect(ctx context.Context, t find.Target, tokens int64, overrides overrideIndex) Finding {
	rule := t.OwnRule()
	f := Finding{
		Target: t, InForce: j.node.InForce(rule, t.Key), Tokens: tokens, MayDiffer: j.MayDiffer(ctx, t),
		Overrides: overrides.of(rule, j.node.Locate(rule, t.Key).Digest), Exceptions: exception.Find(rule, t.Key).Changes(),
	}
	if f.Usage, f.Err = j.node.Usage(ctx, rule, t.Key); f.Err == nil {
		f.Decision, f.Err = j.node.Peek(ctx, rule, t.Key, tokens)
	}
	if f.Decision.Reason == bucket.ByBlock { // an override denies without asking the owner, whose ban may be longer
		f.Decision.RetryAfter = max(f.Decision.RetryAfter, f.Usage.BlockedFor)
	}
	f.IsStillPaced = f.InForce.Mode() != bucket.Enforce && j.node.InForce(backchannel.Spared(rule), t.Key).Mode() == bucket.Enforce
	f.IsConditional = f.dependsOnOwnLimits()
	f.Standing = f.standing()
	return f
}

func (f Finding) standing() Standing {
	d, mode := f.Decision, f.InForce.Mode()
	switch {
	case f.Err != nil, f.IsBehindQueue():
		return Unclear
	case !d.Allowed && f.IsConditional:
		return DeniedIfUsual
	case !d.Allowed:
		return Denied
	case d.WouldDeny, f.Usage.Waiting > 0, f.Usage.Shared && mode != bucket.Off:
		return Unclear
	case mode == bucket.Off:
		return Allowed
	case !find.Exists(f.Usage):
		return Unused
	case f.IsConditional && mode == bucket.Enforce:
		return AllowedIfUsual
	}
	return Allowed
}

// IsBehindQueue reports whether a denial only means that the callers who wait come first.
func (f Finding) IsBehindQueue() bool {
	return f.Decision.Reason == bucket.ByLimit && f.Usage.Waiting > 0
}

package middleware

import (
	"slices"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// recentDenials has the hashes of keys whose last request was denied. It only chooses the order of
// a request's questions, so a collision does no harm.
type recentDenials [1024]atomic.Uint64

// cell returns where a key is noted, and its hash.
func (r *recentDenials) cell(rule, key string) (*atomic.Uint64, uint64) {
	hash := 31*xxhash.Sum64String(rule) + xxhash.Sum64String(key)
	return &r[hash%uint64(len(r))], hash
}

// mayReorder reports whether req asks several questions in a row, and none must come first.
func (req *Request[R]) mayReorder() bool {
	isPenalty := func(p *Part[R]) bool { return p.Limit.IsPenalty }
	hasSeveral := len(req.Parts) > 1 && slices.ContainsFunc(req.Parts, (*Part[R]).precedesTake)
	return hasSeveral && !slices.ContainsFunc(req.Parts, isPenalty)
}

// recordDenials remembers which parts have lacked tokens, for decideLastDenied.
func (req *Request[R]) recordDenials() {
	if !req.mayReorder() {
		return
	}
	for _, p := range req.Parts {
		cell, hash := req.service.denials.cell(p.Rule.Name(), p.Key)
		canComeFirst := p.Limit.Wait == nil && !isConcurrent(p.Rule)
		if p.IsDenied() && canComeFirst {
			cell.Store(hash)
		} else if cell.Load() == hash {
			cell.Store(0)
		}
	}
}

// decideLastDenied begins with the question that has denied the client's last request. The limiter
// repeats that denial without a message, whereas a slot or a look before it would cost some.
func (req *Request[R]) decideLastDenied() error {
	if !req.mayReorder() {
		return nil
	}
	for _, p := range req.Parts {
		cell, hash := req.service.denials.cell(p.Rule.Name(), p.Key)
		switch {
		case p.Decided, cell.Load() != hash:
		case p.Limit.PeekFirst:
			return p.record(req.peek(p))
		default:
			return req.take()
		}
	}
	return nil
}

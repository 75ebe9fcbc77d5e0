package denials

import (
	"slices"

	"github.com/shoal-dev/shoal/internal/clock"
	"github.com/shoal-dev/shoal/internal/store"
)

// refunds knows when the keys of a set last got tokens back, by a refund or a reset. Answers arrive in any order, so
// the denial of a request that was under way at that time may be over already.
type refunds struct {
	last    []refund      // of up to setSize keys, the oldest first
	dropped clock.Instant // the latest time that had no room in last. It stands for all keys
}

type refund struct {
	key      store.Digest
	answered clock.Instant
}

func (r *refunds) place(key store.Digest) int {
	return slices.IndexFunc(r.last, func(x refund) bool { return x.key == key })
}

// add notes the answer to a refund or a reset.
func (r *refunds) add(key store.Digest, answered clock.Instant) {
	if i := r.place(key); i >= 0 {
		answered = max(answered, r.last[i].answered) // callers read the clock before they get the lock
		r.last = slices.Delete(r.last, i, i+1)
	}
	if len(r.last) == setSize {
		r.dropped = max(r.dropped, r.last[0].answered)
		r.last = slices.Delete(r.last, 0, 1)
	}
	r.last = append(r.last, refund{key, answered})
}

// mayFollow reports whether the owner may have given tokens back to a key after it decided a request that was sent
// at the time asked.
func (r *refunds) mayFollow(key store.Digest, asked clock.Instant) bool {
	i := r.place(key)
	return asked <= r.dropped || i >= 0 && asked <= r.last[i].answered
}

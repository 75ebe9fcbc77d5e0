package transport

import (
	"encoding/binary"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/store"
)

// Answers remembers the answers to the last 2048 requests for each pair of asker and first
// receiver. A repeated request gets the same answer, and is charged once. The zero value is
// ready for use, and safe for concurrent use.
//
// The methods wait for requests that are being decided. So no caller may hold a lock that
// Handler.Decide needs.
type Answers struct {
	mu        sync.Mutex
	histories map[pair]*history
}

// pair is the common part of the IDs of all requests from one replica to another.
type pair struct{ asker, first uint64 }

const (
	historySize = 2048 // answers
	pageSize    = 64   // answers

	// maxHistories bounds the memory, to 128 MB in the worst case.
	maxHistories = 1024
	// historyTime is the time after which an unused history is dropped.
	historyTime = int64(2 * time.Minute)
	// reportTime is the time after the asker's deadline in which a replica may report a charge
	// for the same request. Append leaves out older answers.
	reportTime = int64(time.Minute)
	// maxAppend bounds the bytes that Append adds.
	maxAppend = 1 << 20
)

// history has the last answers for one pair. The answer to a request has the place
// ID.Counter % historySize.
type history struct {
	used int64 // belongs to Answers.mu

	mu    sync.Mutex
	pages [historySize / pageSize]*[pageSize]remembered // made at the first use
}

// remembered is the answer to one request.
type remembered struct {
	counter   uint64 // 0 means an empty place
	tokens    int64  // that were charged
	expire    int64  // when the asker's time ends
	answer    encodedAnswer
	partition uint16
}

// lock returns the locked history of a pair.
func (a *Answers) lock(p pair, now int64) *history {
	h := a.history(p, now)
	h.mu.Lock()
	return h
}

func (a *Answers) history(p pair, now int64) *history {
	a.mu.Lock()
	defer a.mu.Unlock()
	h := a.histories[p]
	if h == nil {
		a.makeRoom(now)
		h = new(history)
		a.histories[p] = h
	}
	h.used = now
	return h
}

// makeRoom drops unused histories, and the least recently used history if maxHistories are left.
// a.mu is held.
func (a *Answers) makeRoom(now int64) {
	if a.histories == nil {
		a.histories = make(map[pair]*history)
	}
	var oldest pair
	used := int64(math.MaxInt64)
	for p, h := range a.histories {
		if now-h.used > historyTime {
			delete(a.histories, p)
		} else if h.used < used {
			oldest, used = p, h.used
		}
	}
	if len(a.histories) >= maxHistories {
		delete(a.histories, oldest)
	}
}

// find returns the answer to the request with a counter, or nil. h.mu is held.
func (h *history) find(counter uint64) *remembered {
	place := counter % historySize
	page := h.pages[place/pageSize]
	if page == nil || counter == 0 || page[place%pageSize].counter != counter {
		return nil
	}
	return &page[place%pageSize]
}

// remember keeps an answer, unless its place has the answer to a later request. Of two answers to
// one request the larger charge counts: the owner may deny a request that another replica admits.
// h.mu is held.
func (h *history) remember(r *remembered) {
	place := r.counter % historySize
	page := &h.pages[place/pageSize]
	if *page == nil {
		*page = new([pageSize]remembered)
	}
	if slot := &(*page)[place%pageSize]; slot.counter < r.counter || slot.counter == r.counter && slot.tokens < r.tokens {
		*slot = *r
	}
}

// Find returns the tokens that a request was charged, 0 if the request was denied. known is
// false if no answer to the request is remembered.
func (a *Answers) Find(id ID) (tokens int64, known bool) {
	a.mu.Lock()
	h := a.histories[pair{id.Asker, id.First}]
	a.mu.Unlock()
	if h == nil {
		return 0, false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := h.find(id.Counter); r != nil {
		return r.tokens, true
	}
	return 0, false
}

// Remember keeps the answer to a request that was decided or charged outside of the Server. The
// result is the earlier charge of the request, or 0. From now on the Server repeats the answer.
func (a *Answers) Remember(id ID, partition int, tokens int64, v *store.Verdict, now int64) (earlier int64) {
	r := remembered{counter: id.Counter, tokens: tokens, expire: now, partition: uint16(partition)}
	r.answer.encode(&Answer{Verdict: *v})
	h := a.lock(pair{id.Asker, id.First}, now)
	defer h.mu.Unlock()
	if known := h.find(id.Counter); known != nil {
		earlier = known.tokens
	}
	h.remember(&r)
	return earlier
}

// Once lets the asker decide its own request like the Server. v gets the remembered answer to the request.
// Without such an answer, decide writes a decision to v or returns false. decide is called under a lock, like
// Handler.Decide.
func (a *Answers) Once(id ID, r *store.Request, now int64, v *store.Verdict, decide func() bool) bool {
	if id == (ID{}) {
		return decide()
	}
	h := a.lock(pair{id.Asker, id.First}, now)
	defer h.mu.Unlock()
	c := Exchange{Request: *r}
	if known := h.find(id.Counter); known != nil && known.answer.decode(&c) == nil {
		*v = c.Verdict
		return true
	}
	if !decide() {
		return false
	}
	decided := remembered{counter: id.Counter, tokens: v.Charged, expire: now, partition: uint16(r.Digest.Partition())}
	decided.answer.encode(&Answer{Verdict: *v})
	h.remember(&decided)
	return true
}

// Append appends the answers about a partition that the next owner may need to b, up to 1 MiB.
// The result has every charge that was made before the call.
func (a *Answers) Append(b []byte, partition int, now int64) []byte {
	a.mu.Lock()
	histories := maps.Clone(a.histories)
	a.mu.Unlock()
	end := len(b) + maxAppend
	for p, h := range histories {
		b = h.append(b, p, uint16(partition), now, end)
	}
	return b
}

// copyBytes is the size of an answer in the result of Append: asker, first, counter, tokens,
// time until expire, answer.
const copyBytes = 5*8 + len(encodedAnswer{})

// append appends the recent answers about a partition, as long as b is shorter than end.
func (h *history) append(b []byte, p pair, partition uint16, now int64, end int) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, page := range h.pages {
		if page == nil {
			continue
		}
		for i := range page {
			r := &page[i]
			if r.partition != partition || r.counter == 0 || r.expire+reportTime < now || len(b)+copyBytes > end {
				continue
			}
			for _, n := range [...]uint64{p.asker, p.first, r.counter, uint64(r.tokens), uint64(r.expire - now)} {
				b = binary.BigEndian.AppendUint64(b, n)
			}
			b = append(b, r.answer[:]...)
		}
	}
	return b
}

// Merge adds the result of Append at the previous owner.
func (a *Answers) Merge(partition int, b []byte, now int64) error {
	if len(b)%copyBytes != 0 {
		return malformed("%d bytes of answers", len(b))
	}
	for ; len(b) > 0; b = b[copyBytes:] {
		field := func(i int) uint64 { return binary.BigEndian.Uint64(b[8*i:]) }
		r := remembered{counter: field(2), tokens: int64(field(3)), expire: now + int64(field(4)), partition: uint16(partition)}
		copy(r.answer[:], b[5*8:])
		h := a.lock(pair{field(0), field(1)}, now)
		h.remember(&r)
		h.mu.Unlock()
	}
	return nil
}

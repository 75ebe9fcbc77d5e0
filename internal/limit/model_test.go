package limit

import (
	"math/big"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// model counts as one would explain the algorithm, with a list of all charges.
type model interface {
	// used returns the whole tokens that count. The time never runs backwards.
	used(now int64) int64
	charge(n, now int64)
	// refund gives back a charge, by its index in the order of charges. exact is false if the
	// algorithm may give back less.
	refund(index int, now int64) (exact bool)
}

func TestAgainstModels(t *testing.T) {
	for name, c := range map[string]struct {
		kind  Kind
		model func(Spec) model
	}{
		"token bucket":   {TokenBucket, func(s Spec) model { return &bucketModel{Spec: s} }},
		"fixed window":   {FixedWindow, func(s Spec) model { return &fixedModel{Spec: s} }},
		"sliding window": {SlidingWindow, func(s Spec) model { return &slidingModel{Spec: s} }},
		"sliding log":    {SlidingLog, func(s Spec) model { return &logModel{Spec: s} }},
	} {
		t.Run(name, func(t *testing.T) {
			rapid.Check(t, func(t *rapid.T) {
				p := drawPartOf(t, c.kind)
				compare(t, p, c.model(p.Spec))
			})
		})
	}
}

// compare sends requests to a bucket and its model, and refunds one charge in the end.
func compare(t *rapid.T, p *Part, m model) {
	var s State
	var receipts []Receipt // with the time of the charge in Age
	now := rapid.Int64Range(0, 1<<40).Draw(t, "start")
	for range 40 {
		now += drawPause(t, p)
		n, used := max(1, drawTokens(t, p)), m.used(now)
		if got := p.Used(s, at(now)); got != used {
			t.Fatalf("%+v: %d tokens used at %d, the model says %d", p.Spec, got, now, used)
		}
		if rapid.IntRange(0, 9).Draw(t, "operation") > 0 {
			next, wait := p.Take(s, n, at(now))
			if (wait == 0) != (used+n <= p.Spec.Burst) {
				t.Fatalf("%+v: %d tokens at %d with %d used: wait %d", p.Spec, n, now, used, wait)
			}
			if wait > 0 {
				continue
			}
			s = next
		} else {
			if n = max(1, drawDebt(t, p)); p.Spec.Kind == SlidingLog {
				n = min(n, p.Spec.Count-used)
			}
			s = p.Charge(s, n, at(now))
		}
		if n > 0 {
			m.charge(n, now)
			receipts = append(receipts, Receipt{Tokens: n, Age: time.Duration(now)})
		}
	}
	now += drawPause(t, p)
	index := rapid.IntRange(0, len(receipts)-1).Draw(t, "refund")
	r := receipts[index]
	r.Age = time.Duration(now) - r.Age
	exact := m.refund(index, now)
	got, want := p.Used(p.Refund(s, r.Tokens, r, at(now)), at(now)), m.used(now)
	most := want
	if p.Spec.Kind == TokenBucket {
		most += 1 + 2*p.Spec.Count/p.Spec.Per // two roundings, by less than a nanosecond each
	}
	if got < want || exact && got > most {
		t.Fatalf("%+v: %d tokens used after a refund of %+v, the model says %d", p.Spec, got, r, want)
	}
}

// bucketModel has one number: the tokens that are not back.
type bucketModel struct {
	Spec
	owed    *big.Rat
	last    int64
	charges [][2]int64 // tokens and time
}

func (m *bucketModel) used(now int64) int64 {
	if m.owed == nil {
		m.owed = new(big.Rat)
	}
	back := big.NewRat(m.Count, m.Per)
	m.give(back.Mul(back, big.NewRat(now-m.last, 1)))
	m.last = now
	whole, rest := new(big.Int).QuoRem(m.owed.Num(), m.owed.Denom(), new(big.Int))
	return whole.Int64() + int64(rest.Sign())
}

func (m *bucketModel) give(tokens *big.Rat) {
	m.owed.Sub(m.owed, tokens)
	if m.owed.Sign() < 0 {
		m.owed = new(big.Rat)
	}
}

func (m *bucketModel) charge(n, now int64) {
	m.used(now)
	m.owed.Add(m.owed, big.NewRat(n, 1))
	m.charges = append(m.charges, [2]int64{n, now})
}

// refund gives the share 1 - age/T back.
func (m *bucketModel) refund(index int, now int64) bool {
	m.used(now)
	c := m.charges[index]
	share := big.NewRat(m.Count, m.Per)
	share.Mul(share, big.NewRat(now-c[1], m.Burst))
	share.Sub(big.NewRat(1, 1), share)
	if share.Sign() > 0 {
		m.give(share.Mul(share, big.NewRat(c[0], 1)))
	}
	return true
}

// fixedModel is a queue of charges. At the end of each window the oldest tokens come back, as
// many as Count.
type fixedModel struct {
	Spec
	charges []fixedCharge
	start   int64 // of window 0, if windows begin with a request
	current int64 // the number of the window
}

type fixedCharge struct{ owed, window, ahead int64 }

// window returns the number of the window that contains now.
func (m *fixedModel) window(now int64) int64 {
	switch {
	case m.Calendar:
		zone, _ := time.LoadLocation(m.Zone)
		return dateNumber(time.Unix(0, epoch+now).In(zone), time.Duration(m.Per), m.FirstDay)
	case m.Aligned:
		return (epoch + now) / m.Per
	}
	return (now - m.start) / m.Per
}

func (m *fixedModel) used(now int64) int64 {
	for ; m.owed() > 0 && m.current < m.window(now); m.current++ {
		back := m.Count
		for i := range m.charges {
			part := min(m.charges[i].owed, back)
			m.charges[i].owed -= part
			back -= part
		}
	}
	return m.owed()
}

func (m *fixedModel) owed() (sum int64) {
	for _, c := range m.charges {
		sum += c.owed
	}
	return sum
}

func (m *fixedModel) charge(n, now int64) {
	ahead := m.used(now)
	if ahead == 0 {
		m.start = now
		m.current = m.window(now)
	}
	m.charges = append(m.charges, fixedCharge{owed: n, window: m.current, ahead: ahead})
}

func (m *fixedModel) refund(index int, now int64) bool {
	m.used(now)
	c := &m.charges[index]
	c.owed = 0
	return c.window == m.current || c.ahead == 0
}

// slidingModel adds up the charges of each window from scratch.
type slidingModel struct {
	Spec
	charges   []slidingCharge
	start     int64 // of window 0
	hadExcess bool  // in any window since then
}

type slidingCharge struct{ tokens, window int64 }

func (m *slidingModel) window(now int64) int64 { return (now - m.start) / m.Per }

// totals returns the tokens of the window before and of the current window. The excess over
// Count counts in the next window.
func (m *slidingModel) totals(now int64) (before, current int64) {
	for window := int64(0); window <= m.window(now); window++ {
		before, current = min(current, m.Count), max(0, current-m.Count)
		for _, c := range m.charges {
			if c.window == window {
				current += c.tokens
			}
		}
		m.hadExcess = m.hadExcess || current > m.Count
	}
	return before, current
}

func (m *slidingModel) used(now int64) int64 {
	if len(m.charges) == 0 {
		return 0
	}
	before, current := m.totals(now)
	rest := m.Per - (now-m.start)%m.Per
	share := new(big.Int).Mul(big.NewInt(before), big.NewInt(rest))
	return current + share.Quo(share, big.NewInt(m.Per)).Int64()
}

func (m *slidingModel) charge(n, now int64) {
	if m.used(now) == 0 { // a full bucket: the windows start over
		for i := range m.charges {
			m.charges[i].tokens = 0
		}
		m.start, m.hadExcess = now, false
		if m.Aligned {
			m.start -= (epoch + now) % m.Per
		}
	}
	m.charges = append(m.charges, slidingCharge{n, m.window(now)})
}

func (m *slidingModel) refund(index int, now int64) bool {
	m.totals(now)
	c := &m.charges[index]
	c.tokens = 0
	return c.window == m.window(now) || !m.hadExcess
}

// logModel has the time of each charge.
type logModel struct {
	Spec
	charges []logCharge
}

type logCharge struct{ tokens, time int64 }

func (m *logModel) used(now int64) (sum int64) {
	for _, c := range m.charges {
		if now-c.time < m.Per {
			sum += c.tokens
		}
	}
	return sum
}

func (m *logModel) charge(n, now int64) { m.charges = append(m.charges, logCharge{n, now}) }

func (m *logModel) refund(index int, _ int64) bool {
	m.charges[index].tokens = 0
	return true
}

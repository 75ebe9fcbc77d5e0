package limit

import (
	"slices"
	"sort"
)

// slidingLog is the algorithm of SlidingLog. State.Log holds the time of each charged token. A
// token is back after the time Per. A SlidingLog never has a debt.
type slidingLog struct{ Spec }

func (l *slidingLog) TimeUntilUsage(s State, used int64, t Time) int64 {
	log := l.unexpired(s, t)
	excess := int64(len(log)) - used
	if excess <= 0 {
		return 0
	}
	return log[excess-1] + l.Per - t.Now
}

// Charge charges as many of the n tokens as the bucket has.
func (l *slidingLog) Charge(s State, n int64, t Time) State {
	log := l.unexpired(s, t)
	return l.append(log, min(n, l.Count-int64(len(log))), t)
}

// AddLate adds the oldest tokens of late with their times, as far as the log has room.
func (l *slidingLog) AddLate(s, late State, n int64, t Time) State {
	log := l.unexpired(s, t)
	room := max(0, l.Count-int64(len(log)))
	merged := slices.Concat(log, l.unexpired(late, t)[:min(n, room)])
	slices.Sort(merged)
	return l.state(merged)
}

// Refund removes the tokens whose times are nearest to the time of the charge.
func (l *slidingLog) Refund(s State, n int64, r Receipt, t Time) State {
	log := l.unexpired(s, t)
	if int64(r.Age) >= l.Per {
		return s
	}
	charged := t.Now - int64(r.Age)
	from, _ := slices.BinarySearch(log, charged)
	to := from
	for int64(to-from) < min(n, int64(len(log))) {
		if to == len(log) || from > 0 && charged-log[from-1] < log[to]-charged {
			from--
		} else {
			to++
		}
	}
	return l.state(slices.Concat(log[:from], log[to:]))
}

func (l *slidingLog) Used(s State, t Time) int64 { return int64(len(l.unexpired(s, t))) }

// Convert keeps the times of the tokens.
func (l *slidingLog) Convert(s State, from *Part, t Time) State {
	old, ok := from.Algorithm.(*slidingLog)
	if !ok {
		return l.append(nil, min(from.Used(s, t), maxLogLen), t)
	}
	kept := l.unexpired(l.state(old.unexpired(s, t)), t)
	return l.state(slices.Clone(kept)) // free the memory of the expired tokens
}

// unexpired returns the log without its expired entries.
func (l *slidingLog) unexpired(s State, t Time) Log {
	log := s.Log.times()
	return log[sort.Search(len(log), func(i int) bool { return log[i]+l.Per > t.Now }):]
}

// append adds n tokens to the log.
func (l *slidingLog) append(log Log, n int64, t Time) State {
	charged := t.Now
	if len(log) > 0 {
		charged = max(charged, log[len(log)-1]) // keep the log sorted even if requests are reordered
	}
	return l.state(slices.Concat(log, slices.Repeat(Log{charged}, int(max(0, n)))))
}

func (l *slidingLog) state(log Log) State {
	if len(log) == 0 {
		return State{}
	}
	return State{FullAt: log[len(log)-1] + l.Per, Log: &log}
}

func (l *Log) times() Log {
	if l == nil {
		return nil
	}
	return *l
}

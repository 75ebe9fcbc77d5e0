package membership

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/internal/clock"
)

// seedAnswer is the result of the last attempt to join a seed.
type seedAnswer uint8

const (
	untried  seedAnswer = iota
	noAnswer            // or the seed is this replica
	accepts
	rejects // it has another Secret or Cluster
)

// rejectionTTL is how long a seed's rejection still counts while that seed is silent. One timeout
// must not let a replica with a wrong Secret become ready, but a seed that is gone must not keep it
// waiting forever.
const rejectionTTL = time.Minute

// seedAnswers has the answer of each seed, by its address. It is safe for concurrent use.
type seedAnswers struct {
	mu        sync.Mutex
	byAddress map[string]seedState
}

type seedState struct {
	answer seedAnswer
	time   clock.Instant // of the join that has brought the answer
}

// list sets the seeds. members are the addresses of the other living replicas.
func (s *seedAnswers) list(seeds []string, members map[string]bool, self string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[string]seedState{}
	for _, address := range seeds {
		switch {
		case address == self:
		case members[address]:
			next[address] = seedState{answer: accepts}
		default:
			next[address] = s.byAddress[address]
		}
	}
	s.byAddress = next
}

// record notes the result of a join.
func (s *seedAnswers) record(address string, err error, now clock.Instant) {
	answer := noAnswer
	switch {
	case err == nil:
		answer = accepts
	case errors.Is(classify(err), errForeignSeed):
		answer = rejects
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	last, isSeed := s.byAddress[address]
	isSilent := err != nil && errors.Is(classify(err), errSilentSeed)
	stillRejects := isSilent && last.answer == rejects && now.Sub(last.time) < rejectionTTL
	if isSeed && !stillRejects {
		s.byAddress[address] = seedState{answer, now}
	}
}

// with returns the seeds that have given an answer.
func (s *seedAnswers) with(answer seedAnswer) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(s.byAddress)), func(address string) bool { return s.byAddress[address].answer != answer })
}

// open returns the untried seeds if one seed rejects the replica. They may do so too.
func (s *seedAnswers) open() []string {
	if len(s.with(rejects)) == 0 {
		return nil
	}
	return s.with(untried)
}

// IsRejected reports whether most of the seeds that answer reject this replica, or may turn out to.
//
// A deploy starts C and D with a wrong Secret. The running replicas reject them, but C and D meet
// each other, and look like a healthy cluster. If they became ready, the deploy would go on and
// replace the replicas that have the counts.
func (m *Membership) IsRejected() bool {
	return len(m.seeds.with(rejects))+len(m.seeds.open()) > len(m.seeds.with(accepts))
}

// MissingSeeds returns the sorted addresses of the seeds that aren't members, and didn't accept the
// last join.
func (m *Membership) MissingSeeds() []string {
	missing := append(m.seeds.with(noAnswer), m.seeds.with(rejects)...)
	slices.Sort(missing)
	return missing
}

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
	noAnswer            // the seed couldn't be reached, or is this replica
	accepts
	rejects // the seed has another Secret or Cluster
)

// rejectionTTL is how long a seed's rejection remains valid while that seed is silent. One timeout
// must not let a replica with a wrong Secret become ready, but a seed that is gone must not keep it
// waiting forever.
const rejectionTTL = time.Minute

// seedAnswers holds the last answer of each seed. It is safe for concurrent use.
type seedAnswers struct {
	mu        sync.Mutex
	byAddress map[string]seedState
}

type seedState struct {
	answer seedAnswer
	time   clock.Instant // when the answer was recorded
}

// setSeeds replaces the list of seeds, and keeps the answers of those that remain. A seed whose
// address is in members is marked as accepting, and self is left out.
func (s *seedAnswers) setSeeds(seeds []string, members map[string]bool, self string) {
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

// record stores the result of a join, if address is a seed.
func (s *seedAnswers) record(address string, err error, now clock.Instant) {
	answer := noAnswer
	switch {
	case err == nil:
		answer = accepts
	case errors.Is(classifyJoinError(err), errForeignSeed):
		answer = rejects
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	last, isSeed := s.byAddress[address]
	isSilent := err != nil && errors.Is(classifyJoinError(err), errSilentSeed)
	stillRejects := isSilent && last.answer == rejects && now.Sub(last.time) < rejectionTTL
	if isSeed && !stillRejects {
		s.byAddress[address] = seedState{answer, now}
	}
}

// withAnswer returns the seeds whose last answer is the given one.
func (s *seedAnswers) withAnswer(answer seedAnswer) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(s.byAddress)), func(address string) bool { return s.byAddress[address].answer != answer })
}

// possibleRejecters returns the untried seeds if any seed has rejected this replica, because they
// may reject it too. Otherwise it returns nil.
func (s *seedAnswers) possibleRejecters() []string {
	if len(s.withAnswer(rejects)) == 0 {
		return nil
	}
	return s.withAnswer(untried)
}

// IsRejected reports whether most of the seeds that answer reject this replica. After one
// rejection, untried seeds are assumed to reject it too.
//
// Suppose that a deploy starts C and D with a wrong Secret. The running replicas reject them, but C and D meet
// each other, and look like a healthy cluster. If they became ready, the deploy would go on and
// replace the replicas that have the counts.
func (m *Membership) IsRejected() bool {
	return len(m.seeds.withAnswer(rejects))+len(m.seeds.possibleRejecters()) > len(m.seeds.withAnswer(accepts))
}

// MissingSeeds returns the sorted addresses of the seeds that aren't members, and didn't accept the
// last join.
func (m *Membership) MissingSeeds() []string {
	missing := append(m.seeds.withAnswer(noAnswer), m.seeds.withAnswer(rejects)...)
	slices.Sort(missing)
	return missing
}

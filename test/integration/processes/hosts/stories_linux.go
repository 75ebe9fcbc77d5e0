package hosts

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/test/processes/child"
)

// story is the life of a key that is idle while replicas join, leave and crash. Afterwards the
// bucket must have the tokens in left.
type story struct {
	limit string
	take  int    // requests for one token each
	then  string // "refund" or "reset", or "" for nothing
	left  int64
}

var stories = []story{
	{"10/day", 10, "", 0},
	{"10/day", 6, "", 4},
	{"10/day fixed", 6, "", 4},
	{"10/day sliding", 6, "", 4},
	{"10/day log", 6, "", 4},
	{"10/day", 6, "refund", 10},
	{"10/day fixed", 6, "refund", 10},
	{"10/day sliding", 6, "refund", 10},
	{"10/day log", 6, "refund", 10},
	{"10/day", 10, "reset", 10},
	{"10/day fixed", 10, "reset", 10},
	{"10/day sliding", 10, "reset", 10},
	{"10/day log", 10, "reset", 10},
	// These buckets are full again after less than a second.
	{"100/second burst 10000", 6, "", 10000},
	{"10/second fixed", 10, "", 10},
	{"10/second log", 10, "", 10},
}

// storyKeys is the number of keys for each story. So each replica owns some of them.
const storyKeys = 40

// eachStory calls f for all keys of all stories, or only for the keys of one replica if part is not
// negative. Several calls run at once.
func eachStory(part int, f func(s story, rule *bucket.Rule, key string) error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(stories))
	for i, s := range stories {
		rule := bucket.MustRule(fmt.Sprint("story ", i), s.limit)
		wg.Go(func() {
			for k := range storyKeys {
				if part >= 0 && k%replicas != part {
					continue
				}
				if err := f(s, rule, fmt.Sprint("key ", k)); err != nil {
					errs[i] = fmt.Errorf("%s, take %d, %s, key %d: %w", s.limit, s.take, s.then, k, err)
					return
				}
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// BeginStories brings a part of the keys to the state before the members change.
func (r *Replica) BeginStories(part int, _ *child.None) error {
	ctx, n := context.Background(), r.Node
	return eachStory(part, func(s story, rule *bucket.Rule, key string) error {
		receipts, err := s.begin(n, rule, key)
		for err == nil && len(receipts) < s.take { // start over
			time.Sleep(time.Second) // until the report has arrived
			if err = n.Reset(ctx, rule, key); err == nil {
				receipts, err = s.begin(n, rule, key)
			}
		}
		switch {
		case err != nil:
			return err
		case s.then == "refund":
			for _, receipt := range receipts {
				err = errors.Join(err, n.Refund(ctx, receipt))
			}
		case s.then == "reset":
			err = n.Reset(ctx, rule, key)
		}
		return err
	})
}

// begin sends the requests of a story. On a busy machine a request may be decided without the
// owner; then begin returns too few receipts.
func (s story) begin(n *cluster.Node, rule *bucket.Rule, key string) (receipts []bucket.Receipt, err error) {
	for range s.take {
		d, err := n.Take(context.Background(), rule, key, 1)
		switch {
		case err != nil || d.Degraded:
			return nil, err
		case !d.Allowed:
			return nil, fmt.Errorf("denied after %d tokens", len(receipts))
		}
		receipts = append(receipts, d.Receipt)
	}
	return receipts, nil
}

// CheckStories checks all keys, and changes none.
func (r *Replica) CheckStories(child.None, *child.None) error { return checkStories(-1, r.Node.Peek) }

// EndStories takes all tokens from a part of the keys.
func (r *Replica) EndStories(part int, _ *child.None) error { return checkStories(part, r.Node.Take) }

// checkStories checks that each bucket has exactly the tokens that must be left. ask is Peek or
// Take.
func checkStories(part int, ask func(context.Context, *bucket.Rule, string, int64) (bucket.Decision, error)) error {
	return eachStory(part, func(s story, rule *bucket.Rule, key string) error {
		take := func(tokens int64) func() (bucket.Decision, error) {
			return func() (bucket.Decision, error) { return ask(context.Background(), rule, key, tokens) }
		}
		return errors.Join(expect(false, take(s.left+1)), expect(true, take(s.left)))
	})
}

// expect asks until the decision is as wanted. Only the owner's decision can be wrong: others may
// decide by a local share.
func expect(want bool, ask func() (bucket.Decision, error)) error {
	for {
		d, err := ask()
		switch {
		case err != nil:
			return err
		case d.Allowed == want:
			return nil
		case !d.Degraded:
			return fmt.Errorf("allowed is %v, but %d tokens remain", d.Allowed, d.Remaining)
		}
	}
}

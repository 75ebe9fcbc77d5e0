package hosts

import (
	"context"
	"errors"
	"sync"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// quotaLimit is the paid quota of each customer. No token comes back during a test.
const quotaLimit = "1000/year fixed"

// Serve handles one request of each customer, all at once, under the quota and 5 an hour. It
// returns which were served.
func (r *Replica) Serve(customers replica.Keys, served *[]bool) error {
	quota, hourly := customers.Rule(), bucket.MustRule("hourly", "5/hour")
	*served = make([]bool, customers.Count)
	errs := make([]error, customers.Count)
	var requests sync.WaitGroup
	for i := range customers.Count {
		requests.Go(func() {
			key := customers.Key(i)
			all, err := r.Node.TakeAll(context.Background(), []bucket.Charge{{Rule: quota, Key: key, Tokens: 1}, {Rule: hourly, Key: key, Tokens: 1}})
			(*served)[i], errs[i] = all.Allowed(), err
		})
	}
	requests.Wait()
	return errors.Join(errs...)
}

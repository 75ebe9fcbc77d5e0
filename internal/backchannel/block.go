package backchannel

import (
	"errors"
	"fmt"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// MinBlock and MaxBlock are the range of a block's duration. A duration below MinBlock is refused, because it
// is probably a number of seconds without its unit: 60 means 60 ns.
const MinBlock, MaxBlock = time.Millisecond, 366 * bucket.Day

// CheckBlockDuration returns an error unless Limiter.Block accepts d.
func CheckBlockDuration(d time.Duration) error {
	if d == 0 {
		return errors.New("invalid block duration 0; to end a block, call Unblock")
	}
	if d < MinBlock || d > MaxBlock {
		return fmt.Errorf("invalid block duration %v; it must be from 1ms to a year, and needs a unit, as in 60 * time.Second", d)
	}
	return nil
}

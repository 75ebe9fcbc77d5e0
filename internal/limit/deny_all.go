package limit

import "math"

// denyAll is the algorithm of a limit with a Count of 0. It also stands in for a Concurrent limit,
// which the store doesn't count. denyAll has no state: after Count changes to 0, a Bucket stays under
// its former limit.
type denyAll struct{}

func (denyAll) TimeUntilUsage(State, int64, Time) int64  { return math.MaxInt64 }
func (denyAll) Charge(State, int64, Time) State          { return State{} }
func (denyAll) AddLate(State, State, int64, Time) State  { return State{} }
func (denyAll) Refund(State, int64, Receipt, Time) State { return State{} }
func (denyAll) Used(State, Time) int64                   { return 0 }
func (denyAll) Convert(State, *Part, Time) State         { return State{} }

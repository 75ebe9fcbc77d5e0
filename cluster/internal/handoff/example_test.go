package handoff_test

import (
	"fmt"

	"github.com/shoal-dev/shoal/cluster/internal/handoff"
	"github.com/shoal-dev/shoal/cluster/internal/replica"
)

func Example() {
	// Replica 1 starts alone and owns the partition. Then replica 2 joins.
	var p, q handoff.Partition
	p.StartClaim(&replica.View{Self: 1, Members: []replica.Incarnation{1}, Hash: 1})
	view1 := &replica.View{Self: 1, Members: []replica.Incarnation{1, 2}, Hash: 12}
	view2 := &replica.View{Self: 2, Members: []replica.Incarnation{1, 2}, Hash: 12}
	p.ViewChanged(view1)
	fmt.Println(p.State(), q.State())

	// The ring names replica 2. From now on replica 1 decides nothing.
	p.Release(view1, 2)
	transfer, due := p.Pending(view1, 2, 2)
	fmt.Println(p.State(), q.State(), due)

	accepted, _ := q.Receive(view2, transfer)
	fmt.Println(p.State(), q.State())

	p.Receive(view1, accepted)
	fmt.Println(p.State(), q.State())

	// Output:
	// owned none
	// sending none true
	// sending owned
	// none owned
}

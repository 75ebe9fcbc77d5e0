package slots

import (
	"encoding/binary"
	"fmt"

	"github.com/shoal-dev/shoal/cluster/internal/replica"
	"github.com/shoal-dev/shoal/internal/store"
)

// The kinds of calls. An asker sends usages and receives answers. An owner that grants slots to
// waiting callers sends answers and receives usages.
const (
	UsageKind  uint8 = 's'
	AnswerKind uint8 = 'g'
)

// usage tells the owner of a key how many requests of a replica run and wait. The owner keeps the
// last usage of each replica, and adds the slots that were granted since. The usages move with the
// ownership of a partition. Times in messages are relative to the time of the message.
type usage struct {
	Digest  store.Digest
	Replica replica.Incarnation
	Number  uint64 // rises with every usage that a replica makes
	Limit   int64
	Running int64 // requests that have a slot
	Wanted  int64 // callers that want a slot now or not at all
	Waiting int64 // callers that wait for a slot
	Since   int64 // the first of the waiting callers has waited since this time
	Granted int64 // slots that were granted after this usage; also part of Running
	Expire  int64 // the usage is void from this time on
}

// shift adds d to the times.
func (u usage) shift(d int64) usage {
	u.Since += d
	u.Expire += d
	return u
}

// answer is the answer of the owner to a usage. The zero answer decides nothing.
type answer struct {
	Decided bool
	Owner   replica.Incarnation // if nothing was decided: the replica to ask next, or 0
	Digest  store.Digest
	Number  uint64 // of the usage
	Granted int64  // slots that were granted after the usage
	Before  int64  // only for callers that asked until this time, since callers elsewhere come next
	Free    int64  // slots that are left
}

// encode appends a list in big endian to b.
func encode[T usage | answer](b []byte, list ...T) []byte {
	b, _ = binary.Append(b, binary.BigEndian, list) // fails only for types of a variable size
	return b
}

func decode[T usage | answer](b []byte) ([]T, error) {
	var zero T
	size := binary.Size(zero)
	if len(b)%size != 0 {
		return nil, fmt.Errorf("slots: a list of %d bytes has incomplete elements of %d bytes", len(b), size)
	}
	list := make([]T, len(b)/size)
	_, err := binary.Decode(b, binary.BigEndian, list)
	return list, err
}

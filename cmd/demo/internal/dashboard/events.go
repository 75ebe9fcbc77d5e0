package dashboard

import "time"

// maxEvents is the number of events that are kept.
const maxEvents = 200

// event is a line of the page's log.
type event struct {
	ID   int64  `json:"id"` // sequence number, starting at 1
	Time int64  `json:"t"`  // milliseconds since New
	Kind string `json:"kind"`
	Text string `json:"text"`
}

// events holds the latest events, oldest first. add never modifies an existing element, so a published
// copy of the slice can be read without a lock.
type events []event

func (e *events) add(at time.Duration, kind, text string) {
	id := int64(1)
	if len(*e) > 0 {
		id += (*e)[len(*e)-1].ID
	}
	*e = append(*e, event{id, at.Milliseconds(), kind, text})
	if len(*e) > maxEvents {
		*e = (*e)[1:]
	}
}

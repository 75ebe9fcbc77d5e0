package httpapi

import (
	"encoding/json"
	"strconv"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// A decision is the answer of most calls. openapi.yaml describes its fields. Times are in seconds.
type decision struct {
	Allowed    bool
	Reason     bucket.Reason
	Limit      string
	Remaining  *int64   // nil if unknown (see bucket.Decision's BySlack and Skipped), and in a 202
	RetryAfter *float64 // nil if waiting would not help
	ResetAfter *float64 // nil whenever Remaining is nil, and under a concurrency limit
	Delay      float64
	Degraded   bool
	Free       bool
	Charged    int64
	Receipt    string        // for /settle
	Slot       cluster.Lease // for /renew and /release
	Charges    []decision
}

func newDecision(d bucket.Decision) decision {
	answer := decision{Allowed: d.Allowed, Reason: d.Reason, Limit: d.Limit.String(), Delay: seconds(d.Delay), Degraded: d.Degraded}
	answer.Free = d.Receipt.IsFree()
	if !answer.Free {
		answer.Charged = d.Receipt.Tokens()
	}
	if d.WouldDeny { // shadow mode must not make the caller wait
		d.RetryAfter, answer.Delay = 0, 0
	}
	if !d.BySlack && !d.Skipped {
		answer.Remaining, answer.ResetAfter = new(d.Remaining), new(seconds(d.ResetAfter))
	}
	if d.RetryAfter != bucket.Never {
		answer.RetryAfter = new(seconds(d.RetryAfter))
	}
	return answer
}

// appendTo appends the decision as JSON. It encodes by hand, because package json would take longer to
// encode a decision than the node takes to make one.
func (d *decision) appendTo(b []byte) []byte {
	b = strconv.AppendBool(append(b, `{"allowed":`...), d.Allowed)
	b = appendString(append(b, `,"reason":`...), d.Reason.String())
	b = appendString(append(b, `,"limit":`...), d.Limit)
	if d.Remaining != nil {
		b = strconv.AppendInt(append(b, `,"remaining":`...), *d.Remaining, 10)
	}
	if d.RetryAfter != nil {
		b = appendFloat(append(b, `,"retry_after":`...), *d.RetryAfter)
	} else {
		b = append(b, `,"retry_after":null`...)
	}
	if d.ResetAfter != nil {
		b = appendFloat(append(b, `,"reset_after":`...), *d.ResetAfter)
	}
	b = appendFloat(append(b, `,"delay":`...), d.Delay)
	b = strconv.AppendBool(append(b, `,"degraded":`...), d.Degraded)
	b = strconv.AppendBool(append(b, `,"free":`...), d.Free)
	b = strconv.AppendInt(append(b, `,"charged":`...), d.Charged, 10)
	if d.Receipt != "" {
		b = appendString(append(b, `,"receipt":`...), d.Receipt)
	}
	if d.Slot != "" {
		b = appendString(append(b, `,"slot":`...), string(d.Slot))
	}
	if len(d.Charges) > 0 {
		b = append(b, `,"charges":[`...)
		for i := range d.Charges {
			b = append(d.Charges[i].appendTo(b), ',')
		}
		b[len(b)-1] = ']'
	}
	return append(b, '}')
}

// MarshalJSON implements json.Marshaler.
func (d decision) MarshalJSON() ([]byte, error) { return d.appendTo(nil), nil }

// appendJSON appends the answer of a call.
func appendJSON(b []byte, answer any) []byte {
	if d, ok := answer.(decision); ok {
		return d.appendTo(b)
	}
	text, _ := json.Marshal(answer) // the types of all answers can be encoded
	return append(b, text...)
}

// appendString appends printable ASCII, such as the name of a limit or a header, as a JSON string.
func appendString(b []byte, s string) []byte {
	b = append(b, '"')
	start := 0
	for i := range len(s) {
		if s[i] == '"' || s[i] == '\\' {
			b = append(append(b, s[start:i]...), '\\')
			start = i
		}
	}
	return append(append(b, s[start:]...), '"')
}

func appendFloat(b []byte, n float64) []byte { return strconv.AppendFloat(b, n, 'f', -1, 64) }

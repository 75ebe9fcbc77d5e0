package cluster

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/opaque"
)

func TestReceiptAsText(t *testing.T) {
	rule := bucket.MustRule("rows", "1000/day fixed")
	simulate(t, 3, func(t *testing.T, nodes []*Node) {
		receipt := take(t, nodes[0], rule, "ann", 100, true, 900).Receipt
		text := nodes[0].FormatReceipt(receipt)
		if foreign, zero := nodes[1].FormatReceipt(receipt), nodes[0].FormatReceipt(bucket.Receipt{}); foreign+zero != "" {
			t.Errorf("FormatReceipt() = %q for another node's receipt, and %q for the zero one; want no text", foreign, zero)
		}
		for _, tt := range []struct {
			rule      *bucket.Rule
			key, text string
			want      error
		}{
			{rule, "bob", text, bucket.ErrBadReceipt},
			{bucket.MustRule("other", "1000/day fixed"), "ann", text, bucket.ErrBadReceipt},
			{rule, "ann", text[1:], bucket.ErrBadReceipt},
			{rule, "ann", "", bucket.ErrBadReceipt},
			{nil, "ann", text, bucket.ErrNilRule},
		} {
			if _, err := nodes[1].ParseReceipt(tt.rule, tt.key, tt.text); !errors.Is(err, tt.want) {
				t.Errorf("ParseReceipt(%v, %q, %q) = %v, want %v", tt.rule, tt.key, tt.text, err, tt.want)
			}
		}
		for i, n := range nodes { // each replica settles the text of the one before
			parsed, err := n.ParseReceipt(rule, "ann", text)
			if err != nil {
				t.Fatal(err)
			}
			cost := int64(30 - 10*i)
			d, err := n.Settle(t.Context(), parsed, cost)
			if err != nil || d.Remaining != 1000-cost {
				t.Fatalf("Settle(%d) = %d remaining, %v; want %d", cost, d.Remaining, err, 1000-cost)
			}
			text = n.FormatReceipt(d.Receipt)
		}
	})
}

// The last bytes are those that earlier builds read.
func TestReceiptHeaderLayout(t *testing.T) {
	for kind, end := range map[opaque.Kind]string{opaque.Charged: "\x00\x00", opaque.Turn: "\x00\x01", opaque.Free: "\x01\x00", opaque.Place: "\x01\x01"} {
		h := receiptHeader{1, 2, 3, 4, newUint24(5), -6, 7, 8, kind == opaque.Turn, kind}
		if want, _ := binary.Append(nil, binary.BigEndian, h); !bytes.Equal(h.appendTo(nil), want) || !bytes.HasSuffix(want, []byte(end)) {
			t.Errorf("appendTo() = %x, want %x, which must end with %x", h.appendTo(nil), want, end)
		}
	}
}

package cluster

import (
	"encoding/binary"
	"encoding/hex"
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

// During a deploy, one release settles the receipts of another, so the bytes of a header must never change.
func TestReceiptHeaderLayout(t *testing.T) {
	const start = "01" + "00000002" + "0000000000000003" + "04" + "000005" +
		"fffffffffffffffa" + "0000000000000007" + "0000000000000008"
	for _, tt := range []struct {
		degraded bool
		kind     opaque.Kind
		hex      string
	}{
		{false, opaque.Charged, start + "00" + "0000"},
		{true, opaque.Charged, start + "01" + "0000"},
		{false, opaque.Turn, start + "00" + "0001"},
		{false, opaque.Free, start + "00" + "0100"},
		{false, opaque.Place, start + "00" + "0101"},
	} {
		header := receiptHeader{
			Version: 1, Number: 2, Serial: 3, Halves: 4, Settlements: newUint24(5),
			UnixNano: -6, Tokens: 7, Waived: 8, Degraded: tt.degraded, Kind: tt.kind,
		}
		encoded := header.appendTo(nil)
		if got := hex.EncodeToString(encoded); got != tt.hex {
			t.Errorf("appendTo(%+v) = %s, want %s", header, got, tt.hex)
		}
		var decoded receiptHeader
		if _, err := binary.Decode(encoded, binary.BigEndian, &decoded); decoded != header || err != nil {
			t.Errorf("Decode(%x) = %+v, %v; want %+v", encoded, decoded, err, header)
		}
	}
}

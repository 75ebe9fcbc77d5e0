package reports

import (
	"math/rand/v2"
	"testing"

	"github.com/shoal-dev/shoal/internal/store"
	"github.com/shoal-dev/shoal/transport"
)

func TestRefundIsMadeOnceHoweverLateItsReport(t *testing.T) {
	for _, between := range []uint64{0, 100, 10_000} {
		var answers transport.AnswerCache
		id := func(counter uint64) transport.ID { return transport.ID{Requester: 1, First: 2, Counter: counter} }
		answers.Remember(id(1), 0, -5, &store.Verdict{Allowed: true, Charged: -5}, 1)
		for i := range between {
			answers.Remember(id(2+i), 0, 1, &store.Verdict{Allowed: true, Charged: 1}, 1)
		}
		refund := Refund{RequestCharge: RequestCharge{Tokens: 5}, HasReceipt: true, Attempt: id(1)}
		if charge, _ := refund.Redeem(&answers, 0, 1); charge.Tokens != 0 {
			t.Errorf("after %d other requests, %d tokens are refunded again", between, charge.Tokens)
		}
	}
}

// An owner that was frozen has never seen the attempts, however many IDs the reports bring.
func TestMissedRefundsAreMadeInAnyOrder(t *testing.T) {
	var answers transport.AnswerCache
	for _, i := range rand.Perm(10_000) {
		attempt := transport.ID{Requester: 1, First: 3, Counter: uint64(i + 1)}
		refund := Refund{RequestCharge: RequestCharge{Tokens: 5}, HasReceipt: true, Attempt: attempt}
		if charge, _ := refund.Redeem(&answers, 0, 1); charge.Tokens != 5 {
			t.Fatalf("Redeem(refund %d) = %d tokens, want 5", i, charge.Tokens)
		}
	}
}

package limit

import "testing"

// The bucket is full after 1.5 ns. So after 1 ns a third of the charge comes back, and not a half.
func TestRefundWithAFillTimeBetweenTwoNanoseconds(t *testing.T) {
	p := newPart(t, Spec{Count: 2, Per: 1, Burst: 3})
	s := p.Refund(p.Charge(State{}, 60, at(0)), 60, Receipt{Tokens: 60, Age: 1}, at(1))
	if used := p.Used(s, at(1)); used != 38 {
		t.Errorf("%d tokens are used, want 38", used)
	}
}

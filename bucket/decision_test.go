package bucket_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/limit"
	"github.com/shoal-dev/shoal/internal/opaque"
)

func TestReceipt(t *testing.T) {
	var d bucket.Decision
	*opaque.Receipt(&d.Receipt) = opaque.ReceiptData{Time: 100, Tokens: 5}
	if charge := opaque.Receipt(&d.Receipt).Charge(120); d.Receipt.Tokens() != 5 || charge != (limit.Receipt{Tokens: 5, Age: 20}) {
		t.Errorf("Charge(120) = %+v, Tokens() = %d; want 5 tokens with age 20", charge, d.Receipt.Tokens())
	}
	if charge := opaque.Receipt(&d.Receipt).Charge(90); charge.Age != 0 {
		t.Errorf("a charge in the future has the age %d", charge.Age)
	}
}

func TestWordsAsJSON(t *testing.T) {
	type settings struct {
		Modes    []bucket.Mode
		Policies []bucket.FailurePolicy
	}
	const text = `{"Modes":["enforce","shadow","off"],"Policies":["local share","allow","deny"]}`
	var got settings
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	if again, err := json.Marshal(got); err != nil || string(again) != text || got.Modes[1] != bucket.Shadow || got.Policies[2] != bucket.Deny {
		t.Errorf("Marshal(%+v) = %s, %v; want %s", got, again, err, text)
	}
	for _, unknown := range []any{bucket.Mode(9), bucket.FailurePolicy(9)} {
		if text, err := json.Marshal(unknown); err == nil {
			t.Errorf("Marshal(%v) = %s, want an error", unknown, text)
		}
	}
	if a := bucket.Algorithm(200).String(); a != "algorithm 200" {
		t.Errorf("Algorithm(200).String() = %q, want %q", a, "algorithm 200")
	}
}

func TestDecisions(t *testing.T) {
	allowed, skipped := bucket.Decision{Allowed: true}, bucket.Decision{Allowed: true, Skipped: true}
	shadow := bucket.Decision{Allowed: true, WouldDeny: true, RetryAfter: time.Hour}
	denied := func(d time.Duration) bucket.Decision { return bucket.Decision{RetryAfter: d} }
	for name, tt := range map[string]struct {
		decisions  bucket.Decisions
		allowed    bool
		retryAfter time.Duration
	}{
		"no charges":      {nil, true, 0},
		"no denial":       {bucket.Decisions{allowed, shadow}, true, 0},
		"the last denies": {bucket.Decisions{skipped, allowed, shadow, denied(time.Second)}, false, time.Second},
		"several denials": {bucket.Decisions{denied(time.Second), denied(time.Minute), denied(time.Second)}, false, time.Minute},
	} {
		if allowed, retryAfter := tt.decisions.Allowed(), tt.decisions.RetryAfter(); allowed != tt.allowed || retryAfter != tt.retryAfter {
			t.Errorf("%s: got %t and %v, want %t and %v", name, allowed, retryAfter, tt.allowed, tt.retryAfter)
		}
	}
}

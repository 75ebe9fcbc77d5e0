package bucket

import "fmt"

// LowPriority returns a variant of the rule for requests that yield to others: such a request is
// denied if less than the given percentage of a limit's tokens, rounded down, would be left. Both
// rules share their buckets. Low-priority requests never use slack. In the text of a rule:
// "100/minute; low priority 20%".
//
//	exports := api.LowPriority(20) // leaves 20 % to the users who wait
//
// The percentage applies to each limit, so under a daily quota the exports stop at 80 %. The reserve is
// rounded down, so with 20 %, a limit with a capacity below 5 reserves nothing.
//
// LowPriority panics if the percentage is not between 0 and 100, or if the rule is a concurrency
// limit.
func (r *Rule) LowPriority(percent int) *Rule {
	low := *r
	result, err := low.build([]RuleOption{withLowPriority(percent)})
	if err != nil {
		panic(err)
	}
	return result
}

// IsLowPriority reports whether the rule reserves a percentage of its tokens for other requests.
func (r *Rule) IsLowPriority() bool { return r.reservedPercent > 0 }

func withLowPriority(percent int) RuleOption {
	return ruleOption(func(r *Rule) error {
		r.reservedPercent = percent
		return nil
	})
}

// checkPriority returns an error if the rule's low-priority setting is invalid.
func (r *Rule) checkPriority() error {
	if r.reservedPercent < 0 || r.reservedPercent > 100 {
		return fmt.Errorf("low priority %d%%; it must be between 0 and 100 percent", r.reservedPercent)
	}
	if _, concurrent := r.Concurrent(); concurrent && r.IsLowPriority() {
		return fmt.Errorf("low priority %d%%; a concurrency limit has no priorities, so use a separate rule for low-priority requests", r.reservedPercent)
	}
	return nil
}

// percentOf returns a percentage of the tokens, rounded down.
func percentOf(tokens int64, percent int) int64 {
	return tokens/100*int64(percent) + tokens%100*int64(percent)/100
}

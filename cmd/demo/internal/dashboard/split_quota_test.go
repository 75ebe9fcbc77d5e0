package dashboard

import (
	"strings"
	"testing"
)

func TestShortSumNamesAFreeze(t *testing.T) {
	q := &splitQuota{Dashboard: &Dashboard{observed: observation{replicas: newReplicas(3)}}}
	for _, isFrozen := range []bool{true, false} { // the freeze is over when the sides meet
		q.observed.replicas[1].Frozen = isFrozen
		q.observe()
	}
	if got := q.explainSum(700, observation{}, observation{}); !strings.Contains(got, "because replica-2 was frozen") {
		t.Errorf("explainSum(700) = %q, want the frozen replica", got)
	}
}

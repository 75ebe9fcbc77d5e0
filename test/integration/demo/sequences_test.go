package demo

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/size"
)

var firstSeed = flag.Uint64("seed", 1, "first seed of TestRandomSequences")

// The seed fixes the commands and the pauses, but not the timing of the cluster.
func TestRandomSequences(t *testing.T) {
	t.Parallel()
	const commands = 14
	pauses := []time.Duration{0, 0, 100 * time.Millisecond, 500 * time.Millisecond, time.Second, 4 * time.Second}
	for i := range size.Of[uint64](2, 2, 12) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			random, v := rand.New(rand.NewPCG(seed, 0)), newVisitor(t)
			for range commands {
				buttons := v.buttons()
				button := buttons[random.IntN(len(buttons))]
				t.Log(button, "=", v.try(button).status)
				time.Sleep(pauses[random.IntN(len(pauses))])
			}
			v.finish()
		})
	}
}

// buttons returns the commands to choose from. The demo may refuse some, such as a kill of the last
// replica.
func (v *visitor) buttons() []string {
	s := v.state()
	buttons := []string{"split", "split", "kill-zone zone-a", "kill-zone zone-b", "count", "start"}
	if s.Unity == "split" {
		buttons[0], buttons[1] = "heal", "count"
	}
	buttons = append(buttons, "load 10/minute", "load 100/minute fixed", "load 30/second sliding")
	for _, r := range s.Replicas {
		if v.story.isLive[r.Name] {
			buttons = append(buttons, "stop "+r.Name, "kill "+r.Name, "freeze "+r.Name)
		} else {
			buttons = append(buttons, slices.Repeat([]string{"start " + r.Name}, 3)...)
		}
	}
	return buttons
}

// A replica that starts alone on its side has never met the others, and must still find them.
func TestRestartDuringSplit(t *testing.T) {
	t.Parallel()
	for command, outcome := range map[string]string{
		"kill": "nobody on its side of the split is left to take over from replica-3",
		"stop": "replica-3 has left, and nobody could take its counts",
	} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			v := newVisitor(t)
			v.press("split")
			v.awaitLine("each side decides alone")
			v.press(command + " replica-3")
			v.awaitLine(outcome)
			if got := v.state().Unity; got != "split" {
				t.Errorf("with nobody on one side, the page shows the cluster as %s, want split", got)
			}
			v.press("start replica-3")
			v.awaitLine("replica-3 is ready, and counts alone")
			v.finish()
		})
	}
}

// A start ends the wait for the failover after a crash, so the next crash doesn't log two.
func TestRestartBeforeFailover(t *testing.T) {
	t.Parallel()
	const failover = "taken over from replica-2"
	v := newVisitor(t)
	v.press("kill replica-2")
	v.press("start replica-2")
	v.awaitLine("replica-2 has joined")
	v.press("kill replica-2")
	v.awaitLine(failover)
	v.finish()
	if _, log, _ := strings.Cut(v.state().log(), "replica-2 starts"); strings.Count(log, failover) != 1 {
		t.Errorf("want one failover after the start:\n%s", log)
	}
}

func TestLogShowsTheSumOfASplit(t *testing.T) {
	t.Parallel()
	v := newVisitor(t)
	v.press("split")
	v.awaitLine("now uses 300 on side A and 400 on side B")
	v.press("heal")
	v.await("the sides have merged", func(s pageState) bool {
		hasMerged := strings.Contains(s.log(), "all replicas share the limit again")
		if s.Unity == "changing" && !hasMerged {
			t.Fatal("the page shows one cluster before the sides have merged")
		}
		return hasMerged
	})
	v.awaitLine("the cluster has counted 900")
}

// The sum is short if the frozen replica has the customer's count, which depends on the key.
func TestSplitDuringAFreeze(t *testing.T) {
	t.Parallel()
	v := newVisitor(t)
	v.press("freeze replica-3")
	v.press("split")
	v.awaitLine("now uses 300 on side A and 400 on side B")
	v.press("heal")
	v.awaitLine("the cluster has counted")
	if log := v.state().log(); !strings.Contains(log, "counted 900") && !strings.Contains(log, "because replica-3 was frozen") {
		t.Errorf("want the whole sum, or a reason that names the freeze:\n%s", log)
	}
}

func TestLogSaysWhyASumIsMissingOrShort(t *testing.T) {
	t.Parallel()
	// A step is a button, or else a line to wait for.
	for name, steps := range map[string][]string{
		"a split during a failover": {"kill replica-3", "split", "no sum to show: the replicas were still changing"},
		"a short split":             {"split", "heal", "no sum to show: the split ended before"},
		"an empty side":             {"split", "kill replica-3", "no sum to show: side B has no replica"},
		"the next split":            {"split", "now uses 300 on side A", "heal", "split", "no sum to show: the next split began"},
		"a lost side":               {"split", "now uses 300 on side A", "kill replica-3", "heal", "because the counts of side B were lost"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := newVisitor(t)
			for _, step := range steps {
				if slices.Contains(v.buttons(), step) {
					v.press(step)
				} else {
					v.awaitLine(step)
				}
			}
		})
	}
}

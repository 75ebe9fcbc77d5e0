package sim

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/promise"
)

// Schedule is everything that happens in a simulation.
type Schedule struct {
	Seed  uint64 // of the load and of lost packets
	Setup Setup
	// Bursts follow each other. Each has its own keys, and begins and ends with a calm cluster.
	Bursts []Burst
}

// Story returns a schedule with one burst.
func Story(setup Setup, events ...Event) Schedule {
	return Schedule{Seed: 1, Setup: setup, Bursts: []Burst{events}}
}

// Setup describes the cluster and its clients.
type Setup struct {
	Replicas  int    // at the start, with the numbers 1 to Replicas
	Workers   int    // replicas with AskOnly, with the numbers after those
	Zones     int    // replica n is in zone n % Zones; 0 means no zones
	MemoryMiB int64  // of each replica; 0 means the default
	Disks     string // for snapshots: "" for none, "shared", or "own" for one disk for each replica
	// Distance is the longest one-way latency. Each pair of zones has its own, and RequestTimeout
	// fits it.
	Distance time.Duration

	Hurried   bool // some clients hang up after a few milliseconds
	Undrained bool // replicas get requests during Close
	Light     bool // calls are rarer and the periods of the rules longer, by lightFactor, so that minutes are cheap
	Idle      bool // no calls during the bursts, so no request and no report hides a bug
}

// Burst is a list of events that may overlap.
type Burst []Event

func (b Burst) has(kinds ...string) bool {
	return slices.ContainsFunc(b, func(e Event) bool { return slices.Contains(kinds, e.Kind) })
}

// Event is a fault, or a change of the cluster. It leaves out replicas that don't run.
type Event struct {
	At    time.Duration // since the beginning of the burst
	Kind  string        // see kinds, in events.go
	Nodes []int         // the numbers of the replicas
	For   time.Duration // how long the event lasts
	By    time.Duration // the size of a delay or a step
}

// Test returns the source of a test that checks the schedule.
func (s Schedule) Test() string {
	return fmt.Sprintf("func TestSchedule(t *testing.T) {\n\tsim.Check(t, %s)\n}", strings.ReplaceAll(s.String(), "\n", "\n\t"))
}

// String returns the schedule as Go source.
func (s Schedule) String() string {
	var bursts []string
	for _, burst := range s.Bursts {
		var text strings.Builder
		text.WriteString("{\n")
		for _, e := range burst {
			text.WriteString("\t" + e.String() + ",\n")
		}
		bursts = append(bursts, text.String()+"}")
	}
	return fmt.Sprintf("sim.Schedule{Seed: %d, Setup: sim.Setup%s, Bursts: []sim.Burst{%s}}", s.Seed, literal(s.Setup), strings.Join(bursts, ", "))
}

// String returns the event as Go source.
func (e Event) String() string { return literal(e) }

// literal returns the fields of a struct that aren't zero, as Go source.
func literal(of any) string {
	var fields []string
	for field, value := range reflect.ValueOf(of).Fields() {
		if value.IsZero() {
			continue
		}
		text := fmt.Sprintf("%#v", value)
		if d, ok := value.Interface().(time.Duration); ok {
			text = fmt.Sprintf("%d * time.Millisecond", d.Milliseconds())
		}
		fields = append(fields, field.Name+": "+text)
	}
	return "{" + strings.Join(fields, ", ") + "}"
}

// timeout returns the RequestTimeout. Its second half has room for a request that takes a detour.
func (s Setup) timeout() time.Duration { return max(RequestTimeout, 10*s.Distance) }

// roundTrip returns the longest round trip without a fault.
func (s Setup) roundTrip() time.Duration { return RoundTrip + 2*s.Distance }

// stretch makes a time longer in proportion to the timeout.
func (s Setup) stretch(d time.Duration) time.Duration {
	return time.Duration(float64(d) * float64(s.timeout()) / float64(RequestTimeout))
}

// closeTimeout returns the longest time of Close.
func (s Setup) closeTimeout() time.Duration {
	if s.Disks == "" {
		return promise.CloseTimeout
	}
	return promise.CloseTimeout + promise.FinalSaveTimeout
}

// lightFactor is the factor of Setup.Light.
const lightFactor = 5

// pace returns the time that stands for d in a workload.
func (s Setup) pace(d time.Duration) time.Duration {
	if s.Light {
		return lightFactor * d
	}
	return d
}

// distance returns the one-way latency between two replicas: from half of Distance up, and 0 within
// a zone.
func (s Setup) distance(a, b int) time.Duration {
	if s.Zones > 0 {
		a, b = a%s.Zones, b%s.Zones
	}
	if a == b {
		return 0
	}
	return s.Distance - s.Distance*time.Duration((a+b)%5)/8
}

// zone returns the zone of a replica, or "".
func (s Setup) zone(number int) string {
	if s.Zones == 0 {
		return ""
	}
	return fmt.Sprint("zone-", number%s.Zones)
}

package sim

import (
	"fmt"
	"reflect"
	"strings"
	"time"
)

// Schedule is everything that happens in a simulation.
type Schedule struct {
	Seed  uint64 // of the load and of lost packets
	Setup Setup
	// Bursts follow each other. Each has its own keys, and begins and ends with a calm cluster.
	Bursts []Burst
}

// Setup describes the cluster and its clients.
type Setup struct {
	Replicas    int    // at the start, with the numbers 1 to Replicas
	Zones       int    // replica n is in zone n % Zones; 0 means no zones
	MinReplicas int    // see cluster.Config
	MemoryMiB   int64  // of each replica; 0 means the default
	Disks       string // for snapshots: "" for none, "shared", or "own" for one disk for each replica
	Hurried     bool   // some calls have a deadline of a few milliseconds
	Idle        bool   // no calls during the bursts, so no request and no report hides a bug
}

// Burst is a list of events that may overlap.
type Burst []Event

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
		text := "{\n"
		for _, e := range burst {
			text += "\t" + e.String() + ",\n"
		}
		bursts = append(bursts, text+"}")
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

// zone returns the zone of a replica, or "".
func (s Setup) zone(number int) string {
	if s.Zones == 0 {
		return ""
	}
	return fmt.Sprint("zone-", number%s.Zones)
}

package sim

import (
	"reflect"
	"regexp"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// This file bounds the resources of the calm cluster at the end of a round. Simulations run side by
// side, so the runtime's totals say nothing about one replica.

// A calm replica needs so much for itself, and so much more for each other replica.
const (
	ownGoroutines, peerGoroutines = 27, 28                // the former include the loops of cluster/background.go
	ownBytes, peerBytes           = 1650 << 10, 256 << 10 // besides the buckets; the latter are remembered answers
)

// counterBytes is the memory of the metrics for 128 rules, the most that get counters of their own.
// Each round brings about 55 new rules.
const counterBytes = 128 * 3 << 10

// denialBytes is the memory of a full cache of denials. Only a flood has enough keys to fill it.
const denialBytes = 1 << 20

func (r *round) checkResources() {
	living, goroutines := r.living(), r.countLastingGoroutines()
	// The remembered answers of a member that has vanished last for a minute or two, and so do dead
	// streams.
	recent := len(r.where(func(p *process) bool { return p.life.to >= r.now()-2*time.Minute }))
	connected, keyBytes := len(living)-1, r.keyBytes
	if r.mayHaveTallies { // up to three packed copies of each bucket, which take about as much as the bucket
		keyBytes *= 2
	}
	if r.hasDeadStreams {
		connected = 2 * recent
	}
	answerBytes := peerBytes * recent
	if r.wasLongSlow { // then a replica remembers the answers between any two, and not only its own
		answerBytes = max(answerBytes, peerBytes/2*recent*(recent-1))
	}
	if r.flooded.Load() {
		keyBytes = int(r.setup.MemoryMiB<<20)*9/8 + denialBytes // with the shared buckets, as in docs/internals/resources.md
	}
	for _, p := range living {
		if n, bound := goroutines[label(p)], ownGoroutines+peerGoroutines*connected; n > bound {
			r.violate(Growing, "%s has %d goroutines instead of at most %d", p.Name(), n, bound)
		}
		if n, bound := (sizer{}).reachable(reflect.ValueOf(p.Node)), ownBytes+counterBytes+answerBytes+keyBytes; n > bound {
			r.violate(Growing, "%s keeps %d bytes instead of at most %d", p.Name(), n, bound)
		}
	}
}

// bytesOf returns the most memory that the buckets of a key take, in the store and in a local
// share.
func bytesOf(rule *bucket.Rule) (bytes int) {
	for _, l := range slices.Concat(rule.Limits(), rule.Penalties()) {
		bytes += 200
		if l.Algorithm == bucket.SlidingLog {
			bytes += 16 * int(min(l.Count, 250)) // no client takes more
		}
	}
	return bytes
}

// processLabel is the pprof label that all goroutines of a process inherit.
const processLabel = "process"

func label(p *process) string {
	value, _ := pprof.Label(p.labels, processLabel)
	return value
}

// labelledStacks matches a group of equal goroutines in a profile.
var labelledStacks = regexp.MustCompile(`(?m)^(\d+) @.*\n# labels: \{"` + processLabel + `":"(\w+)"`)

// countLastingGoroutines returns the fewest goroutines that each label has at some moments. Between
// regions, pings and other periodic calls are often in flight, and each has goroutines at both
// ends. At the return, all are waiting.
func (r *round) countLastingGoroutines() map[string]int {
	synctest.Wait()
	fewest := countGoroutines()
	if r.setup.Distance == 0 {
		return fewest
	}
	for range 2 {
		time.Sleep(3 * r.setup.Distance) // longer than a call
		synctest.Wait()
		for label, n := range countGoroutines() {
			fewest[label] = min(fewest[label], n)
		}
	}
	return fewest
}

// countGoroutines returns the number of goroutines for each label.
func countGoroutines() map[string]int {
	var profile strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1) // a Builder never fails
	counts := map[string]int{}
	for _, match := range labelledStacks.FindAllStringSubmatch(profile.String(), -1) {
		n, _ := strconv.Atoi(match[1])
		counts[match[2]] += n
	}
	return counts
}

// sizer adds up the memory that a node keeps alive. It has the addresses that it has counted.
type sizer map[uintptr]bool

// reachable returns the bytes to which v points. It stops at the types of other modules, which
// simulations share, and at those of the simulator. All goroutines of the node must be waiting.
func (s sizer) reachable(v reflect.Value) (bytes int) {
	switch v.Kind() {
	case reflect.String:
		return v.Len()
	case reflect.Interface:
		return s.reachable(v.Elem())
	case reflect.Pointer:
		if s.isNew(v) {
			return int(v.Type().Elem().Size()) + s.reachable(v.Elem())
		}
	case reflect.Slice:
		if s.isNew(v) {
			return v.Cap()*int(v.Type().Elem().Size()) + s.elements(v)
		}
	case reflect.Array:
		return s.elements(v)
	case reflect.Map:
		for entry := v.MapRange(); entry.Next(); {
			bytes += int(v.Type().Key().Size()+v.Type().Elem().Size()) + s.reachable(entry.Key()) + s.reachable(entry.Value())
		}
	case reflect.Struct:
		return s.fields(v)
	}
	return bytes
}

func (s sizer) isNew(v reflect.Value) bool {
	if v.IsNil() || s[v.Pointer()] {
		return false
	}
	s[v.Pointer()] = true
	return true
}

func (s sizer) elements(v reflect.Value) (bytes int) {
	if v.Type().Elem().Kind() <= reflect.Complex128 { // numbers
		return 0
	}
	for i := range v.Len() {
		bytes += s.reachable(v.Index(i))
	}
	return bytes
}

func (s sizer) fields(v reflect.Value) (bytes int) {
	t := v.Type()
	if t.String() == "store.receiptTable" { // its size is fixed, and would hide the growth of the rest
		return 0
	}
	if t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer[") {
		// Its first field is an empty array that names the type, and its last one an
		// unsafe.Pointer.
		return s.reachable(reflect.NewAt(t.Field(0).Type.Elem().Elem(), v.Field(t.NumField()-1).UnsafePointer()))
	}
	path, isOurs := strings.CutPrefix(t.PkgPath(), "github.com/shoal-dev/shoal/")
	if t.PkgPath() != "" && (!isOurs || strings.HasPrefix(path, "test/")) {
		return 0
	}
	for _, field := range v.Fields() {
		bytes += s.reachable(field)
	}
	return bytes
}

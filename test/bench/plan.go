package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// plan has the settings of the command line.
type plan struct {
	systems    []entry
	replicas   []int // of each service; a single 0 without services
	rates      []int // requests per second to each replica
	together   int   // see Load
	callers    []int // in place of rates
	handler    int   // see Load
	millicores int   // the CPU limit of each replica, or 0
	rounds     int
	time       time.Duration // length of a measurement
	warmup     time.Duration // before each measurement
	shape      Shape
	pin        bool
	json       string // file, or ""
	profile    string // directory, or ""
}

// loads returns the loads for a number of replicas.
func (p plan) loads(replicas int) []Load {
	var loads []Load
	for _, n := range p.callers {
		loads = append(loads, Load{Replicas: replicas, Callers: n})
	}
	for _, rate := range p.rates {
		loads = append(loads, Load{Replicas: replicas, Rate: rate, Together: p.together, Handler: p.handler})
	}
	return loads
}

// flagError is a fault in the command line.
type flagError struct{ error }

// helpError is flag.ErrHelp with the text to print.
type helpError struct{ text string }

func (e helpError) Error() string        { return e.text }
func (e helpError) Is(target error) bool { return target == flag.ErrHelp }

const (
	maxCallers  = 100_000
	maxKeys     = 10_000_000
	maxRules    = 16
	maxRate     = 1_000_000
	maxReplicas = 100
	minDuration = 10 * time.Millisecond

	// overhead is about the time that a system takes to start and to stop.
	overhead = time.Second
)

func parsePlan(args []string) (plan, error) {
	var p plan
	var replicas, rates, callers, names string
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	f.StringVar(&names, "systems", serviceSystems, "`names` of the systems; the first is compared with the others")
	f.StringVar(&replicas, "replicas", "", "`numbers` of replicas, one service each (default 3,10; with -callers one asker and one owner)")
	f.StringVar(&rates, "rates", "100,1000", "requests per `second` to each replica, one measurement each")
	f.IntVar(&p.together, "together", 1, "with rates: `number` of requests that arrive at the same moment")
	f.StringVar(&callers, "callers", "", "in place of rates: `numbers` of callers that ask without pause, in all replicas together")
	f.IntVar(&p.handler, "handler", 0, "with rates: mean `number` of JSON documents that a request encodes and decodes after its decision")
	f.IntVar(&p.millicores, "millicores", 0, "CPU limit of each replica, in `thousandths` of a core; needs root")
	f.IntVar(&p.rounds, "rounds", 5, "number of rounds; each round measures every system")
	f.DurationVar(&p.time, "time", time.Second, "length of a measurement")
	f.DurationVar(&p.warmup, "warmup", 200*time.Millisecond, "time for which the callers run before each measurement")
	f.IntVar(&p.shape.Keys, "keys", 10_000, "number of different keys of a rule, chosen at random")
	f.IntVar(&p.shape.Rules, "rules", 1, "`number` of rules of each request, each with its own key")
	f.StringVar(&p.shape.Limits, "limits", benchLimits(), "`text` of each of Shoal's rules; it must allow every request")
	f.BoolVar(&p.pin, "pin", false, "keep all processes on one CPU")
	f.StringVar(&p.json, "json", "", "write all measurements to this `file`")
	f.StringVar(&p.profile, "profile", "", "write CPU profiles of all processes into this `directory`; profiles slow the run down")
	if err := f.Parse(args); err == flag.ErrHelp {
		return p, helpError{help(f)}
	} else if err != nil {
		return p, &flagError{err}
	}
	if f.NArg() > 0 {
		return p, &flagError{fmt.Errorf("unexpected argument %q; there are only flags", f.Arg(0))}
	}
	var errs [4]error
	p.replicas = []int{0}
	if callers == "" || replicas != "" {
		p.replicas, errs[0] = parseNumbers("-replicas", cmp.Or(replicas, "3,10"), maxReplicas)
	}
	if callers != "" {
		p.callers, errs[1] = parseNumbers("-callers", callers, maxCallers)
	} else {
		p.rates, errs[1] = parseNumbers("-rates", rates, maxRate)
	}
	p.systems, errs[2] = parseSystems(names)
	errs[3] = p.validate()
	if err := errors.Join(errs[:]...); err != nil {
		return p, &flagError{err}
	}
	return p, nil
}

func (p plan) validate() error {
	switch {
	case p.rounds < 1:
		return fmt.Errorf("-rounds: %d is below 1", p.rounds)
	case p.time < minDuration:
		return fmt.Errorf("-time: %v is below %v, the unit in which the system counts CPU time", p.time, minDuration)
	case p.handler < 0 || p.handler > 0 && len(p.rates) == 0:
		return fmt.Errorf("-handler: %d must be at least 0, and needs -rates", p.handler)
	case p.millicores != 0 && p.millicores < 10:
		return fmt.Errorf("-millicores: %d is below 10", p.millicores)
	case p.together < 1 || p.together > maxWaiting:
		return fmt.Errorf("-together: %d is not between 1 and %d", p.together, maxWaiting)
	case p.warmup < 0:
		return fmt.Errorf("-warmup: %v is negative", p.warmup)
	case p.shape.Keys < 1 || p.shape.Keys > maxKeys:
		return fmt.Errorf("-keys: %d is not between 1 and %d", p.shape.Keys, maxKeys)
	case p.shape.Rules < 1 || p.shape.Rules > maxRules:
		return fmt.Errorf("-rules: %d is not between 1 and %d", p.shape.Rules, maxRules)
	}
	if _, err := bucket.ParseRule("bench", p.shape.Limits, bucket.WithSlack(benchSlack)); err != nil {
		return fmt.Errorf("-limits: with a slack of %d: %w", benchSlack, err)
	}
	for _, e := range p.systems {
		if _, ok := e.system.(connector); !ok && slices.Contains(p.replicas, 0) {
			return fmt.Errorf("-systems: %s needs -replicas", e.name)
		}
	}
	if p.profile != "" {
		if info, err := os.Stat(p.profile); err != nil || !info.IsDir() {
			return fmt.Errorf("-profile: %s is not a directory", p.profile)
		}
	}
	return nil
}

// figures describes the figures in the tables.
func (p plan) figures() string {
	if p.rounds == 1 {
		return fmt.Sprintf("one round of %v", p.time)
	}
	return fmt.Sprintf("medians of %d rounds of %v", p.rounds, p.time)
}

// length returns the approximate time that the plan takes.
func (p plan) length() time.Duration {
	var round time.Duration
	for _, replicas := range p.replicas {
		systems := len(p.systems)
		if replicas > 0 {
			systems++ // the callers alone
		}
		round += time.Duration(systems) * (overhead + time.Duration(len(p.loads(replicas)))*(p.warmup+p.time))
	}
	return (time.Duration(p.rounds) * round).Round(time.Second)
}

// parseNumbers reads different numbers from 1 to most, separated by commas.
func parseNumbers(name, list string, most int) (numbers []int, err error) {
	for field := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(field))
		if err != nil || n < 1 || n > most {
			return nil, fmt.Errorf("%s: %q is not a number from 1 to %d; for example 3,10", name, field, most)
		}
		if slices.Contains(numbers, n) {
			return nil, fmt.Errorf("%s: %d is listed twice", name, n)
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

func parseSystems(s string) (chosen []entry, err error) {
	for field := range strings.SplitSeq(s, ",") {
		e, err := findSystem(strings.TrimSpace(field))
		if err != nil {
			return nil, fmt.Errorf("-systems: %w", err)
		}
		if why := e.missing(); why != "" {
			return nil, fmt.Errorf("-systems: %s: %s; install it from your system's packages", e.name, why)
		}
		if slices.ContainsFunc(chosen, func(c entry) bool { return c.name == e.name }) {
			return nil, fmt.Errorf("-systems: %s is listed twice", e.name)
		}
		chosen = append(chosen, e)
	}
	return chosen, nil
}

func help(f *flag.FlagSet) string {
	var b strings.Builder
	b.WriteString("bench measures what a decision costs a service with several replicas.\n\nSystems:\n")
	for _, e := range systems() {
		fmt.Fprintf(&b, "  %-22s %s\n", e.name, e.about)
		if why := e.missing(); why != "" {
			fmt.Fprintf(&b, "  %-22s (%s)\n", "", why)
		}
	}
	b.WriteString("\nFlags:\n")
	f.SetOutput(&b)
	f.PrintDefaults()
	b.WriteString("\nThe package comment (go doc) explains the tables.\n")
	return b.String()
}

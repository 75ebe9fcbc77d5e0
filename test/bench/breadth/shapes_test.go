package breadth

import (
	"fmt"
	"net/netip"
	"strings"
	"sync"

	"golang.org/x/time/rate"

	"github.com/shoal-dev/shoal/bucket"
)

const (
	clientCount = 1000
	// plenty is the count of a limit that no client reaches.
	plenty = 1_000_000
)

// keyKind says by what a rule counts. It is an index of clientKeys.
type keyKind int

const (
	byAddress keyKind = iota
	byUser
	byTeam
)

// header returns the request header that holds the key. The address has none.
func (k keyKind) header() string { return [...]string{byUser: "X-User", byTeam: "X-Team"}[k] }

// clientKeys are the keys of one client.
type clientKeys [3]string

func (c clientKeys) address() netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr(c[byAddress]), 4711)
}

// forEachClient returns a value for each client, such as its request.
func forEachClient[T any](f func(clientKeys) T) []T {
	values := make([]T, clientCount)
	for i := range values {
		values[i] = f(clientKeys{fmt.Sprintf("198.18.%d.%d", i/256, i%256), fmt.Sprint("user-", i), fmt.Sprint("team-", i)})
	}
	return values
}

// limit is the text of a rule, and its key.
type limit struct {
	text string
	key  keyKind
}

// shape is the set of rules that apply to one request.
type shape struct {
	name   string
	limits []limit
}

// hourly returns a limit that denies nobody. Each n gives another one, as a service would have.
func hourly(n int, key keyKind) limit { return limit{fmt.Sprint(plenty+n, "/hour"), key} }

func (l limit) withSlack() limit { return limit{l.text + "; slack 1000", l.key} }

func oneRule() shape { return shape{"one rule", []limit{hourly(0, byAddress)}} }

// singleShapes returns each algorithm and each option of a rule.
func singleShapes() []shape {
	with := func(name, suffix string) shape {
		return shape{name, []limit{{hourly(0, byAddress).text + suffix, byAddress}}}
	}
	return []shape{
		oneRule(),
		{"leaky", []limit{{"1000000000/second leaky", byAddress}}}, // so fast that nobody sleeps
		with("fixed", " fixed"),
		with("sliding", " sliding"),
		{"log", []limit{{"1000 per 20ms log", byAddress}}},
		with("a rate and a quota", "; quota = 1000000/month calendar"),
		with("slack", "; slack 1000"),
		with("penalty", "; penalty 10/hour"),
		with("shadow", "; mode shadow"),
		with("low priority", "; low priority 20%"),
	}
}

func concurrent() shape { return shape{"concurrent", []limit{{"1000 concurrent", byAddress}}} }

// rulesForOneKey returns n rules that count by address.
func rulesForOneKey(n int) shape {
	s := shape{name: fmt.Sprint(n, " rules")}
	for i := range n {
		s.limits = append(s.limits, hourly(i, byAddress))
	}
	return s
}

// rateShapes returns all shapes but concurrency limits, which some interfaces lack.
func rateShapes() []shape {
	return append(singleShapes(), rulesForOneKey(3), rulesForOneKey(10),
		shape{"3 keys", []limit{hourly(0, byAddress), hourly(1, byUser), hourly(2, byTeam)}},
		shape{"3 keys, two with slack", []limit{hourly(0, byAddress).withSlack(), hourly(1, byUser), hourly(2, byTeam).withSlack()}},
	)
}

// ruleName returns the name of the shape's i-th rule. Shapes share no buckets.
func (s shape) ruleName(i int) string {
	return fmt.Sprint(strings.NewReplacer(" ", "-", ",", "").Replace(s.name), "-", i)
}

func (s shape) rules() (rules []*bucket.Rule) {
	for i, l := range s.limits {
		rules = append(rules, bucket.MustRule(s.ruleName(i), l.text))
	}
	return rules
}

// rowsOf returns a row for each shape.
func rowsOf(frontend, rivalName string, shapes []shape, shoal, rival func(shape) opener) (rows []row) {
	for _, s := range shapes {
		rows = append(rows, row{frontend + ": " + s.name, shoal(s), rival(s), rivalName})
	}
	return rows
}

// keyedLimiters is the map of x/time/rate limiters that tutorials show.
type keyedLimiters struct {
	mu    sync.RWMutex
	byKey map[string]*rate.Limiter
}

func (k *keyedLimiters) of(key string) *rate.Limiter {
	k.mu.RLock()
	l := k.byKey[key]
	k.mu.RUnlock()
	if l != nil {
		return l
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.byKey[key] == nil {
		k.byKey[key] = rate.NewLimiter(plenty/3600, plenty)
	}
	return k.byKey[key]
}

// timeRate returns the rival's limiters for each rule, by the rule's name.
func (s shape) timeRate() map[string]*keyedLimiters {
	byRule := map[string]*keyedLimiters{}
	for i := range s.limits {
		byRule[s.ruleName(i)] = newKeyedLimiters()
	}
	return byRule
}

func newKeyedLimiters() *keyedLimiters { return &keyedLimiters{byKey: map[string]*rate.Limiter{}} }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

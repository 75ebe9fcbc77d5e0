package conformance

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/bucket/buckettest"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/test/sim"
)

func TestWays(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	for _, name := range slices.Sorted(maps.Keys(frontends)) {
		t.Run(name, func(t *testing.T) {
			for _, s := range scenarios {
				if s.needsBody && name == "auth" {
					continue
				}
				if s.hasZeroByte && name == "Fiber" {
					continue
				}
				t.Run(s.name, func(t *testing.T) { s.runAgainst(t, name) })
			}
		})
	}
}

type scenario struct {
	name, rules string
	run         func(w *world)
	needsBody   bool              // it has costs or several keys, which the path of /auth can't name
	hasZeroByte bool              // in a header, which Fiber's server refuses before any limit
	refusals    map[string]string // by frontend: the remedy in the error for the rule of user
}

func (s scenario) runAgainst(t *testing.T, frontend string) {
	sim.Run(t, func(c *sim.Cluster) {
		w := &world{T: c.T, cluster: c, node: c.StartAlone().Node, frontend: frontends[frontend]}
		w.envoy = sync.OnceValues(w.newEnvoy)
		w.load(s.rules)
		remedy, isRefused := s.refusals[frontend]
		if !isRefused {
			s.run(w)
			return
		}
		r := ann
		if s.needsBody {
			r = r.costingAfterwards(1)
		}
		if refusal := w.refusal(r); !strings.Contains(refusal, remedy) {
			w.Errorf("got %s, want a refusal with %q", refusal, remedy)
		}
	})
}

// refusal returns the error for a request, or the panic of a Go middleware that is being set up.
func (w *world) refusal(r request) (text string) {
	defer func() {
		if p := recover(); p != nil {
			text = fmt.Sprint(p)
		}
	}()
	_, err := w.frontend(w, r, func() { w.Error("the request is served") })
	return fmt.Sprint(err)
}

// domain begins the name of each rule, so that Envoy finds it.
const domain = "site"

// What a limit counts by. Each is the end of a rule's name, and the key of a descriptor.
const (
	user          = "user"
	team          = "team"
	address       = "remote_address"
	authorization = "authorization"
)

var headers = map[string]string{user: "X-User", team: "X-Team", address: "X-Forwarded-For", authorization: "Authorization"}

// charge is a limit of a request.
type charge struct {
	by, value, plan string
	isFree          bool // it costs 0 tokens
}

func (c charge) name() string { return domain + "/" + c.by }

func (c charge) fullName() string { return strings.TrimSuffix(c.name()+"@"+c.plan, "@") }

type request struct {
	charges        []charge
	cost           int64 // 0 for the default
	costAfterwards int64 // or 0
	takes          time.Duration
}

func by(what, value string) request { return request{}.and(what, value) }

func (r request) and(what, value string) request {
	r.charges = append(slices.Clip(r.charges), charge{by: what, value: value})
	return r
}

func (r request) andFree(what, value string) request {
	r = r.and(what, value)
	r.charges[len(r.charges)-1].isFree = true
	return r
}

func (r request) under(plan string) request {
	r.charges = slices.Clone(r.charges)
	r.charges[0].plan = plan
	return r
}

func (r request) freeIf(isFree bool) request {
	r.charges = slices.Clone(r.charges)
	r.charges[0].isFree = isFree
	return r
}

func (r request) costing(tokens int64) request           { r.cost = tokens; return r }
func (r request) costingAfterwards(tokens int64) request { r.costAfterwards = tokens; return r }
func (r request) taking(d time.Duration) request         { r.takes = d; return r }

// world is one frontend, on a standalone replica. It begins at midnight.
type world struct {
	*testing.T
	cluster  *sim.Cluster
	node     *cluster.Node
	fake     *buckettest.Limiter // if not nil, the frontend uses it instead of node
	wrapper  bucket.Limiter      // if not nil, the frontend uses it instead of node
	rules    *rules.Set
	frontend frontend
	envoy    func() (*envoyrls.Service, error) // the same for all requests
}

func (w *world) limiter() bucket.Limiter {
	if w.wrapper != nil {
		return w.wrapper
	}
	if w.fake != nil {
		return w.fake
	}
	return w.node
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) load(text string) {
	w.Helper()
	var err error
	w.rules, err = rules.Parse("rules.yaml", []byte(text))
	w.must(err)
}

// override puts an override in force for a minute.
func (w *world) override(o cluster.Override) {
	w.Helper()
	o.By, o.Until = "operator", time.Now().Add(time.Minute)
	_, err := w.node.Override(w.Context(), o)
	w.must(err)
}

func (w *world) rule(c charge) *bucket.Rule {
	rule, ok := w.rules.Rule(c.fullName())
	if !ok {
		w.Fatalf("no rule %s", c.fullName())
	}
	return rule
}

// send returns "ok", "ok+2s" after a wait, or the seconds in Retry-After of a denial, such as
// "no:60".
func (w *world) send(r request) (result string, showsLimit bool) {
	w.Helper()
	began := time.Now()
	a, err := w.frontend(w, r, func() {
		result = strings.TrimSuffix(fmt.Sprint("ok+", time.Since(began).Round(time.Second)), "+0s")
		time.Sleep(r.takes)
	})
	if err != nil {
		w.Error(err)
	}
	if a.isDenied {
		result += strings.TrimSuffix("no:"+a.retryAfter, ":")
	}
	return result, a.showsLimit
}

// expect sends a request for each word of want, one after the other. "no:*" stands for any wait.
func (w *world) expect(r request, want string) {
	w.Helper()
	var got []string
	for word := range strings.FieldsSeq(want) {
		result, _ := w.send(r)
		if word == "no:*" && strings.HasPrefix(result, "no:") {
			result = word
		}
		got = append(got, result)
	}
	if strings.Join(got, " ") != want {
		w.Errorf("%+v:\n got %s\nwant %s", r, strings.Join(got, " "), want)
	}
}

// expectAtOnce is expect for parallel requests. The results are sorted.
func (w *world) expectAtOnce(r request, want string) {
	w.Helper()
	got := strings.Fields(want)
	var wg sync.WaitGroup
	for i := range got {
		wg.Go(func() { got[i], _ = w.send(r) })
	}
	wg.Wait()
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		w.Errorf("%+v:\n got %s\nwant %s", r, strings.Join(got, " "), want)
	}
}

// expectNoSign sends n requests, which must pass at once and without a word about a limit.
func (w *world) expectNoSign(r request, n int) {
	w.Helper()
	for i := range n {
		if result, showsLimit := w.send(r); result != "ok" || showsLimit {
			w.Errorf("request %d: %s, shows the limit: %t", i, result, showsLimit)
		}
	}
}

// expectUsed compares the usage of a key under the first limit of its rule.
func (w *world) expectUsed(what, key string, want int64) {
	w.Helper()
	usage, err := w.node.Usage(w.Context(), w.rule(charge{by: what}), key)
	w.must(err)
	if got := usage.Limits[0].Used; got != want {
		w.Errorf("%s %q has used %d, want %d", what, key, got, want)
	}
}

package httpmw_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// A limit on failed logins keeps the charge unless it has seen a good end.
func TestUnseenOutcomesStayCharged(t *testing.T) {
	answer := func(status int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
	}
	for name, x := range map[string]struct {
		handler http.Handler
		charged bool
		warns   bool
	}{
		"a success":                     {handler: answer(204)},
		"another error":                 {handler: answer(500)},
		"an outer layer writes 401":     {http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), true, true},
		"a panic":                       {handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("unauthorized") }), charged: true},
		"a timeout from a header":       {handler: answer(504), charged: true},
		"a canceled call":               {handler: answer(499), charged: true},
		"TimeoutHandler gives up":       {handler: http.TimeoutHandler(afterContext(answer(401)), time.Millisecond, ""), charged: true},
		"an error after a hang-up":      {handler: afterContext(answer(500)), charged: true},
		"a success after a hang-up":     {handler: afterContext(answer(200))},
		"gRPC without a status":         {rpc("application/grpc", "a message"), true, true},
		"gRPC-Web":                      {rpc("application/grpc-web", "grpc-status: 0\r\n"), true, true},
		"gRPC-Web in base64":            {rpc("application/grpc-web-text", "AAAA"), true, true},
		"a stream of Connect":           {rpc("application/connect+json", "{}"), true, true},
		"a media type in upper case":    {rpc("Application/GRPC-Web ; charset=utf-8", "grpc-status: 16\r\n"), true, true},
		"a success of gRPC in a header": {handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Grpc-Status", "0") })},
	} {
		for _, way := range [][]httpmw.Option{
			{httpmw.OnlyStatus(401)},
			{httpmw.OnlyStatus(401), httpmw.LookFirst()},
		} {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				node, rule := newNode(t), bucket.MustRule("login", "5/hour fixed")
				h := httpmw.New(node, everybody, logTo(&log)).Rule(rule, way...).Wrap(x.handler)
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				func() {
					defer func() { _ = recover() }()
					h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", "/", nil))
				}()
				charged, warns := remaining(t, node, rule, "everybody") == 4, strings.Contains(log.String(), "stays charged")
				if charged != x.charged || warns != x.warns {
					t.Errorf("%s, %d options: charged %t, log %q", name, len(way), charged, log.String())
				}
			})
		}
	}
}

// afterContext calls next when the context has ended.
func afterContext(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		<-r.Context().Done()
		synctest.Wait()
		next.ServeHTTP(w, r)
	})
}

// rpc returns a handler that answers 200 with a body.
func rpc(contentType, body string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		fmt.Fprint(w, body)
	})
}

// A proxy that asks for permission passes on the client's headers, and takes 200 for a yes.
func TestOnlyCallsAreRefusedWith200(t *testing.T) {
	h := httpmw.New(newNode(t), everybody).Limit("none", "0/second").Wrap(unserved(t))
	if w := send(h, "GET", "/", "Content-Type", "application/grpc"); w.Code != 429 {
		t.Errorf("GET: got %d", w.Code)
	}
	if w := send(h, "POST", "/", "Content-Type", "application/grpc"); w.Code != 200 || w.Header().Get("Grpc-Status") != "8" {
		t.Errorf("POST: got %d %v", w.Code, w.Header())
	}
}

// A client can't become exempt by a deadline that makes the look-up of its user or plan fail.
func TestDeadlineExemptsNobody(t *testing.T) {
	lookUp := httpmw.KeyFunc(func(r *http.Request) (string, error) {
		<-r.Context().Done()
		return "", r.Context().Err()
	})
	noPlan := func(r *http.Request) *bucket.Rule {
		<-r.Context().Done()
		return nil
	}
	synctest.Test(t, func(t *testing.T) {
		limits := httpmw.New(newNode(t), everybody, logTo(io.Discard))
		for _, l := range []*httpmw.Limits{limits.RuleBy(noPlan), limits.Limit("api", "1/hour", httpmw.FirstOf(lookUp, httpmw.Exempt()))} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			w := httptest.NewRecorder()
			l.Wrap(unserved(t)).ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
			cancel()
			if w.Code != http.StatusServiceUnavailable {
				t.Errorf("got %d", w.Code)
			}
		}
	})
}

// If other routes have spent the tokens, one request waits in vain, and later ones don't.
func TestQueueLearnsOfSpentTokens(t *testing.T) {
	for _, text := range []string{"2/hour", "2/hour log"} {
		synctest.Test(t, func(t *testing.T) {
			limits := httpmw.New(newNode(t), everybody)
			wantStatuses(t, limits.Limit("login", text).Wrap(silent()), []string{"/"}, 200, 200)
			start := time.Now()
			wantStatuses(t, limits.Limit("login", text, httpmw.OnlyStatus(401)).Wrap(login), []string{"/"}, 429, 429, 429)
			if waited := time.Since(start); waited != 5*time.Second {
				t.Errorf("%s: three requests have waited %v", text, waited)
			}
		})
	}
}

// hangingUp is a node whose client hangs up as soon as it is denied.
type hangingUp struct {
	*cluster.Node
	hangUp func()
}

func (n hangingUp) Take(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (bucket.Decision, error) {
	defer n.hangUp()
	return n.Node.Take(ctx, rule, key, tokens)
}

func TestHangingUpAvoidsNoPenalty(t *testing.T) {
	ctx, hangUp := context.WithCancel(t.Context())
	h := httpmw.New(hangingUp{newNode(t), hangUp}, everybody).Limit("none", "0/hour").Penalty("ban", "1/day").Wrap(unserved(t))
	h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
	if w := send(h, "GET", "/"); !strings.Contains(w.Body.String(), "1 per 1 day") {
		t.Errorf("no penalty: %s", w.Body)
	}
}

// late is a context whose deadline has passed, but whose timer hasn't fired yet.
type late struct{ context.Context }

func (late) Deadline() (time.Time, bool) { return time.Now(), true }

func TestDeadlineBeforeItsTimerExemptsNobody(t *testing.T) {
	h := httpmw.New(newNode(t), everybody).RuleBy(func(*http.Request) *bucket.Rule { return nil }).Wrap(unserved(t))
	h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(late{t.Context()}, "GET", "/", nil))
}

//go:build programs

package sidecar

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"hash/crc32"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// wholeFloat is a float in Python, like 20000 / 4.
const wholeFloat = json.Number("5000.0")

// chargeBehaviors are about single charges at the real API, and the settings of a client.
var chargeBehaviors = []behavior{
	{"a denial says when to come back", func(r *trial) {
		c := r.real()
		allowed := c.take(r.of("api", "cost", 3)).want("ok")
		if allowed.header("RateLimit") == "" || allowed.header("RateLimit-Policy") == "" || allowed.Answer["remaining"] != 0.0 {
			r.Errorf("the decision is %+v, want both RateLimit headers, and 0 remaining", allowed)
		}
		denied := c.take(r.of("api")).want("Denied")
		if denied.RetryAfter == nil || *denied.RetryAfter < 3600 || denied.header("Retry-After") == "" || len(denied.Headers) != 6 {
			r.Errorf("the denial is %+v, want a retry after many hours, and only the six headers of a limit", denied)
		}
		for _, o := range []outcome{allowed, denied} {
			if o.header("X-RateLimit-Limit") != "3" || o.header("X-RateLimit-Remaining") != "0" || o.header("X-RateLimit-Reset") == "" {
				r.Errorf("the headers are %v, want X-RateLimit-* with 0 of 3", o.Headers)
			}
		}
		if never := c.take(r.of("api", "cost", 4)).want("Denied"); never.RetryAfter != nil || never.header("Retry-After") != "" {
			r.Errorf("the denial of a cost above the burst is %+v, want no time to retry", never)
		}
	}},
	{"calls go the trial's way, and reuse connections", func(r *trial) {
		f := r.newFront()
		f.start()
		c := r.clientAt(f.url())
		work := func() {
			c.take(r.of("rows")).ok().settle(0).ok()
			c.wait(r.of("rows", "cost", 0, "wait", 60)).ok()
			c.slot(r.of("one", "ttl", 3600)).holding().send("end").ok()
		}
		r.checkWay(work)
		for range 20 {
			work()
		}
		if got := f.connections.Load(); got > 20 {
			r.Errorf("over 100 calls have opened %d connections, want at most 20", got)
		}
	}},
	{"parallel callers get their own answers", func(r *trial) {
		c := r.real()
		var jobs []*job
		for i := range 40 {
			jobs = append(jobs, c.take(r.of("rows", "cost", i+1)))
		}
		for i, j := range jobs {
			if got := j.want("ok").Answer["charged"]; got != float64(i+1) {
				r.Errorf("a caller with the cost %d has the answer for %v", i+1, got)
			}
		}
		r.checkUsed("rows", 820)
	}},
	{"a list is all or nothing, and is settled twice", func(r *trial) {
		c := r.real()
		c.take([]fields{r.of("rows"), r.of("api", "cost", 4)}).want("Denied")
		r.checkUsed("rows", 0)
		list := c.take([]fields{r.of("api"), r.of("rows")}).ok()
		list.settle([]int{2, 40}).ok()
		r.checkUsed("api", 2)
		r.checkUsed("rows", 40)
		list.settle(0).ok()
		r.checkUsed("api", 0)
		r.checkUsed("rows", 0)
		c.take([]fields{r.of("rows", "cost", 0)}).ok().settle([]int{7}).ok()
		r.checkUsed("rows", 7)
	}},
	{"a limit in the call", func(r *trial) {
		r.real().take(r.of("rows", "limit", "50000/day fixed", "cost", 50000)).ok().settle(20).ok()
		r.checkUsed("rows", 20)
	}},
	{"a float is a cost", func(r *trial) {
		c := r.real()
		c.take(r.of("rows")).ok().settle(wholeFloat).ok()
		r.checkUsed("rows", 5000)
		c.take(r.of("rows", "cost", 0.2)).ok()
		c.take([]fields{r.of("rows", "cost", 1.5), r.of("api")}).ok().settle([]float64{9.1, 1}).ok()
		c.wait(r.of("rows", "cost", 99.5, "wait", 60)).ok()
		r.checkUsed("rows", 5111)
	}},
	{"a failed lookup gets no default", func(r *trial) {
		c := r.real()
		for _, value := range []any{missing, nil, notANumber, -1, -0.5, "many"} {
			c.take(r.of("rows", "cost", value)).refused("cost")
			c.wait(r.of("rows", "cost", value, "wait", 60)).refused("cost")
		}
		for _, field := range []string{"plan", "limit", "key", "rule"} {
			c.take(r.of("rows", field, nil)).refused(field)
		}
		for _, key := range []string{missing, notANumber} {
			c.take(r.of("rows", "key", key)).refused("key")
		}
		c.take(r.of("rows", "cots", 5)).refused("cots")
		r.checkUsed("rows", 0)
	}},
	{"a settlement without a cost keeps the estimate", func(r *trial) {
		decision := r.real().take(r.of("rows", "cost", 10)).ok()
		for _, cost := range []any{missing, notANumber, []int{}} {
			decision.settle(cost).want("ok", "TypeError", "ValueError", "RangeError")
			r.checkUsed("rows", 10)
		}
	}},
	{"a number or a UUID is a key", func(r *trial) {
		c, number := r.real(), crc32.ChecksumIEEE([]byte(r.key))
		uuid := fmt.Sprintf("%08x-0000-4000-8000-000000000000", number)
		for text, key := range map[string]any{fmt.Sprint(number): number, uuid: uuidPrefix + uuid} {
			r.key = text
			c.take(r.of("rows", "key", key)).ok().settle(5).ok()
			c.wait(r.of("rows", "key", key, "wait", 60)).ok()
			r.checkUsed("rows", 6)
			slot := c.slot(r.of("one", "key", key, "ttl", 3600, "wait", 60)).holding()
			r.checkUsed("one", 1)
			slot.send("end").ok()
			r.checkUsed("one", 0)
			c.block(r.of("rows", "key", key, "seconds", 3600)).ok()
			c.take(r.of("rows")).want("Denied")
		}
	}},
	{"any text is a key", func(r *trial) {
		r.key += " \"ü🐟\"\r\n\u2028/take {}\n"
		c := r.real()
		c.take(r.of("rows")).ok().settle(5).ok()
		r.checkUsed("rows", 5)
		c.take(r.of("ü🐟")).refused("🐟")
	}},
	{"a mistake fails only its own call", func(r *trial) {
		c := r.real()
		if o := c.take(r.of("apu")).want("ShoalError"); o.Status != 404 || !strings.Contains(o.Message, "apu") {
			r.Errorf("the error for an unknown rule is %+v, want 404 and its name", o)
		}
		c.take(r.of("rows", "key", strings.Repeat("k", 100_000))).want("ShoalError")
		c.call("/tkae", r.of("rows")).want("ShoalError")
		c.call("/usage {}\n/take", r.of("rows")).want("ShoalError", "TypeError", "ValueError")
		if o := c.take(r.of("rows", "cost", 7)).want("ok"); o.Answer["charged"] != 7.0 {
			r.Errorf("the answer after the mistakes is %v, want that for a cost of 7", o.Answer)
		}
		r.checkUsed("rows", 7)
	}},
	{"call reaches the rest of the API", func(r *trial) {
		c := r.real()
		c.call("/adjust", r.of("api", "cost", 3)).ok()
		c.call("/peek", r.of("api")).want("Denied")
		c.call("/reset", r.of("api")).ok()
		if o := c.call("/usage", r.of("api")).want("ok"); !strings.Contains(fmt.Sprint(o.Answer), "remaining:3") {
			r.Errorf("the usage after a reset is %v, want 3 remaining", o.Answer)
		}
	}},
	{"a quota is imported and read", func(r *trial) {
		c, now := r.real(), time.Now().In(time.FixedZone("", -5*3600))
		importAt := func(asOf time.Time) *job {
			return c.start(order{Op: "importQuota", Args: r.of("plan", "used", 700, "asOf", asOf)})
		}
		importAt(now).ok()
		importAt(now).ok()
		if o := importAt(now.AddDate(-1, 0, -1)).want("ShoalError"); o.Status != http.StatusConflict {
			r.Errorf("the error for another period is %+v, want 409", o)
		}
		c.take(r.of("plan")).ok()
		quota := c.start(order{Op: "quota", Args: r.of("plan")}).want("ok").Answer
		end, _ := time.Parse(time.RFC3339, fmt.Sprint(quota["end"]))
		newYear := time.Date(now.UTC().Year()+1, 1, 1, 0, 0, 0, 0, time.UTC)
		if quota["limit"] != "quota" || quota["capacity"] != 1000.0 || quota["used"] != 701.0 || !end.Equal(newYear) {
			r.Errorf("the quota is %v, want 701 of 1000 until %v", quota, newYear)
		}
		if o := c.start(order{Op: "quota", Args: r.of("queue")}).want("ShoalError"); o.Status != http.StatusUnprocessableEntity {
			r.Errorf("the error for a rule without a quota is %+v, want 422", o)
		}
	}},
	{"take waits in a leaky queue", func(r *trial) {
		c := r.real()
		first := c.take(r.of("queue")).ok()
		for range 4 {
			c.take(r.of("queue")).ok()
		}
		first.tookAtLeast(800 * time.Millisecond)
	}},
	{"a URL and a token as typed", func(r *trial) {
		f := newFront(r.table, http.StripPrefix("/shoal", r.handler()))
		f.start()
		r.driver.newClient(r.T, fields{"url": " " + f.url() + "/shoal/\n", "token": token + "\n"}).take(r.of("api")).ok()
		r.clientAt("localhost:7480").take(r.of("api")).refused("http://")
		wrong := r.driver.newClient(r.T, fields{"url": f.url() + "/shoal", "token": "wrong"})
		if o := wrong.wait(r.of("api", "wait", 3600)).want("ShoalError"); !strings.Contains(o.Message, "Shoal-Token") {
			r.Errorf("the error for a wrong token is %q, want the name of the header", o.Message)
		}
		r.checkUsed("api", 1)
	}},
	{"TLS, with settings from the environment", func(r *trial) {
		server := httptest.NewUnstartedServer(r.handler())
		server.Config.ErrorLog = log.New(r.Output(), "", 0)
		server.StartTLS()
		r.Cleanup(server.Close)
		r.clientAt(server.URL).take(r.of("api")).want("Unreachable", "ShoalError") // nobody has signed the certificate
		certificate := write(r.T, r.TempDir(), "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
		r.ownDriver("SSL_CERT_FILE="+certificate, "NODE_EXTRA_CA_CERTS="+certificate, "SHOAL_URL="+server.URL, "SHOAL_API_TOKEN="+token)
		c := r.driver.newClient(r.T, fields{})
		c.take(r.of("api")).ok().settle(2).ok()
		r.checkUsed("api", 2)
		r.checkWay(func() { c.call("/usage", r.of("api")).ok() })
	}},
	{"an idle client keeps no process alive", func(r *trial) {
		r.ownDriver()
		c := r.real()
		c.take(r.of("api")).ok()
		c.slot(r.of("one", "ttl", 3600)).holding().send("end").ok()
		began := time.Now()
		setup.Must(r.T, r.driver.orders.Close())
		setup.Must(r.T, r.driver.Wait())
		if took := time.Since(began); took > 45*time.Second { // the sidecar ends a stream after a minute
			r.Errorf("the process has ended after %v, want no wait for the end of its stream", took)
		}
		if output := r.driver.Stderr.String(); output != "" {
			r.Errorf("the process has printed %q, want nothing", output)
		}
	}},
	{"a connection that was closed during a stall fails no call", func(r *trial) {
		r.ownDriver()
		c, m := r.mocked()
		decision := c.take(r.of("api"))
		m.next("/take").reply(allowedReply("r"))
		decision.ok()
		end := r.TempDir() + "/end"
		settlement := c.start(order{Op: "settle", Of: decision.order.Job, Args: fields{"cost": 2}, StallUntil: end})
		settlement.want("stalled")
		m.quiet(pause)
		m.closeConnections()
		setup.Must(r.T, os.WriteFile(end, nil, 0o644))
		m.next("/settle").has(fields{"receipt": "r", "cost": 2}).reply(allowedReply("r2"))
		settlement.ok()
	}},
	{"a provider's Retry-After", func(r *trial) {
		c := r.real()
		future, past := time.Now().UTC().Add(24*time.Hour).Format(http.TimeFormat), time.Unix(0, 0).UTC().Format(http.TimeFormat)
		for header, want := range map[any]float64{
			"3": 3, " 2.5 ": 2.5, "86400": 60, future: 60,
			nil: 1, missing: 1, "": 1, "0": 1, "-5": 1, "soon": 1, "NaN": 1, "3 s": 1, past: 1,
		} {
			if got := c.start(order{Op: "retryAfter", Args: fields{"header": header}}).want("ok").Answer["seconds"]; got != want {
				r.Errorf("retryAfter(%q) = %v, want %v", header, got, want)
			}
		}
	}},
}

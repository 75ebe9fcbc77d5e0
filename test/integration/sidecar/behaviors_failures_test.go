//go:build programs

package sidecar

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// pause is long enough for a client to repeat a call that it shouldn't.
const pause = time.Second

// foreignAnswers come from other servers, or from a broken one.
var foreignAnswers = []string{
	`{"status":"ok"}`, `{}`, `[]`, `null`, `true`, `"allowed"`, `<html>`, ``, `{"allowed":true`,
	`{"allowed":false,"delay":0,"receipt":"r","slot":"s"}`,
	`{"allowed":"true","delay":0,"receipt":"r","slot":"s"}`,
	`{"allowed":1,"delay":0,"receipt":"r","slot":"s"}`,
}

// failureBehaviors are about sidecars that are away, frozen, or no sidecars at all.
var failureBehaviors = []behavior{
	{"only an answer of Shoal admits", func(r *trial) {
		for _, answer := range foreignAnswers {
			for path, op := range map[string]string{"/take": "take", "/wait": "wait", "/acquire": "slot"} {
				c, m := r.mocked()
				args := r.of("api")
				if op != "take" {
					args["wait"] = 0
				}
				j := c.start(order{Op: op, Args: args})
				m.next(path).reply(mockReply{200, map[string]string{}, answer})
				if o := j.next(); o.Kind != "ShoalError" {
					r.Fatalf("%s with the answer %s = %s %q, want ShoalError", op, answer, o.Kind, o.Message)
				}
			}
		}
	}},
	{"only the status 200 admits", func(r *trial) {
		c, m := r.mocked()
		for _, status := range []int{201, 202, 302, 400, 500, 503} {
			j, reply := c.take(r.of("api")), allowedReply("r")
			reply.status, reply.headers["location"] = status, mockPath+"/elsewhere"
			m.next("/take").reply(reply)
			if o := j.want("ShoalError"); o.Status != status {
				r.Errorf("the error has the status %d, want %d", o.Status, status)
			}
		}
		m.quiet(pause)
	}},
	{"a foreign refusal is an error of the client's own", func(r *trial) {
		for _, answer := range append(foreignAnswers, `{"allowed":false,"retry_after":"soon"}`) {
			c, m := r.mocked()
			for _, status := range []int{429, 503} {
				j := c.take(r.of("api"))
				m.next("/take").reply(mockReply{status, map[string]string{}, answer})
				if o := j.next(); o.Kind != "ShoalError" && (o.Kind != "Denied" || status != 429) {
					r.Fatalf("take with %d %s = %s %q, want ShoalError", status, answer, o.Kind, o.Message)
				}
			}
		}
	}},
	{"an answer may have new fields", func(r *trial) {
		c, m := r.mocked()
		j := c.take(r.of("api"))
		m.next("/take").reply(decisionReply(200, 0, `"delay":0,"receipt":"r","novelty":{"call":7,"accepted":0}`))
		j.ok()
	}},
	{"a charge whose fate is unknown isn't repeated", func(r *trial) {
		c, m := r.mocked()
		decision := c.take(r.of("api"))
		m.next("/take").reply(allowedReply("r"))
		settlement := decision.ok().settle(0)
		m.next("/settle").hangUp("")
		settlement.ok() // the work is done, so this failure is only logged
		j := c.take(r.of("api"))
		m.next("/take").hangUp("")
		j.want("ShoalError")
		m.quiet(pause)
	}},
	{"a sidecar that isn't there is Unreachable, until it is back", func(r *trial) {
		f := r.newFront()
		c := r.clientAt(f.url())
		if o := c.take(r.of("api")).want("Unreachable"); !strings.Contains(o.Message, f.address) {
			r.Errorf("the message is %q, want the address in it", o.Message)
		}
		c.slot(r.of("one")).want("Unreachable")
		c.wait(r.of("api", "wait", 0.5)).want("Unreachable")
		f.start()
		c.take(r.of("api")).ok()
		r.checkUsed("api", 1)
	}},
	{"a frozen sidecar gets the chosen timeout, and isn't Unreachable", func(r *trial) {
		c, m := r.mocked()
		c.options["timeout"] = 5
		j := c.wait(r.of("api", "wait", 600)) // has time to connect
		m.next("/wait").reply(allowedReply("r"))
		j.ok()
		j = c.take(r.of("api"))
		late := m.next("/take")
		j.want("ShoalError")
		j.tookAtLeast(5 * time.Second)
		if took := time.Since(late.arrived); took >= 14*time.Second {
			r.Errorf("the call has failed after %v, want the timeout of 5 s, not the default", took)
		}
		// The late answer must not become that of the next call.
		j = c.wait(r.of("api", "wait", 600))
		next := m.next("/wait")
		late.reply(allowedReply("late"))
		next.reply(deniedReply("null"))
		j.want("Denied")
	}},
	{"a sidecar that is frozen from the start gets 15 s, and isn't Unreachable", func(r *trial) {
		c, m := r.mocked()
		if r.way == overStream {
			m.setUpgrade(func(http.ResponseWriter, *http.Request) { <-r.Context().Done() })
		}
		j := c.take(r.of("api"))
		j.want("ShoalError")
		j.tookAtLeast(15 * time.Second)
	}},
	{"a graceful restart charges only what it has allowed", func(r *trial) {
		f := r.newFront()
		c, allowed := r.clientAt(f.url()), int64(0)
		for range 3 {
			f.start()
			c.take(r.of("rows")).ok()
			allowed++
			var jobs []*job
			for range 10 {
				jobs = append(jobs, c.take(r.of("rows")))
			}
			setup.Must(r.T, f.stop())
			for _, j := range jobs {
				if j.want("ok", "Unreachable", "ShoalError").Kind == "ok" {
					allowed++
				}
			}
		}
		r.checkUsed("rows", allowed)
	}},
}

var streamBehaviors = []behavior{
	{"a slow call holds up no other", func(r *trial) {
		c, m := r.streaming()
		slow := c.take(r.of("api"))
		slowCall := m.next("/take")
		quick := c.take(r.of("api"))
		m.next("/take").reply(deniedReply(5))
		quick.want("Denied")
		slowCall.reply(allowedReply("r"))
		slow.ok()
	}},
	{"a reply may come in pieces", func(r *trial) {
		c, m := r.streaming()
		j := c.take(r.of("api"))
		call := m.next("/take")
		line := fmt.Sprintf(`{"answer":%s, "headers":{}, "status":200, "call":%d}`+"\n", allowedReply("🐟").answer, call.number)
		middle := strings.Index(line, "🐟") + 2
		io.WriteString(call.stream, line[:middle])
		m.quiet(200 * time.Millisecond)
		io.WriteString(call.stream, line[middle:])
		if got := j.want("ok").Answer["receipt"]; got != "🐟" {
			r.Errorf("the receipt is %q, want a fish", got)
		}
	}},
	{"a malformed line fails its call, and no later one", func(r *trial) {
		answer := allowedReply("r").answer
		for _, line := range []string{
			"HTTP/1.1 400 Bad Request", "null", "[]", "7", "\xff", "{}", `{"call":N}`, `{"accepted":"all"}`,
			`{"call":N,"status":200,"headers":{}}`,
			`{"call":N,"status":"200","headers":{},"answer":` + answer + `}`,
			`{"call":N,"headers":{},"answer":` + answer + `}`,
			`{"status":200,"headers":{},"answer":` + answer + `}`,
			`{"call":[N],"status":200,"headers":{},"answer":` + answer + `}`,
			`{"call":9999,"status":200,"headers":{},"answer":` + answer + `}`,
		} {
			c, m := r.streaming()
			j := c.take(r.of("api"))
			call := m.next("/take")
			call.hangUp(strings.Replace(line, "N", fmt.Sprint(call.number), 1) + "\n")
			if o := j.next(); o.Kind != "ShoalError" {
				r.Fatalf("take with the line %q = %s %q, want ShoalError", line, o.Kind, o.Message)
			}
			j = c.take(r.of("api", "cost", 2))
			m.next("/take").has(fields{"cost": 2}).reply(allowedReply("r"))
			j.ok()
		}
	}},
	{"a call that wasn't accepted is sent again", func(r *trial) {
		c, m := r.streaming()
		j := c.take(r.of("api", "cost", 2))
		call := m.next("/take")
		call.hangUp(fmt.Sprintf(`{"accepted":%d}`+"\n", call.number))
		m.next("/take").has(fields{"cost": 2}).reply(allowedReply("r"))
		j.ok()
	}},
	{"an accepted call is answered after the end, or fails", func(r *trial) {
		for _, want := range []string{"ok", "ShoalError"} {
			c, m := r.streaming()
			j := c.take(r.of("api"))
			call := m.next("/take")
			fmt.Fprintf(call.stream, `{"accepted":%d}`+"\n", call.number+1)
			m.quiet(pause)
			if want == "ok" {
				call.reply(allowedReply("r"))
			}
			call.hangUp("")
			j.want(want)
			m.quiet(pause)
		}
	}},
	{"a silent stream gets no new calls", func(r *trial) {
		c, m := r.streaming()
		stuck := c.wait(r.of("api", "wait", 600))
		first := m.next("/wait")
		// The client may notice the silence late, but long before the call's timeout of 40 s.
		for {
			m.quiet(2 * time.Second)
			j := c.wait(r.of("api", "wait", 600))
			if call := m.next("/wait"); call.stream != first.stream {
				call.reply(allowedReply("r"))
				j.ok()
				break
			}
			if silence := time.Since(first.arrived); silence > 20*time.Second {
				r.Fatalf("the stream still gets calls after a silence of %v", silence)
			}
		}
		first.reply(allowedReply("r"))
		stuck.ok()
	}},
}

var httpBehaviors = []behavior{
	{"a malformed response fails its call, and no later one", func(r *trial) {
		c, m := r.mocked()
		answer := allowedReply("r").answer
		for _, response := range []string{
			"-ERR unknown command\r\n", answer, "HTTP/1.1 200 OK\r\n",
			"HTTP/1.1 200 OK\r\nContent-Length: 9999\r\n\r\n" + answer,
			"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
			"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n\xff",
		} {
			j := c.take(r.of("api"))
			m.next("/take").hangUp(response)
			if o := j.next(); o.Kind != "ShoalError" {
				r.Fatalf("take with the response %q = %s %q, want ShoalError", response, o.Kind, o.Message)
			}
		}
		j := c.take(r.of("api"))
		m.next("/take").hangUp(fmt.Sprintf("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", len(answer), answer))
		j.ok()
	}},
	{"any refusal of the Upgrade leads to plain HTTP", func(r *trial) {
		for _, status := range []int{200, 302, 400, 426, 501, 503} {
			c, m := r.mocked()
			m.setUpgrade(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", status) })
			j := c.take(r.of("api"))
			m.next("/take").reply(allowedReply("r"))
			j.ok()
		}
	}},
	{"a new try of the Upgrade is rare, and holds up no call", func(r *trial) {
		c, m := r.mocked()
		var tries atomic.Int64
		m.setUpgrade(func(w http.ResponseWriter, request *http.Request) {
			if tries.Add(1) == 1 {
				http.NotFound(w, request)
			} else {
				<-r.Context().Done()
			}
		})
		c.options["timeout"] = 3600
		began := time.Now()
		for callsSinceTry := 0; callsSinceTry < 3; m.quiet(500 * time.Millisecond) {
			j := c.take(r.of("api"))
			m.next("/take").reply(allowedReply("r"))
			j.ok()
			if tries.Load() > 1 {
				callsSinceTry++
			}
			if took := time.Since(began); callsSinceTry == 1 && took < 10*time.Second || took > 2*time.Minute {
				r.Fatalf("%d tries after %v, want the second after 10 s to 2 minutes", tries.Load(), took)
			}
		}
	}},
}

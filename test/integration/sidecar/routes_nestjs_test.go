//go:build programs

package sidecar

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// nestJSWork are the routes that hold a slot of two, and work somewhere else than in their method.
var nestJSWork = []string{"/late-file", "/pipe", "/interceptor", "/decorator", "/before", "/after"}

// nestJSUnanswered are the routes that hold a slot of two, and answer no client that has hung up.
var nestJSUnanswered = []string{"/silent", "/null", "/filter", "/late-filter"}

// nestJSRows use the further routes of testdata/nodejs/routes/nest.mjs.
var nestJSRows = []routeRow{
	{name: "refusals and waiters that leave keep no connection", run: func(r *routeTrial) {
		r.useUp("/limited")
		r.fill("/work")
		for range 3 {
			waiter := r.send("GET", "/queued")
			r.wantDenial("/work")
			waiter.hangUp()
		}
		r.endWork()
		awaitConnections(r)
	}},
	{name: "a limit on events", run: func(r *routeTrial) {
		for range 3 {
			if got := r.want("/events", 200).body; !strings.Contains(got, "data: an event") {
				r.Errorf("the body is %q, want an event", got)
			}
		}
		r.wantDenial("/events")
	}},
	{name: "a slot for events", run: func(r *routeTrial) {
		r.want("/events/missing", 404)
		r.awaitFreeSlots()
		streams := []*routeRequest{r.send("GET", "/events/endless"), r.send("GET", "/events/endless")}
		program.AwaitTrue(r, "two streams", func() bool { return r.sidecar.used(r.T, "two", r.key) == 2 })
		r.wantDenial("/events/endless")
		for _, stream := range streams {
			stream.hangUp()
		}
	}},
	{name: "the default limit counts what a global guard refuses", run: func(r *routeTrial) {
		for range 3 {
			r.want("/default/guarded", 403)
		}
		r.wantDenial("/default/guarded")
		r.want("/default/health", 200)
	}},
	{name: "a request without a slot pays no quota", run: func(r *routeTrial) {
		r.fill("/quota")
		if got := r.sidecar.used(r.T, "ten", r.key); got != 2 {
			r.Errorf("the quota has counted %d requests, want 2", got)
		}
	}},
	{name: "a hang-up frees the slot of an Observable", run: func(r *routeTrial) { r.begin("GET", "/observable").hangUp() }},
}

func awaitConnections(r *routeTrial) {
	program.AwaitTrue(r, "the return of all connections", func() bool { return r.want("/borrowed", 200).body == "0" })
}

func TestRoutesInNestJS(t *testing.T) {
	t.Parallel()
	for version, ownWork := range map[string][]string{"11": nil, "12": {"/generator"}} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			dir := nodeProject(t, "testdata/nestjs/"+version)
			setup.Must(t, os.CopyFS(dir, os.DirFS("testdata/nodejs/routes")))

			paths := slices.Concat(nestJSWork, ownWork)
			rows := append(slices.Clone(nestJSRows), routeRow{name: "a storm of hang-ups", run: func(r *routeTrial) {
				r.storm(slices.Concat(paths, []string{"/work", "/queued", "/stream", "/quota"})...)
				awaitConnections(r)
			}})
			for _, path := range paths {
				rows = append(rows, routeRow{name: "hang-ups in " + path[1:], run: func(r *routeTrial) { r.hangUpAgainAndAgain(path) }})
			}
			for _, path := range nestJSUnanswered {
				rows = append(rows, routeRow{name: "hang-ups in " + path[1:], run: func(r *routeTrial) { r.hangUpAndEndWork(path) }})
			}
			testRoutes(t, []routeApp{
				{name: "Express", start: nodeServer(dir, "nest.mjs"), dropsWaiters: true, ownRows: rows},
				{name: "Fastify", start: nodeServer(dir, "nest.mjs", "FASTIFY=1", "BETWEEN=1"), prefix: "/shop", dropsWaiters: true, ownRows: rows},
			})
			env := startSidecars(t, 1, routeRules)[0].env()
			for _, adapter := range []string{"FASTIFY=", "FASTIFY=1"} {
				nodeRun(t, dir, append(env, adapter), "node", "--test-reporter=spec", "nest-modules.mjs")
				if version == "11" { // ts-rest supports no later one
					nodeRun(t, dir, append(env, adapter), "node", "--test-reporter=spec", "nest-ts-rest.mjs")
				}
			}
		})
	}
}

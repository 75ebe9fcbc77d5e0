//go:build programs && nightly

package sidecar

import "time"

// A minute is many times the ttl of a slot, and longer than the timeouts of most servers.
func init() {
	stormHandlers = 1000
	for _, path := range []string{"/work", "/stream"} {
		routeRows = append(routeRows,
			routeRow{name: "a minute in " + path[1:], run: func(r *routeTrial) {
				holders := r.fill(path)
				for range 12 {
					time.Sleep(5 * time.Second)
					r.wantDenial(path)
				}
				r.endWork()
				for _, holder := range holders {
					holder.want(200)
				}
			}},
			routeRow{name: "a minute of hang-ups in " + path[1:], run: func(r *routeTrial) {
				for range 12 {
					r.begin("GET", path).hangUp()
					time.Sleep(5 * time.Second)
				}
			}},
		)
	}
}

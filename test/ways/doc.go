// Package ways runs one table of scenarios against every way in: httpmw, gin, grpcmw, /auth, the
// JSON API, and Envoy's protocol with a rules file. Each way must give the same decisions and leave
// the same usage, or refuse the rule.
//
//	go test ./test/ways -run TestWays/Envoy
//
// The scenarios are in scenarios_test.go, and ways_test.go translates a request for each way. The
// package is a module of its own, because it needs gin and Envoy's API.
package ways

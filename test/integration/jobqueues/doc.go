// Package jobqueues runs the examples for River and asynq, of examples/parts, on real servers:
//
//	go test -tags programs ./jobqueues
//
// The tests need the Debian packages postgresql and redis-server.
package jobqueues

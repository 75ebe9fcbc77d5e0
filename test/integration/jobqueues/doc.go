// Package jobqueues has the examples for River and asynq from "Job queues" in docs/jobs.md. Its
// tests run them on real servers:
//
//	go test -tags programs ./jobqueues
//
// They need the Debian packages postgresql and redis-server.
package jobqueues

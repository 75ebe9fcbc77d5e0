// Package breadth times each algorithm and option of Shoal through each interface that users call,
// beside the limiter that a user would pick otherwise. Run it in this directory:
//
//	export GOWORK=off
//	go test -table short -time 3s        # the table of docs/internals/benchmarks.md, in about a minute
//	go test -table long                  # every row, in about two minutes
//	go test -table long -rows 'grpcmw: .*10 rules' -time 3s -cpuprofile cpu.out
//
// Without -table, the tests only check that each row gets the answers that it is meant to time.
//
// # Reading the table
//
// The times are the CPU time of the process for one request, garbage collection included. Shoal
// runs on a standalone node, and the rivals count in memory, with one limiter or one nested
// middleware for each limit. One goroutine sends the requests of 1,000 clients in turn. Requests go
// straight to the handler or the interceptor, so no server and no socket dilutes the difference. The
// ResponseWriter has the methods of the one that http.Server uses for HTTP/1.
//
// Shoal and its rival alternate in slices of a few milliseconds, and the ratio is the median over
// these pairs. So it holds on a busy machine too, where the times themselves rise.
//
// The round trips come from ten replicas in simulated time: they are the mean duration of a
// request, divided by that of one round trip. A replica owns a tenth of the keys, so one question
// to the owner shows as 0.9.
package breadth

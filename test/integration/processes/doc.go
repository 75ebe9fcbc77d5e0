// Package processes holds the tests in which each replica is a process, with real sockets and real
// time. They get their replicas and their judge from the packages in test/processes, and their load
// from internal/testutil/loadtest.
//
// In the directory test/integration:
//
//	go test ./processes                      a standby lacks a time zone; a flooded node fits a pod
//	go test ./processes/upgrade              a rolling deploy to the next version of the protocol
//	go test -tags nightly ./processes/fleet  many askers around five holders, and their deploys
//	go test -tags root ./processes/hosts     network namespaces: kills, pauses, splits, packet loss
//	go run ./processes/scale                 a million buckets move under load
//	go run ./processes/soak                  nothing grows in half an hour
//	go run ./processes/idle                  the CPU time of a replica without requests
//
// The step upgrade of .ci/nightly deploys from an earlier commit under load, and the step losses
// kills a zone and starts thirty replicas at once.
package processes

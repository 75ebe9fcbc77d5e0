// Package fleet tests many askers around a few holders, each replica in a process of its own:
//
//	go test -C test/integration -tags nightly -v ./processes/fleet -run Deploys -askers 200   # logs what the holders need
//	go test -C test/integration -tags nightly -v ./processes/fleet -run Earlier               # with an earlier build
//
// Run nothing else beside a large fleet. TestFleet in test/cluster simulates larger fleets.
package fleet

// Package integration holds the tests that need third-party libraries or programs. It is a module of
// its own, outside the workspace, so that users of Shoal get none of these dependencies.
//
//	cd test/integration
//	GOWORK=off go test ./...
//
// That command needs only Go. A test that needs a program or root has a build tag, and fails if it
// can't run; .ci/run installs the programs and sets the tags.
package integration

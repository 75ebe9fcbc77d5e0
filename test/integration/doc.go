// Package integration holds the tests that need third-party libraries or programs. It is a module
// of its own, outside the workspace, so that users of Shoal get none of these dependencies.
//
//	cd test/integration
//	GOWORK=off go test ./...
//
// That command needs only Go. The build tag "programs" adds the tests that need Chromium, curl,
// proxies, databases or Prometheus, and "root" those that start Docker or Kubernetes. A test that
// can't run fails. .ci/run installs the programs and sets the tags.
package integration

// Package integration holds the tests that are too slow for the quick run, or need more than Go:
// those of real processes, of the real clock, of the docs, and of other people's software. It is a
// module of its own, outside the workspace, so that users of Shoal get none of its dependencies.
//
//	go test -C test/integration ./docs
//
// Without a build tag, a test needs only Go. The tag "programs" adds the tests that need Chromium,
// curl, proxies, databases or Prometheus, "root" those that need network namespaces, Docker or
// Kubernetes, and "nightly" the largest ones. A test that can't run fails. The scripts in .ci install
// the programs and set the tags.
package integration

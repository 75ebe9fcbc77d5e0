// Package hosts runs Shoal in real processes, each in a network namespace of its own. The tests
// kill and suspend processes and break links, and package judge compares all requests with the
// table of promises.
//
//	go test -C test/integration -tags root -v ./processes/hosts
//
// The tests need Linux, root, control groups, and the commands ip (iproute2) and nft (nftables).
// They take about four minutes. The testbed is a bridge and five hosts, and all traffic stays
// inside it. The tag nightly adds a split beside a replica of an earlier commit.
//
// Each replica writes its requests to a journal, a file mapped into memory. So the journal is
// complete after kill -9, too. All times are CLOCK_MONOTONIC, which all processes of a machine
// share.
//
// The replicas may have to wait for the CPU. Each records in its journal when it was paused, and
// the judge treats that as a fault with its own bound. No scenario is repeated.
package hosts

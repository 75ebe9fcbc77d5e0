// Package bugs shows that the tests which search for bugs can fail: the simulator, the stress test,
// the model checker, and the stories whose course is left to chance. Such a test can lose its power
// unnoticed. So this package puts deliberate bugs into Shoal, one at a time, and expects each to be
// caught:
//
//	go test -C test/integration -tags nightly ./bugs -v -run Caught                    all bugs
//	go test -C test/integration -tags nightly ./bugs -v -run 'Caught/a_transfer_has'   one bug, by its name
//
// The files stay unchanged, because the bug goes into an overlay of the go command. Without the tag,
// the test only checks that each bug still fits the code. If one doesn't, update or delete its row
// in bugs_test.go.
//
// Add no bugs for a test with fixed inputs and exact expectations, because each row depends on the
// text of the code. To check such a test, put the bug in by hand, and watch the test fail.
package bugs

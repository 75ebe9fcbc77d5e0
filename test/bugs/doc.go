// Package bugs puts deliberate bugs into Shoal, one at a time, and shows that the tests catch each:
//
//	go test ./test/bugs -tags long -v -run Caught                    all bugs
//	go test ./test/bugs -tags long -v -run 'Caught/a_transfer_has'   one bug, by its name
//
// The files stay unchanged, because the bug goes into an overlay of the go command. The normal run
// only checks that each bug still fits the code. If one doesn't, write the same bug for the new
// code.
//
// To add a bug, add a row to bugs, in bugs_test.go: a name, a file, a text that the file has
// exactly once, its replacement, and the package and the test that must fail. The code must still
// compile with the bug.
package bugs

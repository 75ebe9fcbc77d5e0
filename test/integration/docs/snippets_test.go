package docs_test

import (
	"regexp"
	"strings"
	"testing"
)

// These tests check the code that readers copy for mistakes that compile and run.

// Any package can add a page to the default mux, as expvar does with the program's command line. And
// a reader who follows two guides would serve the operators' pages to the clients.
func TestDocsAvoidTheDefaultMux(t *testing.T) {
	usesDefaultMux := regexp.MustCompile(`\bhttp\.Handle(Func)?\(|\bhttp\.(ListenAnd)?Serve(TLS)?\(.*, nil\)`)
	for file, text := range readFiles(t, `\.md$|`+exampleFiles) {
		if call := usesDefaultMux.FindString(text); call != "" {
			t.Errorf("%s: %s uses http.DefaultServeMux, want a mux of its own", file, call)
		}
	}
}

// A limit on logins that lacks the status of a wrong password lets every guess pass.
func TestDocsCountEveryFailedLogin(t *testing.T) {
	want := map[string]string{
		"httpmw": "(400, 401, 403, 422)",
		"grpcmw": "(codes.InvalidArgument, codes.Unauthenticated, codes.PermissionDenied)",
	}
	inDocs(t, `(\w+mw\.OnlyStatus\(.*?\))`, 3, func(page, call string) {
		frontend, statuses, _ := strings.Cut(call, ".OnlyStatus")
		if statuses != want[frontend] {
			t.Errorf("%s has %s, want the statuses %s", page, call, want[frontend])
		}
	})
}

//go:build programs

package sidecar

import (
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// The guide for Node.js has a block of code before and after the move from each library. The same
// story runs with both.
func TestMovingFromNodeLibraries(t *testing.T) {
	t.Parallel()
	const page, marker = "migrating/nodejs.md", "// The guide's code.\n"
	s := startSidecars(t, 1, snippet(t, page, "yaml", 0))[0]
	dir := expressProject(t, 5)
	for i, tt := range []struct{ library, before, after string }{
		{
			"express-rate-limit",
			"100 passed; then 429 with retry-after x-ratelimit-limit x-ratelimit-remaining x-ratelimit-reset; the same /56: 429",
			"100 passed; then 429 with ratelimit ratelimit-policy retry-after; the same /56: 200",
		},
		{
			"rate-limiter-flexible",
			`right: {"200":30}; wrong: {"401":5,"429":25}; other users: {"429":30}` + "\n" +
				`other spellings: {"401":10,"429":20}; invalid names: {"401":15,"429":15}`,
			`right: {"200":30}; wrong: {"401":5,"429":25}; other users: {"401":15,"429":15}` + "\n" +
				`other spellings: {"429":30}; invalid names: {"400":30}`,
		},
		{"bottleneck", "20 results; paced: true; 5 at once", "20 results; paced: true; 5 at once"},
	} {
		t.Run(tt.library, func(t *testing.T) {
			story := read(t, "testdata/migrating/"+tt.library+".mjs")
			check := func(code, want string) {
				t.Helper()
				if got := program.Must(t, nodeJS.command(t, dir, strings.Replace(story, marker, code, 1), s.env()...)); got != want {
					t.Errorf("with\n%s\nthe story printed %q, want %q", code, got, want)
				}
			}
			check(snippet(t, page, "js", 2*i+1), tt.before)
			check(snippet(t, page, "js", 0)+snippet(t, page, "js", 2*i+2), tt.after)
		})
	}
	t.Run("a refund of failed requests", func(t *testing.T) {
		story := strings.Replace(read(t, "testdata/migrating/refund.mjs"), marker, inlineCode(t, page, "response.locals.decisions.api.settle("), 1)
		code := snippet(t, page, "js", 0) + story
		if got, want := program.Must(t, nodeJS.command(t, dir, code, s.env()...)), "5 passwords were checked; api has counted 0"; got != want {
			t.Errorf("the story printed %q, want %q", got, want)
		}
	})
}

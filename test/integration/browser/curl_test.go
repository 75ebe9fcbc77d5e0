//go:build programs

package browser

import (
	"os/exec"
	"testing"

	"github.com/shoal-dev/shoal/httpmw"
)

// curl --retry waits as long as Retry-After says, as seconds or as a date.
func TestCurl(t *testing.T) {
	curl := lookPath(t, "curl")
	for name, answers := range map[string]httpmw.Responses{
		"seconds": {},
		"a date":  {RetryDate: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // curl only waits
			a := newAPI(t, answers)
			out, err := exec.CommandContext(t.Context(), curl, "-q", "--noproxy", "*", "--silent", "--fail", "--retry", "2", a.url+"/rush").Output()
			if err != nil || string(out) != "served" {
				t.Errorf("curl = %q, %v; want served", out, err)
			}
			seen := a.visits()
			if len(seen) != 2 || seen[0].status != 429 || seen[1].status != 200 {
				t.Fatalf("the API received %+v, want two requests, answered with 429 and 200", seen)
			}
			if due := seen[0].due(t); seen[1].arrived.Before(due) {
				t.Errorf("curl was %v too early: %+v", due.Sub(seen[1].arrived), seen)
			}
		})
	}
}

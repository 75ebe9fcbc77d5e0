//go:build programs

package browser

import (
	"crypto/rand"
	"net/http"
	"os"
	"os/exec"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// In examples/quotas, Find knows each customer's plan, whether they are looked up by name or as a top key.
func TestAdminPageOfTheExample(t *testing.T) {
	addresses, password := program.FreeAddresses(t, 2), rand.Text()+rand.Text()
	cmd := exec.Command(program.Build(t, "examples/quotas"), "-sample", "-listen", addresses[0], "-ops", addresses[1])
	cmd.Env = append(os.Environ(), "ADMIN_PASSWORD="+password, "DATABASE_URL=", "SHOAL_TOP_KEYS=10", "SHOAL_SNAPSHOTS="+t.TempDir())
	program.Start(t, cmd)
	program.AwaitTrue(t, "a report for acme", func() bool {
		r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+addresses[0]+"/report", nil)
		r.Header.Set("X-API-Key", "acme-key")
		response, err := traffic.Client().Do(r)
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	program.AwaitPort(t, addresses[1])

	p := newTab(t)
	p.do(chromedp.Navigate("http://ann:" + password + "@" + addresses[1] + "/admin/"))
	p.submit("#top [data-rule=quota] .used li button")
	p.shows(".bucket[data-rule='quota@free']", "25 used, 975 left")

	p.fill("[name='field:customer']", "acme")
	p.submit("#lookup button")
	p.shows("#summary", "quota (975 of 1,000 left)")
	p.wantOnFirstScreen("#facts")
	p.pictures("admin-example")
}

//go:build programs

package browser

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// wantOnFirstScreen checks that an element begins on the first screen of a phone and of a laptop.
func (p page) wantOnFirstScreen(selector string) {
	p.t.Helper()
	for _, size := range [][2]int64{{390, 750}, {1100, 650}} {
		p.do(chromedp.EmulateViewport(size[0], size[1]))
		top := evaluate[float64](p, fmt.Sprintf("document.querySelector(%q).getBoundingClientRect().top + scrollY", selector))
		if firstLine := 35.0; top+firstLine > float64(size[1]) {
			p.t.Errorf("%s begins at %.0f px, below a screen of %v", selector, top, size)
		}
	}
}

// A sidecar has 170 plain rules, and 30 with three plans. A gold customer exceeds the free plan under all
// 30, and one plain rule denies them.
func TestAdminPageWithManyPlans(t *testing.T) {
	rules := "rules:\n"
	for i := range 30 {
		for plan, quota := range map[string]int{"free": 1000, "gold": 100_000, "trial": 100} {
			rules += fmt.Sprintf("  api%02d@%s: quota = %d/month calendar\n", i, plan, quota)
		}
	}
	for i := range 170 {
		rules += fmt.Sprintf("  plain%03d: 10/day\n", i)
	}
	file, addresses, password := filepath.Join(t.TempDir(), "rules.yaml"), program.FreeAddresses(t, 2), rand.Text()+rand.Text()
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program.BuildSidecar(t), "-rules", file, "-no-token", "-listen", addresses[0], "-ops", addresses[1])
	cmd.Env = append(os.Environ(), "SHOAL_ADMIN_PASSWORD="+password)
	program.Start(t, cmd)
	program.AwaitTrue(t, "the sidecar", func() bool { return traffic.HasJoined("http://"+addresses[1], 1) })
	take := func(rule, key string, cost int) {
		t.Helper()
		body := fmt.Sprintf(`{"rule": %q, "key": %q, "cost": %d}`, rule, key, cost)
		response, err := traffic.Client().Post("http://"+addresses[0]+"/take", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
	}
	for i := range 30 {
		take(fmt.Sprintf("api%02d@gold", i), "acme", 5000)
	}
	take("plain150", "acme", 10)
	take("api07@gold", "downgraded", 50_000)

	p := newTab(t)
	p.do(chromedp.Navigate("http://ann:" + password + "@" + addresses[1] + "/admin/"))
	lookUp := func(key string) {
		p.fill("[name='field:key']", key)
		p.submit("#lookup button")
	}
	lookUp("acme")
	p.shows(".bucket[data-rule=plain150] .verdict.bad", "Denied")
	p.wantOnFirstScreen(".bucket .verdict.bad")
	p.pictures("plans-unknown")
	p.click("#by-plan > summary")
	p.submit("#by-plan [value=gold]")
	p.wantOnFirstScreen(".bucket .verdict.bad")
	p.shows(".bucket[data-rule='api29@gold'] .verdict.good", "Allowed")

	lookUp("downgraded")
	p.shows("#plan", "Under 1 rule, it depends on the plan.")
	p.wantOnFirstScreen("#plan")
	p.pictures("plans-downgraded")
	p.submit("#plan [value=free]")
	p.shows(".bucket[data-rule='api07@free'] .verdict.bad", "Denied")
	p.wantOnFirstScreen(".bucket .verdict.bad")

	p.fill("[name='field:plan']", "gold")
	lookUp("downgraded")
	p.shows(".bucket[data-rule='api07@gold'] .verdict.good", "Allowed")
}

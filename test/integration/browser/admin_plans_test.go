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
	p, take := openSidecar(t, rules)
	for i := range 30 {
		take(fmt.Sprintf("api%02d@gold", i), "acme", 5000)
	}
	take("plain150", "acme", 10)
	take("api07@gold", "downgraded", 50_000)
	take("plain025", "costly", 2)
	take("plain026", "costly", 9)

	p.lookUp("acme")
	p.shows("#summary.bad", "Denied by plain150.")
	p.shows(".bucket[data-rule=plain150] .verdict.bad", "Denied")
	p.wantOnFirstScreen(".bucket .verdict.bad")
	p.pictures("plans-unknown")
	p.submit("#plan [value=gold]")
	p.wantOnFirstScreen(".bucket .verdict.bad")
	p.shows(".bucket[data-rule='api29@gold'] .verdict.plain", "95,000 left")

	p.lookUp("downgraded")
	p.shows("#summary.warn", "The plan decides under api07.")
	p.wantOnFirstScreen("#plan")
	p.pictures("plans-downgraded")
	p.submit("#plan [value=free]")
	p.lookUp("downgraded") // keeps the plan
	p.shows(".bucket[data-rule='api07@free'] .verdict.bad", "Denied")
	p.wantOnFirstScreen(".bucket .verdict.bad")

	p.lookUp("costly")
	p.shows("#summary.warn", "Nearly used up: plain026 (1 of 10 left).")
	p.wantOnFirstScreen("#facts")
	p.pictures("plans-nearly")
	p.submit("#clear")
	p.holds("[name='field:key']", "")
}

// A customer has 10 tokens left, and their requests cost 50. Another one is denied by a rule without plans.
func TestAdminPageWithFewRules(t *testing.T) {
	rules := "rules:\n  apikey: 100/hour\n  search: 600/minute\n  legacy: 0/day\n  orders: 5000/day calendar\n"
	for i := range 12 {
		rules += fmt.Sprintf("  pdf@plan%02d: quota = %d/month calendar\n", i+1, 1000*(i+1))
	}
	p, take := openSidecar(t, rules)
	take("pdf@plan01", "acme", 990)
	take("orders", "acme", 1200)
	take("apikey", "globex", 100)
	take("pdf@plan03", "globex", 2500)

	p.lookUp("acme")
	p.shows("#summary.warn", "On plan01, pdf has 10 left.")
	p.submit("#plan [value=plan01]")
	p.shows("#summary.warn", "Nearly used up: pdf (10 of 1,000 left). A request that costs more than is left is denied.")
	p.wantOnFirstScreen("#facts")
	p.pictures("few-nearly")

	p.lookUp("globex")
	p.shows("#summary.bad", "Denied by apikey.")
	p.shows("#plan", "Which plan does the customer have?")
	p.wantOnFirstScreen(".bucket .verdict.bad")
	p.pictures("few-denied")
}

func (p page) lookUp(key string) {
	p.t.Helper()
	p.fill("[name='field:key']", key)
	p.submit("#lookup button")
}

// openSidecar starts a sidecar with a rules file, and opens its admin page. take charges a key.
func openSidecar(t *testing.T, rules string) (p page, take func(rule, key string, cost int)) {
	file, addresses, password := filepath.Join(t.TempDir(), "rules.yaml"), program.FreeAddresses(t, 2), rand.Text()+rand.Text()
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program.BuildSidecar(t), "-rules", file, "-no-token", "-listen", addresses[0], "-ops", addresses[1])
	cmd.Env = append(os.Environ(), "SHOAL_ADMIN_PASSWORD="+password, "SHOAL_SNAPSHOTS=off")
	program.Start(t, cmd)
	program.AwaitTrue(t, "the sidecar", func() bool { return traffic.HasJoined("http://"+addresses[1], 1) })
	take = func(rule, key string, cost int) {
		t.Helper()
		body := fmt.Sprintf(`{"rule": %q, "key": %q, "cost": %d}`, rule, key, cost)
		response, err := traffic.Client().Post("http://"+addresses[0]+"/take", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
	}
	p = newTab(t)
	p.do(chromedp.Navigate("http://ann:" + password + "@" + addresses[1] + "/admin/"))
	return p, take
}

//go:build programs && unix

package browser

import (
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
	"github.com/shoal-dev/shoal/test/integration/internal/traffic"
)

// A tier is three sidecars, whose admin pages are behind HAProxy. The cookie "server" chooses one by
// its index. Without that cookie they take turns.
type tier struct {
	*testing.T
	processes []*program.Process
	api, ops  []string // addresses
	password  string
	page      string // the URL at HAProxy, with the password
}

func startTier(t *testing.T, rules string) *tier {
	const n = 3
	shoal, dir, addresses := program.BuildSidecar(t), t.TempDir(), program.FreeAddresses(t, 3*n+1)
	gossip, front := addresses[:n], addresses[3*n]
	s := &tier{T: t, api: addresses[n : 2*n], ops: addresses[2*n : 3*n], password: rand.Text() + rand.Text()}
	s.page = "http://ann:" + s.password + "@" + front + "/admin/"
	write := func(name, text string) string {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return filepath.Join(dir, name)
	}
	rulesFile := write("rules.yaml", rules)
	config := "global\n maxconn 100\nlisten admin\n mode http\n timeout connect 1m\n timeout client 1m\n timeout server 1m\n cookie server\n bind " + front + "\n"
	for i := range n {
		cmd := exec.Command(shoal, "-rules", rulesFile, "-no-token", "-listen", s.api[i], "-ops", s.ops[i])
		cmd.Env = append(os.Environ(), fmt.Sprint("SHOAL_NAME=s", i+1), "SHOAL_CLUSTER=shop", "SHOAL_BIND="+gossip[i], "SHOAL_SEEDS="+strings.Join(gossip, ","),
			"SHOAL_REQUEST_TIMEOUT=1s", "SHOAL_ADMIN_PASSWORD="+s.password)
		s.processes = append(s.processes, program.Start(t, cmd))
		config += fmt.Sprintf(" server s%d %s cookie %d\n", i+1, s.ops[i], i)
	}
	for _, ops := range s.ops {
		program.AwaitTrue(t, "the sidecar at "+ops, func() bool { return traffic.HasJoined("http://"+ops, n) })
	}
	program.Start(t, exec.Command("haproxy", "-db", "-f", write("haproxy.cfg", config)))
	program.AwaitPort(t, front)
	return s
}

// read returns the body of a response.
func (s *tier) read(resp *http.Response, err error) string {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		s.Fatal(err)
	}
	return string(body)
}

// call calls the JSON API of the first sidecar.
func (s *tier) call(path, format string, args ...any) string {
	s.Helper()
	return s.read(http.Post("http://"+s.api[0]+path, "application/json", strings.NewReader(fmt.Sprintf(format, args...))))
}

// useUpKeyOfTheFirst uses up the quota of a key that the first sidecar owns, and returns that key.
func (s *tier) useUpKeyOfTheFirst() (key string) {
	program.AwaitTrue(s.T, "a local decision", func() bool {
		key = "acme-" + rand.Text()[:4]
		s.call("/take", `{"rule": "api", "key": %q, "cost": 1000}`, key)
		return strings.Contains(s.read(http.Get("http://ann:"+s.password+"@"+s.ops[0]+"/admin/status")), `"Rule":"api","Path":"local"`)
	})
	return key
}

// A frozen sidecar holds a click on Confirm, so the operator clicks again. Then the sidecar thaws.
func TestAdminPageBesideAFrozenSidecar(t *testing.T) {
	s, p := startTier(t, "rules:\n  api: 1000/month calendar\n"), newTab(t)
	useServer := func(index string) { evaluate[string](p, `document.cookie = "server=`+index+`; path=/"`) }
	key := s.useUpKeyOfTheFirst()
	p.do(chromedp.Navigate(s.page))
	p.fill("[name='field:key']", key)
	p.submit("#lookup button")

	for _, second := range []struct{ button, said, later string }{
		{"confirmed", "100 tokens back", "has taken effect once"},
		{"canceled", "Canceled. Nothing has changed.", "Canceled. Nothing has changed."},
	} {
		evaluate[bool](p, `document.querySelector(".give").open = true`)
		p.fill(".give [name=tokens]", "100")
		p.fill(".give [name=note]", "outage")
		p.submit(".give button")

		s.processes[2].Signal(syscall.SIGSTOP)
		useServer("2")
		p.leaveBy("two clicks", func() {
			evaluate[bool](p, fmt.Sprintf(`document.querySelector("[name=confirmed]").click();
				setTimeout(() => { document.cookie = "server=1; path=/"; document.querySelector("[name=%s]").click() }, 500) > 0`, second.button))
		})
		p.shows("#result", second.said)
		p.shows("#health", "No answer from 1 member")
		p.shows(".bucket", "900 used")
		p.pictures("admin-frozen-" + second.button)

		s.processes[2].Signal(syscall.SIGCONT)
		useServer("")
		program.AwaitTrue(t, "the thaw", func() bool {
			time.Sleep(time.Second) // also for the held click
			p.do(chromedp.Reload())
			return !strings.Contains(p.text("#health"), "No answer")
		})
		p.back()
		p.shows("#result", second.later)
		p.shows(".bucket", "900 used")
	}
}

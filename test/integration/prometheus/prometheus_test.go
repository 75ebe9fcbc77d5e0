//go:build programs

// Package prometheus tests the dashboard and the alerts of contrib/prom with a real Prometheus.
//
// The server scrapes three replicas, and must answer every query of the dashboard and of the
// alerts. A replica is a process with a node, some load and /metrics. A fourth replica is killed,
// so that the metrics show silent peers, standbys and failure policies.
//
// The programs prometheus and promtool are in Debian's package prometheus. The test starts its own
// server with its own configuration and directory on a free port. promtool runs the tests in
// testdata, which have made-up values for each alert.
//
// promtool also runs the alerts over stories: clusters in simulated time that are deployed, scaled
// or broken while their metrics and the first lines of their admin pages are recorded.
package prometheus

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

// All queries of the dashboard return data, except that replicas without Config.TLS show no expiry
// date. Grafana replaces the variables in the same way.
func TestQueriesReturnData(t *testing.T) {
	server := startServer(t, startReplicas(t))
	for _, q := range dashboardQueries(t) {
		query := strings.NewReplacer("$__rate_interval", "15s", "$job", "shoal").Replace(q.expr)
		t.Run(q.title, func(t *testing.T) {
			if expiry := "shoal_certificate_expiry_seconds"; strings.Contains(query, expiry) {
				server.eventually(t, expiry, func(found []sample) bool { return len(found) > 0 })
				server.eventually(t, query, func(found []sample) bool { return len(found) == 0 })
				query = strings.Replace(query, expiry, "up", 1) // a metric that isn't 0
			}
			server.eventually(t, query, func(found []sample) bool { return len(found) > 0 })
		})
	}
	t.Run("three replicas scraped", func(t *testing.T) {
		server.eventually(t, `count(up{job="shoal"} == 1)`, func(found []sample) bool {
			return len(found) == 1 && found[0].value() == "3"
		})
	})
	t.Run("one view", func(t *testing.T) {
		server.eventually(t, `count(count by (hash) (count_values by (job) ("hash", shoal_table_hash)))`, func(found []sample) bool {
			return len(found) == 1 && found[0].value() == "1"
		})
	})
	t.Run("alerting rules", func(t *testing.T) { server.checkRules(t) })
}

// promtool tests when the alerts fire.
func TestAlertsFire(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", "testdata/alerts_test.yaml").CombinedOutput()
	if err != nil {
		t.Errorf("promtool test rules: %v\n%s", err, out)
	}
}

// Each alert must fire in a test of promtool.
func TestEachAlertHasATest(t *testing.T) {
	alerts, err := os.ReadFile("../../../contrib/prom/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	tests, err := os.ReadFile("testdata/alerts_test.yaml")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`alert: (\w+)`).FindAllSubmatch(alerts, -1)
	if len(found) < 10 {
		t.Errorf("only %d alerts", len(found))
	}
	for _, alert := range found {
		if !bytes.Contains(tests, fmt.Appendf(nil, `alertname="%s"`, alert[1])) {
			t.Errorf("%s fires in no test", alert[1])
		}
	}
}

// query is a query of the dashboard.
type query struct{ title, expr string }

func dashboardQueries(t *testing.T) []query {
	t.Helper()
	text, err := os.ReadFile("../../../contrib/prom/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var dashboard struct {
		Panels []struct {
			Title   string
			Type    string
			Targets []struct{ RefID, Expr string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatal(err)
	}
	var all []query
	for _, p := range dashboard.Panels {
		for _, target := range p.Targets {
			all = append(all, query{p.Title + " " + target.RefID, target.Expr})
		}
		if p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("panel %q has no query", p.Title)
		}
	}
	if len(all) < 20 {
		t.Fatalf("the dashboard has only %d queries", len(all))
	}
	return all
}

// server is a running Prometheus.
type server struct{ url string }

const configuration = `
global: {scrape_interval: 500ms, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs:
  - job_name: shoal
    static_configs: [{targets: [%s]}]
`

func startServer(t *testing.T, targets []string) *server {
	t.Helper()
	rules, err := filepath.Abs("../../../contrib/prom/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	dir, address := t.TempDir(), program.FreeAddress(t)
	file := filepath.Join(dir, "prometheus.yml")
	quoted := `"` + strings.Join(targets, `", "`) + `"`
	if err := os.WriteFile(file, fmt.Appendf(nil, configuration, rules, quoted), 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, exec.Command("prometheus", "--config.file="+file, "--storage.tsdb.path="+filepath.Join(dir, "data"),
		"--web.listen-address="+address, "--log.level=warn"))
	s := &server{"http://" + address}
	program.AwaitTrue(t, "Prometheus", func() bool {
		response, err := http.Get(s.url + "/-/ready")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	return s
}

// start runs a program until the end of the test, and logs its output after a failure.
func start(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	var output bytes.Buffer
	if cmd.Stdout == nil {
		cmd.Stdout = &output
	}
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s: %s", cmd.Args[0], output.Bytes())
		}
	})
}

// sample is one value in the result of a query.
type sample struct {
	Metric map[string]string
	Value  [2]any // time and value
}

func (s sample) value() string { return fmt.Sprint(s.Value[1]) }

// eventually repeats a query until the result is right.
func (s *server) eventually(t *testing.T, query string, right func([]sample) bool) {
	t.Helper()
	var last string
	defer func() {
		if t.Failed() {
			t.Logf("%s\nthe last answer is %s", query, last)
		}
	}()
	program.AwaitTrue(t, query, func() bool {
		var answer struct {
			Status, Error string
			Data          struct{ Result []sample }
		}
		last = s.get(t, "/api/v1/query?query="+url.QueryEscape(query), &answer)
		if answer.Status != "success" {
			t.Fatalf("query %s = %s, want the status success", query, last)
		}
		return right(answer.Data.Result)
	})
}

// checkRules checks that Prometheus evaluates every alerting rule without an error.
func (s *server) checkRules(t *testing.T) {
	t.Helper()
	type rule struct{ Name, Health, LastError string }
	var answer struct {
		Data struct{ Groups []struct{ Rules []rule } }
	}
	program.AwaitTrue(t, "the first evaluation of the rules", func() bool {
		s.get(t, "/api/v1/rules", &answer)
		return len(answer.Data.Groups) == 1 && !strings.Contains(fmt.Sprint(answer.Data.Groups), "unknown")
	})
	rules := answer.Data.Groups[0].Rules
	if len(rules) < 10 {
		t.Errorf("only %d rules", len(rules))
	}
	for _, r := range rules {
		if r.Health != "ok" {
			t.Errorf("rule = %+v, want the health ok", r)
		}
	}
}

func (s *server) get(t *testing.T, path string, answer any) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), program.WaitTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	var text bytes.Buffer
	if _, err := text.ReadFrom(response.Body); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text.Bytes(), answer); err != nil {
		t.Fatalf("Unmarshal(%s): %v", &text, err)
	}
	return text.String()
}

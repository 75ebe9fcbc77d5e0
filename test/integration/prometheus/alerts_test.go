//go:build programs

package prometheus

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// story is something that happens to a cluster.
type story struct {
	name string
	play func(*recording)
	// fires has the alerts that must fire at some time, and mayFire those that depend on chance. No
	// other may.
	fires, mayFire []string
	// threshold is a change to alerts.yaml that the docs advise: an old text, and the new one.
	threshold [2]string
}

// checkStories records each story, and lets promtool run the alerts over its metrics.
func checkStories(t *testing.T, stories []story) {
	for _, s := range stories {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			var r *recording
			synctest.Test(t, func(t *testing.T) { r = record(t, s.play) })
			runPromtool(t, r, s.rules(t), s.expectations(time.Duration(r.steps)*step))
		})
	}
}

// expectation is a query of a promtool test, and its result.
type expectation struct {
	Expr    string           `json:"expr"`
	Time    string           `json:"eval_time"`
	Samples []map[string]any `json:"exp_samples"`
}

// expectations says which alerts fire in a story of some length, and that the admin page agrees
// with them.
func (s story) expectations(length time.Duration) []expectation {
	const firing, paging = `ALERTS{alertstate="firing"}`, `ALERTS{alertstate="firing", severity="page"}`
	end := fmt.Sprintf("%.0fs", length.Seconds())
	fired := expectation{Time: end, Expr: fmt.Sprintf(
		`group by (alertname) (max_over_time(ALERTS{alertstate="firing", alertname!~%q}[%s]))`, strings.Join(s.mayFire, "|"), end)}
	for _, name := range s.fires {
		fired.Samples = append(fired.Samples, map[string]any{"labels": fmt.Sprintf("{alertname=%q}", name), "value": 1})
	}
	// A replica's page is read as seldom as its metrics, so the two may be some scrapes apart.
	alertsWithoutWarning := fmt.Sprintf(`max_over_time((%s unless on () max_over_time(first_line[1m]) > %d)[%s:15s])`, paging, lineIsGood, end)
	warningsWithoutAlertAtTheEnd := fmt.Sprintf(`first_line == %d unless on () %s`, lineWarns, firing)
	return []expectation{fired, {Time: end, Expr: alertsWithoutWarning}, {Time: end, Expr: warningsWithoutAlertAtTheEnd}}
}

// rules returns the text of alerts.yaml, with the story's threshold.
func (s story) rules(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../../contrib/prom/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Replace(string(text), s.threshold[0], s.threshold[1], 1)
}

func runPromtool(t *testing.T, r *recording, rules string, expectations []expectation) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "alerts.yaml"), []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}
	series := r.inputSeries(rules + fmt.Sprint(expectations))
	text, err := json.Marshal(map[string]any{ // JSON is YAML
		"rule_files": []string{"alerts.yaml"}, "evaluation_interval": "15s",
		"tests": []map[string]any{{"interval": step.String(), "input_series": series, "promql_expr_test": expectations}},
	})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "story.yaml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool test rules: %v\n%s", err, out)
	}
}

package prom_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoal-dev/shoal/contrib/prom"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// exported returns the names of all metrics.
func exported(t *testing.T) map[string]bool {
	names := map[string]bool{}
	descs := make(chan *prometheus.Desc, 100)
	prom.New(standalone(t, "a")).Describe(descs)
	close(descs)
	for d := range descs {
		names[regexp.MustCompile(`fqName: "(\w+)"`).FindStringSubmatch(d.String())[1]] = true
	}
	return names
}

// The dashboard and the alerts use only existing metrics, and the dashboard shows every metric.
func TestDashboardAndAlerts(t *testing.T) {
	names := exported(t)
	for _, file := range []string{"dashboard.json", "alerts.yaml"} {
		text, err := os.ReadFile(file)
		setup.Must(t, err)
		shown := map[string]bool{}
		for _, name := range regexp.MustCompile(`\bshoal_\w+`).FindAllString(string(text), -1) {
			for _, suffix := range []string{"_bucket", "_sum", "_count"} {
				if base := strings.TrimSuffix(name, suffix); names[base] {
					name = base
				}
			}
			shown[name] = true
			if !names[name] {
				t.Errorf("%s uses %s, but the metric doesn't exist", file, name)
			}
		}
		for name := range names {
			if file == "dashboard.json" && !shown[name] {
				t.Errorf("%s doesn't show %s", file, name)
			}
		}
	}
}

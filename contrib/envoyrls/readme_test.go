package envoyrls_test

import (
	"encoding/json"
	"os"
	"regexp"
	"testing"

	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	ratelimit "github.com/envoyproxy/go-control-plane/envoy/config/ratelimit/v3"
	"go.yaml.in/yaml/v4"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// The parts of the README's configuration that lead Envoy to the service are valid. Envoy's types
// for whole clusters, filters and routes would add two modules for CEL to go.mod, so the rest is
// only parsed as YAML.
func TestEnvoyConfigOfTheReadme(t *testing.T) {
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	var config struct {
		Clusters []struct {
			Name           string
			LoadAssignment any `yaml:"load_assignment"`
		}
		UseRemoteAddress bool `yaml:"use_remote_address"`
		TrustedHops      int  `yaml:"xff_num_trusted_hops"`
		Filters          []struct {
			Config map[string]any `yaml:"typed_config"`
		} `yaml:"http_filters"`
	}
	for _, block := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(page, -1) {
		if err := yaml.Unmarshal(block[1], &config); err != nil {
			t.Fatalf("yaml.Unmarshal() = %v, want nil for\n%s", err, block[1])
		}
	}
	if len(config.Clusters) == 0 || len(config.Filters) == 0 {
		t.Fatal("the README lacks clusters or http_filters")
	}
	if !config.UseRemoteAddress || config.TrustedHops > 0 {
		t.Error("Envoy would take remote_address from the client's X-Forwarded-For")
	}

	parseAsEnvoy(t, config.Clusters[0].LoadAssignment, new(endpoint.ClusterLoadAssignment))
	var service ratelimit.RateLimitServiceConfig
	parseAsEnvoy(t, config.Filters[0].Config["rate_limit_service"], &service)
	if got, want := service.GetGrpcService().GetEnvoyGrpc().GetClusterName(), config.Clusters[0].Name; got != want {
		t.Errorf("the filter asks the cluster %q instead of %q", got, want)
	}
}

type envoyMessage interface {
	proto.Message
	ValidateAll() error
}

// parseAsEnvoy converts a YAML value to a message, and checks the constraints of Envoy's API.
func parseAsEnvoy(t *testing.T, value any, m envoyMessage) {
	t.Helper()
	text, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	if err := protojson.Unmarshal(text, m); err != nil {
		t.Fatalf("protojson.Unmarshal(%s) = %v, want nil", text, err)
	}
	if err := m.ValidateAll(); err != nil {
		t.Error(err)
	}
}

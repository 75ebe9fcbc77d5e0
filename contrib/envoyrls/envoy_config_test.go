package envoyrls_test

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	bootstrap "github.com/envoyproxy/go-control-plane/envoy/config/bootstrap/v3"
	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	filter "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ratelimit/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3"
	manager "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/upstreams/http/v3"
	"go.yaml.in/yaml/v4"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// guide holds the blocks of YAML in docs/envoy.md.
type guide struct {
	rules       string
	cluster     *cluster.Cluster
	manager     *manager.HttpConnectionManager
	costFilters []*manager.HttpFilter

	plainRoute          *route.Route
	descriptorCostRoute *route.Route // reports a cost as the hits_addend of a descriptor
	requestCostRoute    *route.Route // reports a cost as the hits_addend of the whole request
}

// readGuide parses and validates all blocks.
func readGuide(t *testing.T) guide {
	t.Helper()
	page, err := os.ReadFile("../../docs/envoy.md")
	setup.Must(t, err)
	requestCostRoute, err := os.ReadFile("../../deploy/envoy-route-cost.yaml")
	setup.Must(t, err)
	var blocks []string
	for _, m := range regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, m[1])
	}
	if len(blocks) != 6 {
		t.Fatalf("the guide has %d blocks of YAML, want 6", len(blocks))
	}
	// The blocks are excerpts, so they lack these required fields.
	const restOfManager, restOfHost = "stat_prefix: edge\nroute_config: {}\n", "name: app\ndomains: ['*']\n"
	parseRoute := func(block string) *route.Route {
		return parseAsEnvoy(t, restOfHost+block, new(route.VirtualHost)).Routes[0]
	}
	return guide{
		rules:               blocks[0],
		cluster:             parseAsEnvoy(t, blocks[1], new(bootstrap.Bootstrap_StaticResources)).Clusters[0],
		manager:             parseAsEnvoy(t, restOfManager+blocks[2], new(manager.HttpConnectionManager)),
		plainRoute:          parseRoute(blocks[3]),
		descriptorCostRoute: parseRoute(blocks[4]),
		costFilters:         parseAsEnvoy(t, restOfManager+blocks[5], new(manager.HttpConnectionManager)).HttpFilters,
		requestCostRoute:    parseRoute(string(requestCostRoute)),
	}
}

// parseAsEnvoy parses YAML into m, and checks the constraints of Envoy's API.
func parseAsEnvoy[M proto.Message](t *testing.T, text string, m M) M {
	t.Helper()
	var value any
	setup.Must(t, yaml.Unmarshal([]byte(text), &value))
	data, err := json.Marshal(value)
	setup.Must(t, err)
	setup.Must(t, protojson.Unmarshal(data, m))
	// Visit each message, because Validate doesn't look into a typed_config.
	setup.Must(t, protorange.Range(m.ProtoReflect(), func(path protopath.Values) error {
		if message, ok := path.Index(-1).Value.Interface().(protoreflect.Message); ok {
			if v, ok := message.Interface().(interface{ Validate() error }); ok {
				return v.Validate()
			}
		}
		return nil
	}))
	return m
}

func TestGuideConfiguresEnvoySafely(t *testing.T) {
	g := readGuide(t)
	if !g.manager.GetUseRemoteAddress().GetValue() || g.manager.XffNumTrustedHops > 0 {
		t.Error("Envoy would take remote_address from the client's X-Forwarded-For")
	}
	var limit filter.RateLimit
	setup.Must(t, g.manager.HttpFilters[0].GetTypedConfig().UnmarshalTo(&limit))
	service := limit.GetRateLimitService().GetGrpcService()
	if got := service.GetEnvoyGrpc().GetClusterName(); got != g.cluster.Name {
		t.Errorf("the filter asks the cluster %q, want %q", got, g.cluster.Name)
	}

	checks := g.cluster.HealthChecks
	if len(checks) == 0 || checks[0].GetGrpcHealthCheck() == nil {
		t.Error("without a gRPC health check, a stopped replica keeps its share of the calls")
	}
	retry := service.GetRetryPolicy()
	// Under any other condition, a replica may have charged the call already.
	if got, want := strings.Split(retry.GetRetryOn(), ","), []string{"connect-failure", "refused-stream"}; !slices.Equal(got, want) {
		t.Errorf("retry_on = %q, want %q", got, want)
	}
	// Envoy derives the timeout of each try from max_interval.
	if got, want := retry.GetRetryBackOff().GetMaxInterval().AsDuration(), limit.Timeout.AsDuration(); got < want {
		t.Errorf("max_interval = %v, want at least the filter's timeout of %v", got, want)
	}
}

package envoyrls_test

import (
	"context"
	"fmt"
	"log"
	"net"

	common "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/contrib/rules"
)

// A rate limit service for Envoy with a rules file. To run several replicas, give the node a Bind,
// Seeds and a Secret.
func Example() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	file, err := rules.Open("testdata/rules.yaml", rules.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()

	service, err := envoyrls.New(node, envoyrls.Rules(file.Set), envoyrls.Options{})
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer(envoyrls.ServerOptions()...)
	envoyrls.Register(server, service)
	listener, err := net.Listen("tcp", "127.0.0.1:0") // in a service, the address in Envoy's configuration
	if err != nil {
		log.Fatal(err)
	}
	go server.Serve(listener)
	defer server.Stop()

	// Envoy sends such requests:
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	for _, address := range []string{"10.0.0.1", "10.0.0.1", "10.0.0.1", "10.0.0.2", "50.0.0.5"} {
		response, err := rls.NewRateLimitServiceClient(conn).ShouldRateLimit(ctx, &rls.RateLimitRequest{
			Domain: "edge",
			Descriptors: []*common.RateLimitDescriptor{{
				Entries: []*common.RateLimitDescriptor_Entry{{Key: "remote_address", Value: address}},
			}},
		})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(address, response.OverallCode, response.Statuses[0].LimitRemaining)
	}
	// Output:
	// 10.0.0.1 OK 1
	// 10.0.0.1 OK 0
	// 10.0.0.1 OVER_LIMIT 0
	// 10.0.0.2 OK 1
	// 50.0.0.5 OVER_LIMIT 0
}

// LoadConfig reads the configuration of envoyproxy/ratelimit. Use replaces the configuration while
// the service runs.
func ExampleLoadConfig() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	config, err := envoyrls.LoadConfig("testdata/example.yaml")
	if err != nil {
		log.Fatal(err)
	}
	for rule := range config.All() {
		fmt.Println(rule)
	}
	service, err := envoyrls.New(node, config, envoyrls.Options{Headers: envoyrls.RateLimitHeaders})
	if err != nil {
		log.Fatal(err)
	}

	again, err := envoyrls.ParseConfig("new.yaml", []byte(`
domain: edge
descriptors:
  - key: remote_address
    rate_limit: {unit: fortnight, requests_per_unit: 5}
`))
	if err != nil {
		fmt.Println(err) // the previous configuration stays in use
	} else {
		service.Use(again)
	}
	// Output:
	// edge/remote_address: 2 per 1 minute fixed aligned
	// "edge/remote_address=50.0.0.5": 0 per 1 minute fixed aligned
	// new.yaml:5:17: unknown unit "fortnight"; choose second, minute, hour, day, week, month or year
}

// An import was cancelled after its first half, so Envoy gives half of the hits back.
func Example_negativeHits() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	config, err := envoyrls.ParseConfig("imports.yaml", []byte(`
domain: edge
descriptors:
  - key: import
    rate_limit: {unit: day, requests_per_unit: 1000}
`))
	if err != nil {
		log.Fatal(err)
	}
	service, err := envoyrls.New(node, config, envoyrls.Options{})
	if err != nil {
		log.Fatal(err)
	}

	send := func(hits uint32, isNegative bool) {
		response, err := service.ShouldRateLimit(ctx, &rls.RateLimitRequest{
			Domain: "edge", HitsAddend: hits,
			Descriptors: []*common.RateLimitDescriptor{{
				Entries:        []*common.RateLimitDescriptor_Entry{{Key: "import", Value: "alice"}},
				IsNegativeHits: isNegative,
			}},
		})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(response.OverallCode, response.Statuses[0].LimitRemaining)
	}
	send(800, false)
	send(400, true)
	// Output:
	// OK 200
	// OK 600
}

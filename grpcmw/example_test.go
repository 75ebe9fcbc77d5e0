package grpcmw_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthgrpc "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/grpcmw"
)

// A server has one Limits. A denied client learns when to try again.
func ExampleNew() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := grpcmw.New(node, grpcmw.ClientIP()).Rule("api", "2/minute")
	server := grpc.NewServer(
		grpc.ChainUnaryInterceptor(limits.Unary()),
		grpc.ChainStreamInterceptor(limits.Stream()))
	healthgrpc.RegisterHealthServer(server, health.NewServer()) // stands for your service
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	go server.Serve(listener)
	defer server.Stop()

	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	for range 3 {
		var header metadata.MD
		_, err := healthgrpc.NewHealthClient(conn).Check(context.Background(), &healthgrpc.HealthCheckRequest{}, grpc.Header(&header))
		fmt.Println(status.Code(err), header["ratelimit"])
		for _, d := range status.Convert(err).Details() {
			switch d := d.(type) {
			case *errdetails.RetryInfo:
				fmt.Println("retry after", d.RetryDelay.AsDuration().Round(time.Second))
			case *errdetails.QuotaFailure:
				fmt.Println("violated", d.Violations[0].Subject, "of", d.Violations[0].Description)
			}
		}
	}

	// Output:
	// OK ["2 per 1 minute";r=1;t=30]
	// OK ["2 per 1 minute";r=0;t=30]
	// ResourceExhausted []
	// retry after 30s
	// violated api of 2 per 1 minute
}

// All methods share the limit "api". List has a further limit, and Watch has none.
func ExampleLimits() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := grpcmw.New(node, grpcmw.ClientIP(), grpcmw.Except("/grpc.health.v1.Health/Watch")).
		Rule("api", "1000/hour").
		Rule("list", "1/minute", grpcmw.Only("/grpc.health.v1.Health/List"))
	server := grpc.NewServer(grpc.ChainUnaryInterceptor(limits.Unary()), grpc.ChainStreamInterceptor(limits.Stream()))
	healthgrpc.RegisterHealthServer(server, health.NewServer()) // stands for your service
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	go server.Serve(listener)
	defer server.Stop()

	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	client := healthgrpc.NewHealthClient(conn)
	for range 2 {
		_, check := client.Check(context.Background(), &healthgrpc.HealthCheckRequest{})
		_, list := client.List(context.Background(), &healthgrpc.HealthListRequest{})
		fmt.Println("Check", status.Code(check), "List", status.Code(list))
	}

	// Output:
	// Check OK List OK
	// Check OK List ResourceExhausted
}

// A key function gets the metadata, the peer, the method and the request. This function counts by
// the service in the request.
func ExampleKeyFunc() {
	key := grpcmw.KeyFunc(func(c *grpcmw.Call) (string, error) {
		if r, ok := c.Request.(*healthgrpc.HealthCheckRequest); ok {
			return r.GetService(), nil
		}
		return "", grpcmw.ErrExempt
	})
	fmt.Println(key.Key(&grpcmw.Call{Context: context.Background(), Request: &healthgrpc.HealthCheckRequest{Service: "shop"}}))

	// Output: shop <nil>
}

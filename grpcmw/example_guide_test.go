package grpcmw_test

import (
	"context"
	"fmt"
	"log"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthgrpc "google.golang.org/grpc/health/grpc_health_v1"
	testgrpc "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/status"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/grpcmw"
)

// One limit covers a whole server, except its health checks.
func Example_server() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	limits := grpcmw.New(node, grpcmw.ClientIP(), grpcmw.Except("/grpc.health.v1.Health/")).
		Rule("api", "5/minute")
	server := grpc.NewServer(
		grpc.ChainUnaryInterceptor(limits.Unary()),
		grpc.ChainStreamInterceptor(limits.Stream()),
	)
	healthgrpc.RegisterHealthServer(server, health.NewServer())

	conn := connectTo(server)
	defer server.Stop()
	defer conn.Close()
	for range 6 {
		_, err = testgrpc.NewTestServiceClient(conn).EmptyCall(context.Background(), &testgrpc.Empty{})
	}
	fmt.Println(err)
	_, err = healthgrpc.NewHealthClient(conn).Check(context.Background(), &healthgrpc.HealthCheckRequest{})
	fmt.Println("health:", status.Code(err))

	// Output:
	// rpc error: code = ResourceExhausted desc = rate limit exceeded: 5 per 1 minute
	// health: OK
}

// A service changes the message of a refusal, and keeps its details.
func ExampleRefused() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	reword := func(_ *grpcmw.Call, refusal grpcmw.Refusal) error {
		if refusal.Status.Code() != codes.ResourceExhausted {
			return nil // keep the default
		}
		reworded := refusal.Status.Proto() // a copy, with the details
		reworded.Message = "please slow down"
		return status.ErrorProto(reworded)
	}
	limits := grpcmw.New(node, grpcmw.ClientIP(), grpcmw.Refused(reword)).Rule("api", "1/hour")

	server := grpc.NewServer(
		grpc.ChainUnaryInterceptor(limits.Unary()),
		grpc.ChainStreamInterceptor(limits.Stream()),
	)

	conn := connectTo(server)
	defer server.Stop()
	defer conn.Close()
	for range 2 {
		_, err = testgrpc.NewTestServiceClient(conn).EmptyCall(context.Background(), &testgrpc.Empty{})
	}
	fmt.Println(err)
	for _, detail := range status.Convert(err).Details() {
		fmt.Printf("%T\n", detail)
	}

	// Output:
	// rpc error: code = ResourceExhausted desc = please slow down
	// *errdetails.RetryInfo
	// *errdetails.QuotaFailure
}

// connectTo starts the server with a service that stands for yours, and connects to it.
func connectTo(server *grpc.Server) *grpc.ClientConn {
	testgrpc.RegisterTestServiceServer(server, testgrpc.UnimplementedTestServiceServer{})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	go server.Serve(listener)
	conn, err := grpc.NewClient(listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	return conn
}

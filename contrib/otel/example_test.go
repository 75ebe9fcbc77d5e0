package otel_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"go.opentelemetry.io/otel/metric/noop"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/otel"
	"github.com/shoal-dev/shoal/httpmw"
)

func Example() {
	ctx := context.Background()
	node, err := cluster.Start(ctx, cluster.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	meterProvider := noop.NewMeterProvider() // in a service, the provider of the SDK

	registration, err := otel.Register(meterProvider, node)
	if err != nil {
		log.Fatal(err)
	}
	defer registration.Unregister()
	limits := httpmw.New(otel.Trace(node), httpmw.ClientIP()) // attributes on the request's own span

	hello := limits.Rule("hello", "1/minute").Wrap(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for range 2 {
		w := httptest.NewRecorder()
		hello.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		fmt.Println(w.Code)
	}
	// Output:
	// 200
	// 429
}

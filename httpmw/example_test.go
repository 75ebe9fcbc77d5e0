package httpmw_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// A service makes one Limits, and adds a limit for each route.
func ExampleNew() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP())
	mux := http.NewServeMux()
	mux.Handle("GET /hello", limits.Rule("hello", "2/minute").Wrap(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, "Hello, World!")
	})))

	for _, path := range []string{"/hello", "/hello", "/hello"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Print(path, " ", w.Code, " ", w.Body)
	}

	// Output:
	// /hello 200 Hello, World!
	// /hello 200 Hello, World!
	// /hello 429 {"type":"https://iana.org/assignments/http-problem-types#quota-exceeded","title":"Request cannot be satisfied as assigned quota has been exceeded","status":429,"detail":"2 per 1 minute","violated-policies":["2 per 1 minute"]}
}

// The limits of a route are what its line says.
func ExampleLimits() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	page := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	mux := http.NewServeMux()
	limits := httpmw.New(node, httpmw.ClientIP())
	api := limits.Rule("api", "1000/hour") // a group of routes
	mux.Handle("GET /list", api.Wrap(page))
	mux.Handle("GET /export", api.Rule("export", "1/hour").Wrap(page))    // beside the group's limit
	mux.Handle("GET /report", limits.Rule("report", "2/hour").Wrap(page)) // in place of the group's limit
	mux.Handle("GET /health", page)                                       // no limit

	for _, path := range []string{"/list", "/export", "/export", "/report", "/health"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		fmt.Println(path, w.Code, w.Header().Get("RateLimit"))
	}

	// Output:
	// /list 200 "1000 per 1 hour";r=999;t=4
	// /export 200 "1 per 1 hour";r=0;t=3600, "1000 per 1 hour";r=998;t=4
	// /export 429 "1 per 1 hour";r=0;t=3600, "1000 per 1 hour";r=998;t=4
	// /report 200 "2 per 1 hour";r=1;t=1800
	// /health 200
}

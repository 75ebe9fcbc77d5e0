package httpapi_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/contrib/httpapi"
)

// A Go service shares its rule "api" with a program in another language.
func Example() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	token := rand.Text() + rand.Text() // in a service, from the environment

	api, err := httpapi.New(node, httpapi.Options{
		Rule:  httpapi.Rules(bucket.MustRule("api", "10/minute")),
		Token: credential.New(token), // from openssl rand -hex 32
	})
	if err != nil {
		log.Fatal(err)
	}
	internal := http.NewServeMux() // for a port that isn't public
	internal.Handle("/shoal/", http.StripPrefix("/shoal", api))

	// The other program sends:
	request := httptest.NewRequest("POST", "/shoal/take", strings.NewReader(`{"rule": "api", "key": "alice"}`))
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Shoal-Token", token)
	response := httptest.NewRecorder()
	internal.ServeHTTP(response, request)
	fmt.Print(response.Code, " ", response.Body)

	// Output:
	// 200 {"allowed":true,"reason":"none","limit":"10 per 1 minute","remaining":9,"retry_after":0,"reset_after":6,"delay":0,"degraded":false,"free":false,"charged":1}
}

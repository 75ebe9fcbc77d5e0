// Command hello is the smallest service with limits. All running copies share them:
//
//	SHOAL_BIND=127.0.0.1:7946 SHOAL_SEEDS=127.0.0.1:7946 go run .
//	SHOAL_BIND=127.0.0.1:7947 SHOAL_SEEDS=127.0.0.1:7946 go run . -listen 127.0.0.1:8001
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net/http"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:8000", "address for clients")
	flag.Parse()

	config, err := cluster.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	node, err := cluster.Start(context.Background(), config)
	if err != nil {
		log.Fatal(err)
	}
	limits := httpmw.New(node, httpmw.ClientIP())

	hello := func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, "Hello!") }
	http.Handle("/", limits.Limit("hello", "5/minute").Wrap(http.HandlerFunc(hello)))
	log.Fatal(http.ListenAndServe(*listen, nil))
}

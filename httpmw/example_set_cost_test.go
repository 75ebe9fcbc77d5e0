package httpmw_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
)

// A language model tells its tokens only after the answer. Each request is charged an estimate of
// 100 tokens. Afterwards the true cost replaces the estimate, if it is known. The third answer is
// expensive, so the next request must wait until the debt is paid.
func ExampleSetCost() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	costs := map[string]int64{"/short": 20, "/long": 1480} // of the model
	limits := httpmw.New(node, httpmw.ClientIP())
	llm := limits.Rule("llm", "1000/hour", httpmw.Cost(100), httpmw.CostByHandler())
	ask := llm.Wrap(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if tokens, ok := costs[r.URL.Path]; ok { // otherwise the estimate stays
			httpmw.SetCost(r.Context(), tokens)
		}
	}))

	for _, path := range []string{"/short", "/unknown", "/long", "/short"} {
		w := httptest.NewRecorder()
		ask.ServeHTTP(w, httptest.NewRequest("POST", path, nil))
		after, _ := time.ParseDuration(w.Header().Get("Retry-After") + "s")
		fmt.Println(path, w.Code, after.Round(time.Minute))
	}

	// Output:
	// /short 200 0s
	// /unknown 200 0s
	// /long 200 0s
	// /short 429 42m0s
}

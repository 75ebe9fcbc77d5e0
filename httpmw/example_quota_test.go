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

// A client hangs up before the model has told its usage, and is charged the estimate.
func ExampleCostByHandler() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	limits := httpmw.New(node, httpmw.ClientIP())
	tokens := limits.Rule("tokens", "quota = 1000000/month calendar",
		httpmw.PeekFirst(), httpmw.CostByHandler(), httpmw.Cost(4000))

	for range 3 {
		ctx, hangUp := context.WithCancel(context.Background())
		tokens.Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Println("left:", httpmw.FromContext(r.Context()).Decision.Remaining)
			fmt.Fprint(w, "Fish swim in shoals because")
			hangUp()
			httpmw.SetCost(r.Context(), 0) // the usage would have come at the end of the stream
		})).ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", "/", nil))
	}

	// Output:
	// left: 999999
	// left: 995999
	// left: 991999
}

// OpenAI's SDKs retry a 429, and some sleep for as long as Retry-After says. A header stops them.
func ExampleResponses_noRetry() {
	node, err := cluster.Start(context.Background(), cluster.Config{}) // a standalone replica
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	responses := httpmw.Responses{Refused: func(w http.ResponseWriter, _ *http.Request, why httpmw.Refusal) {
		if wait, _ := why.RetryAfter(); wait > time.Minute {
			w.Header().Set("X-Should-Retry", "false")
		}
		http.Error(w, http.StatusText(why.Status), why.Status)
	}}

	for _, limit := range []string{"1/minute", "1/week"} {
		handler := httpmw.New(node, httpmw.ClientIP(), responses).Rule(limit, limit).Wrap(http.NotFoundHandler())
		handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("POST", "/", nil))
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest("POST", "/", nil))
		fmt.Println(limit, w.Code, w.Header()["X-Should-Retry"])
	}

	// Output:
	// 1/minute 429 []
	// 1/week 429 [false]
}

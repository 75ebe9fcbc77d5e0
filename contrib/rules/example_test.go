package rules_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/rules"
	"github.com/shoal-dev/shoal/httpmw"
)

// A service reads its limits from a file.
func Example() {
	ctx := context.Background()
	file, err := rules.Open("testdata/shop.yaml", rules.Options{Require: []string{"login"}})
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()

	node, err := cluster.Start(ctx, cluster.Config{RulesError: file.Err}) // for the alerts and the admin page
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()

	login := func(w http.ResponseWriter, r *http.Request) {
		rule, _ := file.Rule("login") // always exists because of Require
		d, err := node.Take(r.Context(), rule, r.FormValue("user"), 1)
		if err != nil {
			http.Error(w, "try again", http.StatusServiceUnavailable)
			return
		}
		httpmw.SetHeaders(w.Header(), node.InForce(rule, r.FormValue("user")), d)
		if !d.Allowed {
			http.Error(w, "too many attempts", http.StatusTooManyRequests)
			return
		}
		fmt.Fprintln(w, "welcome")
	}

	for range 3 {
		w := httptest.NewRecorder()
		login(w, httptest.NewRequest("POST", "/login?user=alice", nil))
		fmt.Println(w.Code, w.Header().Get("RateLimit"))
	}

	// Output:
	// 200 "daily";r=1;t=86400
	// 200 "daily";r=0;t=86400
	// 429 "daily";r=0;t=86400
}

// Reload reads the file at once, for example after SIGHUP. Otherwise the file is checked every two
// seconds.
func ExampleFile_Reload() {
	dir, err := os.MkdirTemp("", "rules")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "rules.yaml")
	write := func(text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			log.Fatal(err)
		}
	}

	write("rules:\n  search: 10/second\n")
	file, err := rules.Open(path, rules.Options{
		OnChange: func(set *rules.Set) { fmt.Println("now:", set.Names()) },
	})
	if err != nil {
		log.Fatal(err)
	}
	defer file.Close()

	write("rules:\n  search: 20/second\n  export: 5/sec\n")
	fmt.Println(strings.ReplaceAll(file.Reload().Error(), path, "rules.yaml"))
	rule, _ := file.Rule("search")
	fmt.Println(rule)

	write("rules:\n  search: 20/second\n  export: 5/second\n")
	fmt.Println(file.Reload())
	rule, _ = file.Rule("search")
	fmt.Println(rule)

	// Output:
	// rules: the previous rules stay in force: rules.yaml:3:11: rule "export": part 1: rate string "5/sec": at offset 2: expected second, minute, hour, day, week, month or year, not "sec"; write 5/second
	// search: 10 per 1 second
	// now: [search export]
	// <nil>
	// search: 20 per 1 second
}

// Parse checks a file, for example in a test before a deployment.
func ExampleParse() {
	_, err := rules.Parse("rules.yaml", []byte(`
rules:
  login: 5/second; 100/our
  api: 1000/hour; policy refuse
`))
	fmt.Println(err)
	// Output:
	// rules.yaml:3:10: rule "login": part 2: rate string "100/our": at offset 4: expected second, minute, hour, day, week, month or year, not "our"
	// rules.yaml:4:8: rule "api": part 2: invalid or repeated policy "refuse"; use local share, allow or deny
}

package breadth

import (
	"flag"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

var (
	tableFlag = flag.String("table", "", "print the `short` or the long table")
	rowsFlag  = flag.String("rows", "", "only the rows whose names match this `regexp`")
	timeFlag  = flag.Duration("time", 500*time.Millisecond, "how long to measure each row")
)

// serve handles one request of a client, which is a number below clientCount. It reports whether
// the request got the answer that its row is about.
type serve func(client int) bool

// opener sets up the limits of a row. Rivals ignore the node.
type opener func(t *testing.T, node *cluster.Node) serve

// row compares one use of Shoal with a rival.
type row struct {
	name         string
	shoal, rival opener
	rivalName    string
}

// optionalRows has the rows of the files that can be deleted, to measure a release that lacks their
// packages. They register themselves in init.
var optionalRows []func() []row

func allRows() []row {
	rows := slices.Concat(nodeRows(), httpRows(), ginRows(), grpcRows(), outgoingRows(), sidecarRows())
	for _, more := range optionalRows {
		rows = append(rows, more()...)
	}
	return rows
}

func (r row) isInShortTable() bool {
	return slices.Contains([]string{
		"Node: one rule", "Node: Usage",
		"httpmw: one rule", "httpmw: one rule, inside a logger", "httpmw: 10 rules", "httpmw: 3 keys", "httpmw: 3 keys, two with slack",
		"httpmw: OnlyStatus", "httpmw: the production stack", "httpmw: the production stack, costly route",
		"ginmw: one rule", "fibermw: one rule",
		"grpcmw: one rule", "grpcmw: 10 rules, beside one", "outgoing: one rule",
		"/auth: one rule", "/take: one rule", "Envoy: 3 keys",
	}, r.name)
}

func selectedRows(t *testing.T) []row {
	if !slices.Contains([]string{"", "short", "long"}, *tableFlag) {
		t.Fatalf("-table is %q; choose short or long", *tableFlag)
	}
	pattern, err := regexp.Compile(*rowsFlag)
	if err != nil {
		t.Fatalf("-rows: %v", err)
	}
	rows := slices.DeleteFunc(allRows(), func(r row) bool {
		return !pattern.MatchString(r.name) || *tableFlag == "short" && !r.isInShortTable()
	})
	if len(rows) == 0 {
		t.Fatalf("-rows %q matches no row; names look like \"httpmw: 3 keys\"", *rowsFlag)
	}
	return rows
}

// A measurement of requests that fail would be worthless, so every row checks its answers.
func TestRows(t *testing.T) {
	slog.SetDefault(slog.New(slog.DiscardHandler)) // warnings about the setups would bury the table
	rows := selectedRows(t)
	results := make([]result, len(rows))
	for i, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			node, err := cluster.Start(t.Context(), cluster.Config{})
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			shoal, rival := newSide(t, "Shoal", r.shoal(t, node)), newSide(t, r.rivalName, r.rival(t, node))
			if *tableFlag != "" {
				results[i] = compare(shoal, rival, *timeFlag)
			}
		})
	}
	if *tableFlag != "" && !t.Failed() {
		printTable(rows, results, roundTrips(t, rows))
	}
}

func printTable(rows []row, results []result, trips []float64) {
	fmt.Println("| request | rival | Shoal, µs | rival, µs | ratio | allocations (rival) | round trips |")
	fmt.Println("|---|---|--:|--:|--:|--:|--:|")
	for i, r := range rows {
		x := results[i]
		fmt.Printf("| %s | %s | %.2f | %.2f | %.1f | %.0f (%.0f) | %.1f |\n",
			r.name, r.rivalName, x.shoal.micros, x.rival.micros, x.ratio, x.shoal.allocations, x.rival.allocations, trips[i])
	}
}

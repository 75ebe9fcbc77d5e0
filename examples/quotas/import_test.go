package main

import (
	"strings"
	"testing"
	"time"
)

func TestReadCounts(t *testing.T) {
	asOf := time.Date(2027, 1, 17, 9, 30, 0, 0, time.UTC)
	for _, file := range []string{
		"acme,700,2027-01-17T09:30:00Z",
		"\ufeff\"acme\", \"700\",2027-01-17T10:30:00+01:00\r\n\r\n",
		" acme , 700 , 2027-01-17T09:30:00Z \n",
		"acme,700,2027-01-17T10:30:00+0100\n",
		"acme,700,2027-01-17 09:30:00.000000+00\n",
		"acme,700,2027-01-17 15:00:00+05:30\n",
	} {
		counts, err := readCounts(strings.NewReader(file))
		if err != nil || len(counts) != 1 {
			t.Fatalf("readCounts(%q) = %v, %v; want one count", file, counts, err)
		}
		if c := counts[0]; c.customer != "acme" || c.used != 700 || !c.asOf.Equal(asOf) {
			t.Errorf("readCounts(%q) = %v, want 700 of acme as of %v", file, c, asOf)
		}
	}
}

func TestReadCountsNamesTheError(t *testing.T) {
	const first = "globex,0,2027-01-17T09:30:00Z\n"
	for file, want := range map[string]string{
		"caf\xe9,1,2027-01-17T09:30:00Z": "save the file as UTF-8",
		"\n":                             "empty",
		"customer,used,as_of\n" + first:  `line 1: the count is "used"`,
		"acme;700;2027-01-17T09:30:00Z":  `line 1: wrong number of fields, after reading ["acme;700;`,
		first + ",700,2027-01-17":        "line 2: the customer is missing",
		first + "acme,700":               "line 2: wrong number of fields",
		first + "acme,1.234,2027-01-17":  `line 2: the count is "1.234"`,
		first + "acme,-1,2027-01-17":     `line 2: the count is "-1"`,
		"acme,700,2027-01-17 09:30:00\n": "time zone",
		first + "\n " + first:            `lines 1 and 3 both have the customer "globex"`,
	} {
		if _, err := readCounts(strings.NewReader(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("readCounts(%q) = %v, want an error with %q", file, err, want)
		}
	}
}

func TestImportGoesOnAfterARefusedLine(t *testing.T) {
	simulate(t, func(s *testService) {
		now := time.Now()
		s.db.put(customer{"initech", "misspelled"})
		err := s.importCounts(s.t.Context(), s.node, []oldCount{
			{1, "nobody", 5, now},
			{2, "globex", 5, now.AddDate(0, -2, 0)},
			{3, "initech", 5, now},
			{4, "acme", 700, now},
		})
		for _, want := range []string{`line 1, customer "nobody": there is no`, `line 2, customer "globex": cluster: the usage belongs`, "unknown plan"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				s.t.Errorf("importCounts() = %v, want an error with %q", err, want)
			}
		}
		s.wantUsed("acme", 700)
		s.wantUsed("globex", 0)
	})
}

// After any other error, the remaining lines would most likely fail too, each after its timeout.
func TestImportStopsWithoutItsCluster(t *testing.T) {
	simulate(t, func(s *testService) {
		s.node.Close()
		err := s.importCounts(s.t.Context(), s.node, []oldCount{{1, "acme", 700, time.Now()}, {2, "globex", 5, time.Now()}})
		if err == nil || !strings.Contains(err.Error(), "run it again: line 1") || strings.Contains(err.Error(), "line 2") {
			s.t.Errorf("importCounts() = %v, want it to stop at line 1", err)
		}
	})
}

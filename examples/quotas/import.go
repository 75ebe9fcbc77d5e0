package main

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/shoal-dev/shoal/cluster"
)

// fileFormat describes the import's input to a user whose file has an error.
const fileFormat = "the file needs one line for each customer, with commas and without a header, such as acme,700,2027-01-17T09:30:00Z"

// An oldCount is a line of the import: what a customer had used when the old limiter was read.
type oldCount struct {
	line     int
	customer string
	used     int64
	asOf     time.Time
}

// importFile takes over the counts of another limiter. Run it once, beside the running replicas, and again if
// it fails. Don't repeat it on a later day: it would raise the counts to those of the file again, and so undo
// the resets that operators have made since.
func importFile(ctx context.Context, config cluster.Config, store store, file io.Reader) error {
	counts, err := readCounts(file)
	if err != nil {
		return fmt.Errorf("nothing is imported: %w (%s)", err, fileFormat)
	}

	config.AskOnly, config.Snapshots = true, nil // this process holds no counts
	node, err := cluster.Start(ctx, config)
	if err != nil {
		return fmt.Errorf("the import joins the running replicas, so it needs their settings: %w", err)
	}
	defer node.Close()
	joining, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if err := node.WaitReady(joining); err != nil {
		return fmt.Errorf("found no running replica at SHOAL_SEEDS: %w", err)
	}
	s := &service{node, store, allPlans()}
	return s.importCounts(ctx, node, counts)
}

// importCounts imports each count that it can, and returns an error that names the lines that it had to
// refuse. An error that isn't the fault of a line, such as an outage, ends the import.
func (s *service) importCounts(ctx context.Context, node *cluster.Node, counts []oldCount) error {
	var refused []error
	for _, count := range counts {
		err := s.importCount(ctx, node, count)
		if err == nil {
			continue
		}
		err = fmt.Errorf("line %d, customer %q: %w", count.line, count.customer, err)
		isFaultOfLine := errors.Is(err, errNoCustomer) || errors.Is(err, errUnknownPlan) || errors.Is(err, cluster.ErrWrongPeriod)
		if !isFaultOfLine {
			return fmt.Errorf("the import has stopped; run it again: %w", err)
		}
		refused = append(refused, err)
	}
	slog.Info("imported the usage", "imported", len(counts)-len(refused), "refused", len(refused))
	return errors.Join(refused...)
}

func (s *service) importCount(ctx context.Context, node *cluster.Node, count oldCount) error {
	c, err := s.store.customerByID(ctx, count.customer)
	if err != nil {
		return err
	}
	p, err := s.planOf(c)
	if err != nil {
		return err
	}
	return node.ImportQuota(ctx, p.quota, c.id, count.used, count.asOf)
}

// readCounts reads the whole file, and returns its first error.
func readCounts(file io.Reader) ([]oldCount, error) {
	// A spreadsheet's file can begin with a byte order mark.
	reader := csv.NewReader(transform.NewReader(file, unicode.BOMOverride(transform.Nop)))
	reader.FieldsPerRecord = 3
	reader.TrimLeadingSpace = true
	var counts []oldCount
	lineOf := map[string]int{} // by customer
	for {
		fields, err := reader.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("%w, after reading %q", err, fields) // %q reveals a wrong separator, such as a tab or a semicolon
		}
		line, _ := reader.FieldPos(0)
		count, err := parseCount(line, fields)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", line, err)
		}
		// ImportQuota raises the usage to the given count, rather than adding to it. For two lines with 300
		// and 450, the customer would end up with 450 instead of 750.
		if first, ok := lineOf[count.customer]; ok {
			return nil, fmt.Errorf("lines %d and %d both have the customer %q; merge them", first, line, count.customer)
		}
		lineOf[count.customer] = line
		counts = append(counts, count)
	}
	if len(counts) == 0 {
		return nil, errors.New("the input is empty")
	}
	return counts, nil
}

func parseCount(line int, fields []string) (oldCount, error) {
	if !utf8.ValidString(fields[0]) {
		return oldCount{}, fmt.Errorf("the customer is %q; save the file as UTF-8", fields[0])
	}
	id := strings.TrimSpace(fields[0])
	if id == "" {
		return oldCount{}, errors.New("the customer is missing")
	}
	used, err := strconv.ParseInt(strings.TrimSpace(fields[1]), 10, 64)
	if err != nil || used < 0 {
		return oldCount{}, fmt.Errorf("the count is %q, but must be a whole number of 0 or more, in digits only", fields[1])
	}
	asOf, err := parseTime(strings.TrimSpace(fields[2]))
	return oldCount{line, id, used, asOf}, err
}

// parseTime reads a time of RFC 3339, also with an offset such as +0100, or a timestamptz as PostgreSQL
// prints it: 2027-01-17 09:30:00+00. It requires a time zone, because otherwise a time near the end of a
// month could belong to either month's quota.
func parseTime(text string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02 15:04:05Z07", "2006-01-02 15:04:05Z07:00"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("the time is %q, but must have the form of RFC 3339, with a time zone", text)
}

package main

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

const (
	defaultKey     = "demo"
	maxFormSize    = 64 << 10 // bytes
	maxRuleNameLen = 200
)

// tryForm holds the parameters of /try.
type tryForm struct {
	rule     *bucket.Rule
	key      string
	cost     int64
	duration time.Duration // how long to hold the slot; 0 without a concurrency limit
}

// parseTry reads the parameters. An error begins with the name of the parameter.
func parseTry(w http.ResponseWriter, r *http.Request) (f tryForm, err error) {
	// Escape semicolons, which separate the limits of a rule but which net/url rejects.
	r.URL.RawQuery = strings.ReplaceAll(r.URL.RawQuery, ";", "%3B")
	r.Body = http.MaxBytesReader(w, r.Body, maxFormSize)
	if err := r.ParseForm(); err != nil {
		return tryForm{}, fmt.Errorf("the query or the form can't be read: %w", err)
	}
	if f.rule, err = parseTryRule(r.Form.Get("limit")); err != nil {
		return tryForm{}, fmt.Errorf("limit: %s", oneLine(err))
	}
	if f.key = r.Form.Get("key"); f.key == "" {
		f.key = defaultKey
	}
	if f.cost, err = parseCost(r.Form); err != nil {
		return tryForm{}, err
	}
	if _, concurrent := f.rule.Concurrent(); concurrent {
		if f.cost != 1 {
			return tryForm{}, errors.New("cost: under a concurrency limit a request takes one slot; remove cost")
		}
		f.duration, err = parseDuration(r.Form)
	} else if r.Form.Has("ms") {
		err = errors.New("ms: only a concurrency limit has this parameter; remove ms")
	}
	return f, err
}

// parseTryRule parses text into a rule that is named after its limits, so that different limits for one
// key use different buckets. A text that is too long for a name, or has an @, which would name a plan,
// is replaced with its hash.
func parseTryRule(text string) (*bucket.Rule, error) {
	const prefix = "/try"
	if strings.TrimSpace(text) == "" {
		return nil, errors.New("the request has none; add one, as in /try?limit=10/minute")
	}
	r, err := bucket.ParseRule(prefix, text)
	if err != nil {
		return nil, errors.New(strings.ReplaceAll(err.Error(), `bucket: rule "`+prefix+`": `, ""))
	}
	name := strings.TrimPrefix(r.String(), prefix+": ")
	if len(name) > maxRuleNameLen || strings.Contains(name, "@") {
		sum := sha256.Sum256([]byte(name))
		name = hex.EncodeToString(sum[:])
	}
	return bucket.ParseRule(prefix+" "+name, text)
}

func parseCost(form url.Values) (int64, error) {
	text := form.Get("cost")
	if text == "" {
		return 1, nil
	}
	cost, err := strconv.ParseInt(text, 10, 64)
	if err != nil || cost < 0 {
		return 0, fmt.Errorf("cost: %q is not a whole number of tokens, at least 0", text)
	}
	return cost, nil
}

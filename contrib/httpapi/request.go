package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"mime"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
)

const (
	maxBodySize = 8 << 10
	maxKeySize  = 1024
	maxCost     = 1<<53 - 1 // the largest exact integer of JavaScript
)

// request is a checked request of the JSON API.
type request struct {
	rule    *bucket.Rule
	key     string
	cost    int64
	hasCost bool
}

// read reads the body of a request, which may have only the given fields.
func (a *api) read(w http.ResponseWriter, r *http.Request, allowed ...string) (request, error) {
	fields, err := readObject(w, r)
	if err != nil {
		return request{}, err
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if !slices.Contains(allowed, name) {
			return request{}, invalid(fmt.Sprintf("%.50s", name), "unknown field; the fields are %s", strings.Join(allowed, ", "))
		}
	}
	name, err := fields.text("rule")
	if err != nil {
		return request{}, err
	}
	key, err := fields.key()
	if err != nil {
		return request{}, err
	}
	cost, hasCost, err := fields.cost()
	if err != nil {
		return request{}, err
	}
	rule, err := a.rule(name)
	return request{rule, key, cost, hasCost}, err
}

// object has the fields of a JSON object.
type object map[string]json.RawMessage

func readObject(w http.ResponseWriter, r *http.Request) (object, error) {
	// A page in a browser can't send this type to another origin without asking first.
	if contentType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); contentType != "application/json" {
		return nil, &problem{http.StatusUnsupportedMediaType, "Content-Type", "send application/json"}
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodySize))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, &problem{http.StatusRequestEntityTooLarge, "body", fmt.Sprintf("send at most %d bytes", maxBodySize)}
	}
	if err != nil {
		return nil, invalid("body", "%v", err)
	}
	if !utf8.Valid(body) { // package json would replace the bytes, and different keys would share a bucket
		return nil, invalid("body", "not UTF-8; encode a binary key, for example in base64")
	}
	var fields object
	if err := json.Unmarshal(body, &fields); err != nil {
		return nil, invalid("body", `expected one JSON object, such as {"rule": "api", "key": "alice"}`)
	}
	return fields, nil
}

// text returns a required string.
func (o object) text(field string) (string, error) {
	var s string
	if err := json.Unmarshal(o[field], &s); err != nil || s == "" {
		return "", invalid(field, "expected a string that isn't empty")
	}
	if len(s) > maxKeySize {
		return "", invalid(field, "%d bytes; give at most %d", len(s), maxKeySize)
	}
	return s, nil
}

// key returns the field key, or the key that httpmw.ClientIP gives to the field address.
func (o object) key() (string, error) {
	if o["address"] == nil {
		return o.text("key")
	}
	if o["key"] != nil {
		return "", invalid("address", "give either key or address")
	}
	text, err := o.text("address")
	if err != nil {
		return "", err
	}
	address, err := netip.ParseAddr(text)
	if err != nil {
		return "", invalid("address", "expected an IP address without a port")
	}
	return httpmw.ClientIP().Key(&http.Request{RemoteAddr: netip.AddrPortFrom(address.WithZone(""), 0).String()})
}

func (o object) cost() (cost int64, ok bool, err error) {
	if o["cost"] == nil {
		return 0, false, nil
	}
	cost = -1 // stays after null
	if json.Unmarshal(o["cost"], &cost) != nil || cost < 0 || cost > maxCost {
		return 0, false, invalid("cost", "expected a whole number from 0 to %d", maxCost)
	}
	return cost, true, nil
}

func invalid(field, format string, args ...any) error {
	return &problem{http.StatusBadRequest, field, fmt.Sprintf(format, args...)}
}

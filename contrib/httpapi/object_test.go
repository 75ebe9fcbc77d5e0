package httpapi_test

import (
	"compress/gzip"
	"compress/zlib"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
)

// A slip in a body gets a message that names its cause, and charges nothing.
func TestSlipsInABody(t *testing.T) {
	const good = `{"rule": "api", "key": "a"}`
	with := func(fields string) string { return `{"rule": "api", "key": "a", ` + fields + `}` }
	utf16 := strings.Join(strings.Split(good, ""), "\x00") + "\x00"
	simulate(t, func(s *server) {
		for _, tt := range []struct{ body, field, cause string }{
			{with(`"cost": 2.0`), "cost", "2.0 has a decimal point"},
			{with(`"cost": 1e3`), "cost", "exponent"},
			{with(`"cost": "2"`), "cost", "not a string"},
			{with(`"cost": null`), "cost", "not null"},
			{with(`"cost": true`), "cost", "not true"},
			{with(`"cost": -1`), "cost", "-1 is out of range"},
			{with(`"cost": 99999999999999999999`), "cost", "out of range"},
			{with(`"cost": 2, "cost": 0`), "cost", "twice"},
			{`{"charges": [` + with(`"key": "b"`) + `]}`, "key", "twice"},
			{`{"rule": "api", "key": "\ud83d"}`, "body", `\ud83d is half of a UTF-16 surrogate pair`},
			{`{"rule": "api", "key": 7}`, "key", "in quotes, not a number"},
			{`{"rule": "api", "key": ["a"]}`, "key", "not a list"},
			{`{"rule": "api"}`, "key", "missing"},
			{`{"rule": "api", "key": null, "address": null}`, "key", "not null"},
			{`{"rule": "api", "address": null}`, "address", "not null"},
			{with(`"plan": null`), "plan", "not null; to use the rule as it is, leave the field out"},
			{with(`"limit": null`), "limit", "not null; to use the rule as it is, leave the field out"},
			{with(`"limit": 500`), "limit", "not a number"},
			{with(`"limit": ""`), "limit", "non-empty"},
			{with(`"limit": "500/hour fixed"`), "limit", "change only the count and the burst of 2 per 1 minute fixed"},
			{with(`"limit": "500/minute fixed; mode off"`), "limit", "only the server sets the mode"},
			{with(`"limit": "500/minute fixed; policy allow"`), "limit", "belong to the rule"},
			{with(`"limit": "500"`), "limit", "expected /, per or concurrent"},

			{" \r\n", "body", "empty"},
			{"\uFEFF" + good, "body", "byte order mark"},
			{utf16, "body", "UTF-16"},
			{"\xff\xfe" + utf16, "body", "UTF-16"},
			{"{\"rule\": \"api\", \"key\": \"Jos\xe9\"}", "body", "not UTF-8"},
			{"[" + good + "]", "body", "not a list"},
			{`"{\"rule\": \"api\"}"`, "body", "not a string"},

			{with(""), "body", "trailing comma before }"},
			{"{\"charges\": [\r\n" + good + ",\r\n]}", "body", "line 3, column 1: remove the trailing comma before ]"},
			{`{'rule': 'api', 'key': 'a'}`, "body", "double quotes"},
			{`{"rule": "é", "key": “a”}`, "body", `column 22: use straight double quotes (") instead of “`},
			{"{\"rule\":\u00a0\"api\"}", "body", "U+00A0"},
			{good + " // alice", "body", "no comments"},
			{`{"rule": "api", "key": "a"`, "body", "ends too early"},
			{`{"rule": "api", "key": "é`, "body", "ends too early"},
			{`{"rule": "api" "key": "a"}`, "body", "column 16"},
			{`{rule: api, key: a}`, "body", "column 2"},
			{`rule=api&key=a`, "body", "invalid JSON"},
			{good + "\n" + good, "body", "line 2, column 1"},
		} {
			w := s.post("/take", tt.body)
			var problem struct{ Field, Detail string }
			_ = json.Unmarshal(w.Body.Bytes(), &problem)
			if w.Code != 400 || problem.Field != tt.field || !strings.Contains(problem.Detail, tt.cause) {
				t.Errorf("POST /take %q = %d %s, want 400 with %q in field %s", tt.body, w.Code, w.Body, tt.cause, tt.field)
			}
		}
		s.expect(s.post("/usage", "\r\n {\r\n\t\"key\" : \"a\" ,\"rule\":\"api\"}\r\n"), 200, `"used":0`)
	})
}

// Python and many serializers write null for a field that isn't used.
func TestNullIsLikeAMissingField(t *testing.T) {
	simulate(t, func(s *server) {
		for i, body := range []string{
			`{"rule": "quota", "key": "10.0.0.1", "address": null, "authorization": null}`,
			`{"rule": "quota", "key": null, "address": "10.0.0.1", "authorization": null}`,
			`{"rule": "quota", "key": "10.0.0.1", "charges": null}`,
			`{"rule": null, "key": null, "cost": null, "charges": [{"rule": "quota", "key": "10.0.0.1", "address" : null }]}`,
		} {
			s.expect(s.post("/take", body), 200, fmt.Sprintf(`"remaining":%d,`, 99-i))
		}
		s.expect(s.post("/take", `{"rule": "quota", "key": null, "address": null, "authorization": "Bearer x"}`), 200, `"remaining":99,`)
		s.expect(s.post("/acquire", `{"rule": "exports", "key": "a", "ttl": 1, "wait": null}`), 200, "")
	})
}

func TestCompressedBody(t *testing.T) {
	const body = `{"rule": "api", "key": "a"}`
	var gzipped, deflated strings.Builder
	for _, w := range []io.WriteCloser{gzip.NewWriter(&gzipped), zlib.NewWriter(&deflated)} {
		_, _ = io.WriteString(w, body)
		_ = w.Close()
	}
	simulate(t, func(s *server) {
		s.expect(s.post("/take", gzipped.String()), 400, "compressed with gzip; send it uncompressed")
		s.expect(s.post("/take", gzipped.String(), "Content-Encoding", "gzip"), 415, `"field":"Content-Encoding"`)
		s.expect(s.post("/take", deflated.String(), "Content-Encoding", "Deflate"), 415, "compressed with deflate")
		s.expect(s.post("/take", body, "Content-Encoding", "UTF-8"), 200, `"remaining":1,`)
	})
}

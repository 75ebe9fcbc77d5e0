package httpapi

import (
	"bytes"
	"encoding/json"
	"maps"
	"strings"
	"testing"
)

// parseObject finds the same fields and strings as package json.
func FuzzObject(f *testing.F) {
	f.Add(` { "rule" : "a\"b\\", "k\u0065y":"\ud83d\ude00,:" ,"":[1,{"a":"]}"}],"n":-1e3,"o":{}} `)
	f.Add(`{"a": 1, "\u0061": 2}`)
	f.Add(`{ }`)
	f.Add(`null`)
	f.Add(strings.Repeat("[", 20_000))
	f.Fuzz(func(t *testing.T, text string) {
		o, err := parseObject([]byte(text))
		var want map[string]json.RawMessage
		isObject := json.Unmarshal([]byte(text), &want) == nil && want != nil
		if err != nil {
			isRefusal := strings.Contains(err.Error(), "twice") || strings.Contains(err.Error(), "UTF-8") || strings.Contains(err.Error(), "surrogate") || len(want) > maxFields
			if isObject && !isRefusal {
				t.Errorf("parseObject(%q) = %v, want its fields", text, err)
			}
			return
		}
		got := map[string]json.RawMessage{}
		for _, f := range o {
			got[string(f.name)] = f.value
			var s string
			if f.value[0] == '"' && (json.Unmarshal(f.value, &s) != nil || s != string(unquote(f.value))) {
				t.Errorf("unquote(%s) = %q, want %q", f.value, unquote(f.value), s)
			}
		}
		if !isObject || len(got) != len(o) || !maps.EqualFunc(got, want, func(a, b json.RawMessage) bool { return bytes.Equal(a, b) }) {
			t.Errorf("parseObject(%q) = %d fields %s, want %s", text, len(o), got, want)
		}
	})
}

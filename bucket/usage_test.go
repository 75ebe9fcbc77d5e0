package bucket_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

func TestUsageAsJSON(t *testing.T) {
	var usage bucket.Usage
	for _, name := range []string{"", "quota", `a = "b"; c`} {
		var l bucket.Limit
		if err := l.Set("10/minute"); err != nil {
			t.Fatal(err)
		}
		l.Name = name
		usage.Limits = append(usage.Limits, bucket.LimitUsage{Limit: l, Used: 3, ResetAfter: time.Second})
	}
	b, err := json.Marshal(usage)
	for _, want := range []string{`"Limit":"10 per 1 minute"`, `"Limit":"quota = 10 per 1 minute"`} {
		if !strings.Contains(string(b), want) {
			t.Errorf("got %s, %v; want %s in it", b, err, want)
		}
	}
	var read bucket.Usage
	if err := json.Unmarshal(b, &read); err != nil || !reflect.DeepEqual(read, usage) {
		t.Errorf("Unmarshal() gives %+v, %v; want %+v", read, err, usage)
	}
	for _, bad := range []string{`10`, `"ten"`, `{}`, `"quota ="`} {
		if err := json.Unmarshal([]byte(bad), new(bucket.Limit)); err == nil {
			t.Errorf("Unmarshal(%s) into a Limit succeeded, want an error", bad)
		}
	}
}

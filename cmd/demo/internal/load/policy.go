package load

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/shoal-dev/shoal/bucket"
)

// parsePolicy parses a RateLimit-Policy header, in the format of IETF draft 11 ("20 per 1
// second";q=20;w=1) or of earlier drafts (20;w=1). q is the count, and w the period in seconds. If a
// policy's name is a limit in Shoal's syntax, the name takes precedence over q and w, because the name
// includes the burst and the algorithm.
func parsePolicy(header string) (limits []bucket.Limit, err error) {
	for _, item := range split(header, ',') {
		parts := split(item, ';')
		name, quoted := strings.CutPrefix(parts[0], `"`)
		name = strings.TrimSuffix(name, `"`)
		if named, err := bucket.ParseLimits(name); quoted && err == nil && len(named) == 1 {
			limits = append(limits, named[0])
			continue
		}
		values := map[string]string{}
		if !quoted {
			values["q"] = parts[0]
		}
		for _, p := range parts[1:] {
			name, value, _ := strings.Cut(p, "=")
			values[strings.TrimSpace(name)] = strings.TrimSpace(value)
		}
		quota, err1 := strconv.ParseInt(values["q"], 10, 64)
		window, err2 := strconv.ParseInt(values["w"], 10, 32)
		if err1 != nil || err2 != nil || quota < 0 || window < 1 {
			return nil, fmt.Errorf("the RateLimit-Policy %q has no quota and window", item)
		}
		limits = append(limits, bucket.Limit{Count: quota, Per: time.Duration(window) * time.Second})
	}
	return limits, nil
}

// split splits s at separators outside quotes, and removes spaces around the parts.
func split(s string, separator byte) (parts []string) {
	quoted, begin := false, 0
	for i := 0; i <= len(s); i++ {
		switch {
		case i == len(s), s[i] == separator && !quoted:
			parts = append(parts, strings.TrimSpace(s[begin:i]))
			begin = i + 1
		case s[i] == '"':
			quoted = !quoted
		}
	}
	return parts
}

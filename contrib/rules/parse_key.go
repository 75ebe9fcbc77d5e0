package rules

import (
	"net/netip"
	"regexp"
	"strings"

	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/yamltext"
)

// These patterns make up addressLike, which matches both valid addresses and mistyped ones, such as 10.0.0.*
// or 10.0.0.1-9. It doesn't match keys that only begin with an address, such as 10.0.0.1/admin or
// 10.0.0.1|42.
const (
	octet      = `(\d{1,3}|x{1,3})`
	ipv4       = `\d{1,3}(\.` + octet + `){3}`
	groups     = `[0-9a-f]{1,4}(:[0-9a-f]{1,4})*`
	ipv6       = `\[?([0-9a-f]{1,4}(:[0-9a-f]{1,4}){7}|(` + groups + `)?::(` + groups + `)?)(%[a-z]\w*)?\]?`
	wildcard   = `\d{1,3}\.[\d.]*\*[\d.*]*|[23f][0-9a-f]{3}:[0-9a-f:]*\*[:*]*`
	incomplete = `\d{1,3}(\.\d{1,3}){1,2}(\.|/\d{1,2})`
	// suffix is a prefix length, a mask, the end of a range, or a port.
	suffix  = ` *[/\\-] *\d{0,3}| */ *(255|0)(\.\d{1,3}){3}|:\d{1,5}`
	address = `(` + ipv4 + `|` + ipv6 + `|` + wildcard + `|` + incomplete + `)(` + suffix + `)?`
	// separator stands between the addresses of a list or a range.
	separator = `([ ,;\p{Pd}]|\.\.|to)`
)

var addressLike = regexp.MustCompile(`(?i)^ *` + address + `(` + separator + `+` + address + `)*[ ,;]*$`)

// checkKey records an error and returns false if the key of an exception is a mistyped address or
// network. Such a key would be taken for the name of a customer, and match no client.
func (p *parser) checkKey(f field, rule string) bool {
	if network, err := netip.ParsePrefix(f.name); err == nil && network != network.Masked() {
		p.errorf(f.key, rule, "the network %v has host bits set; use %v, or the address alone", network, network.Masked())
		return false
	}
	if !exception.Network(f.name).IsValid() && addressLike.MatchString(strings.Map(yamltext.AsSeen, f.name)) {
		p.errorf(f.key, rule, "invalid address or network; give each exception one address, such as 203.0.113.7, "+
			"or one network, such as 203.0.113.0/24, without spaces, wildcards, ranges, masks or ports")
		return false
	}
	return true
}

package fibermw

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

// copier copies text out of Fiber's buffers, which are reused for the next request. All its copies
// share a few allocations.
type copier struct {
	text  strings.Builder // only appends, so earlier copies stay valid
	lines []string        // one array from which addLine cuts the []string of each header
}

func (c *copier) bytes(b []byte) string {
	start := c.text.Len()
	c.text.Write(b)
	return c.text.String()[start:]
}

func (c *copier) string(s string) string {
	start := c.text.Len()
	c.text.WriteString(s)
	return c.text.String()[start:]
}

// address returns the same text as addr.String. For TCP, it avoids the three allocations of that method.
func (c *copier) address(addr net.Addr) string {
	tcp, _ := addr.(*net.TCPAddr)
	ip := tcp.AddrPort()
	if !ip.IsValid() {
		return addr.String()
	}
	var text [64]byte
	return c.bytes(netip.AddrPortFrom(ip.Addr().Unmap(), ip.Port()).AppendTo(text[:0]))
}

// addLine adds a copy of a header line to h, like h.Add. It returns the canonical name, and all lines
// that h now has with that name.
func (c *copier) addLine(h http.Header, name, line []byte) field {
	f := field{name: http.CanonicalHeaderKey(c.bytes(name))}
	if earlier, ok := h[f.name]; ok {
		f.lines = append(earlier, c.bytes(line))
	} else {
		n := len(c.lines)
		c.lines = append(c.lines, c.bytes(line))
		f.lines = c.lines[n : n+1 : n+1] // an append must not overwrite the next header
	}
	h[f.name] = f.lines
	return f
}

// field is an entry of an http.Header.
type field struct {
	name  string
	lines []string
}

package httpmw_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
)

// The client decides whether it asks for an upgrade, and some libraries check the credentials only
// after they have hijacked the connection. So only a status that the limit has seen before makes it
// free.
func TestStatusOnAHijackedConnection(t *testing.T) {
	const refusal = "HTTP/1.1 401 Unauthorized\r\n\r\n"
	for name, x := range map[string]struct {
		before         http.HandlerFunc
		option         httpmw.Option
		charged, warns bool
	}{
		"no status": {func(http.ResponseWriter, *http.Request) {}, httpmw.OnlyStatus(401), true, true},
		"a status":  {func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusSwitchingProtocols) }, httpmw.OnlyStatus(401), false, false},
		"a cost":    {func(_ http.ResponseWriter, r *http.Request) { httpmw.SetCost(r.Context(), 0) }, httpmw.CostByHandler(), false, false},
	} {
		var log strings.Builder
		node, rule := newNode(t), bucket.MustRule("login", "5/hour fixed")
		h := httpmw.New(node, everybody, logTo(&log)).With(rule, x.option).Wrap(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			x.before(w, r)
			conn, _, err := w.(http.Hijacker).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			fmt.Fprint(conn, refusal)
		}))
		if got := upgrade(t, h); !strings.HasSuffix(got, refusal) {
			t.Errorf("%s: upgrade() = %q, want the suffix %q", name, got, refusal)
		}
		charged, warns := remaining(t, node, rule, "everybody") == 4, strings.Contains(log.String(), "has hijacked")
		if charged != x.charged || warns != x.warns {
			t.Errorf("%s: charged %t, log %q; want charged %t, warning %t", name, charged, log.String(), x.charged, x.warns)
		}
	}
}

// upgrade asks h for an upgrade. It returns the whole response, after h has returned.
func upgrade(t *testing.T, h http.Handler) string {
	returned := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer close(returned)
		h.ServeHTTP(w, r)
	}))
	defer server.Close()
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	setup.Must(t, err)
	defer conn.Close()
	fmt.Fprint(conn, "GET / HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n")
	response, err := io.ReadAll(conn)
	setup.Must(t, err)
	<-returned
	return string(response)
}

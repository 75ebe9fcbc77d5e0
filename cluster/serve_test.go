package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/internal/testutil/size"
)

// Streams outlast the shutdown of serve, which Example_leave uses. Their users get their
// slots on another replica as soon as serve has returned. The recipe opens a real port, so this test
// runs in real time.
func TestServeFreesTheSlotsOfStreams(t *testing.T) {
	size.Long(t)
	t.Parallel()
	const users = 20 // enough for both replicas to own some of the keys
	staying := startReplica(t)
	stopping, address := startReplica(t, staying.Status().Address), freeAddress(t)
	other := httptest.NewServer(limitedStream(staying))
	t.Cleanup(other.Close)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	served := make(chan error, 1)
	go func() { served <- serve(ctx, address, stopping, limitedStream(stopping)) }()
	awaitPort(t, address)

	// connect opens a stream for each user, until the end of the test.
	connect := func(url string, want int) {
		t.Helper()
		statuses := map[int]int{}
		for user := range users {
			request, _ := http.NewRequestWithContext(t.Context(), "GET", url, nil)
			request.Header.Set("X-User", fmt.Sprint(user))
			response, err := http.DefaultClient.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { response.Body.Close() })
			statuses[response.StatusCode]++
		}
		if statuses[want] != users {
			t.Fatalf("status counts of %s = %v, want only %d", url, statuses, want)
		}
	}
	connect("http://"+address, http.StatusOK)
	connect(other.URL, http.StatusTooManyRequests)
	stop()
	if err := <-served; !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("serve() = %v, want the timeout of Shutdown", err)
	}
	connect(other.URL, http.StatusOK)
}

// limitedStream serves one endless response to each user.
func limitedStream(node *cluster.Node) http.Handler {
	stream := func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}
	return httpmw.New(node, httpmw.Header("X-User")).Rule("streams", "1 concurrent").Wrap(http.HandlerFunc(stream))
}

// startReplica starts a replica on real sockets, and waits until it is ready. Its long timeout keeps
// the failure policy out of the test on a busy machine.
func startReplica(t *testing.T, seeds ...string) *cluster.Node {
	node, err := cluster.Start(t.Context(), cluster.Config{Bind: "127.0.0.1:0", Seeds: seeds, RequestTimeout: 5 * time.Second, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	if err := node.WaitReady(t.Context()); err != nil {
		t.Fatal(err)
	}
	return node
}

func freeAddress(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func awaitPort(t *testing.T, address string) {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		if conn, err := net.Dial("tcp", address); err == nil {
			conn.Close()
			return
		}
	}
	t.Fatalf("nothing listens at %s", address)
}

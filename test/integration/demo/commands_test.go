package demo

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/test/integration/internal/program"
)

func TestRunDemo(t *testing.T) {
	path := program.BuildDemo(t)
	p := program.Start(t, exec.Command(path, "-listen", "127.0.0.1:0", "-replicas", "2"))
	address := p.Printed(`load balancer +http://(\S+)\s`)
	front := "http://" + address
	p.Printed(`(replica-2 +http://.*gossip)`)
	if curls := p.Printed(`(?s)(curl.*curl.*curl.*Ctrl-C)`); !strings.Contains(curls, address) {
		t.Errorf("the curl lines have another address than %s:\n%s", address, curls)
	}
	get(front+"/readyz").want(t, 200)
	get(p.Printed(`dashboard +(http://\S+/_shoal/)`)).want(t, 200)
	get(front+"/_shoal/api/nothing").want(t, 404)

	load := exec.Command(path, "load", "-target", front, "-rate", "200", "-keys", "3", "-limit", "20/second", "-duration", "300ms")
	if report := program.Must(t, load); !strings.Contains(report, "admitted over the limit: 0") {
		t.Errorf("want no request over the limit:\n%s", report)
	}

	idle := idleConnection(t, address)
	interrupt(t, p)
	if _, err := io.ReadAll(idle); err != nil {
		t.Errorf("ReadAll(idle connection) = %v, want the balancer to close the connection", err)
	}
}

// idleConnection returns a connection on which a server has answered one request.
func idleConnection(t *testing.T, address string) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(program.WaitTimeout))
	fmt.Fprintf(conn, "GET /healthz HTTP/1.1\r\nHost: %s\r\n\r\n", address)
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestDefaultPortIsTaken(t *testing.T) {
	if taken, err := net.Listen("tcp", "127.0.0.1:8080"); err == nil { // or another program has it
		defer taken.Close()
	}
	p := program.Start(t, exec.Command(program.BuildDemo(t), "-replicas", "1"))
	get(p.Printed(`dashboard +(http://\S+/_shoal/)`)).want(t, 200)
	interrupt(t, p)
}

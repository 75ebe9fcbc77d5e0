package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// TestMain runs a replica in the processes that the test starts.
func TestMain(m *testing.M) {
	if os.Getenv("REPLICA") == "" {
		os.Exit(m.Run())
	}
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

const limit = 1000

var rule = bucket.MustRule("api", fmt.Sprint(limit, "/720h fixed"))

// serve runs a replica until SIGTERM. Its answers to HTTP requests are JSON.
func serve() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	config, err := cluster.ConfigFromEnv()
	if err != nil {
		return err
	}
	node, err := cluster.Start(ctx, config)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	handle := func(pattern string, f func(key string) (any, error)) {
		http.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			result, err := f(r.PathValue("key"))
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
			_ = json.NewEncoder(w).Encode(result)
		})
	}
	handle("/take/{key}", func(key string) (any, error) {
		d, err := node.Take(ctx, rule, key, 1)
		return decision{d.Remaining, d.Degraded, node.Owner(rule, key)}, err
	})
	handle("/set/{key}", func(by string) (any, error) { return nil, node.SetRule(bucket.MustRule("other", "1/day"), "2/day", by) })
	handle("/state", func(string) (any, error) {
		m := node.Metrics()
		return state{m.Ready, m.Members, m.Ownership, m.Settings}, nil
	})
	go http.Serve(listener, nil)
	fmt.Println(node.GossipAddress(), listener.Addr())
	<-ctx.Done()
	return node.Close(ctx)
}

type decision struct {
	Remaining int64
	Degraded  bool
	Owner     string
}

type state struct {
	Ready     bool
	Members   int
	Ownership cluster.OwnershipMetrics
	Settings  []cluster.Setting
}

// process is a running replica.
type process struct {
	*exec.Cmd
	t                  *testing.T
	name, gossip, http string
}

func start(t *testing.T, program, name string, env ...string) *process {
	p := &process{Cmd: exec.CommandContext(t.Context(), program), t: t, name: name}
	p.Env = slices.Concat(os.Environ(), env, []string{"REPLICA=1", "SHOAL_NAME=" + name, "SHOAL_BIND=127.0.0.1:0", "SHOAL_REQUEST_TIMEOUT=5s"})
	p.Stderr = t.Output()
	out, err := p.StdoutPipe()
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	t.Cleanup(func() { _ = p.Wait() }) // the end of the test's context kills the process
	if _, err := fmt.Fscan(out, &p.gossip, &p.http); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return p
}

// get sends a request to a replica, and decodes the answer.
func get[T any](p *process, path string) (result T) {
	p.t.Helper()
	response, err := http.Get("http://" + p.http + path)
	if err != nil {
		p.t.Fatal(err)
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	if err := json.Unmarshal(body, &result); err != nil {
		p.t.Fatalf("%s: %s: %s", p.name, path, body)
	}
	return result
}

// await waits until the state of a replica is as wanted, and returns it.
func (p *process) await(what string, isWanted func(state) bool) state {
	p.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		s := get[state](p, "/state")
		if isWanted(s) {
			return s
		}
		if time.Now().After(end) {
			p.t.Fatalf("%s waits for %s: %+v", p.name, what, s)
		}
	}
}

// stop ends replicas at the same time, as a deploy does.
func stop(replicas ...*process) {
	for _, p := range replicas {
		if err := p.Process.Signal(syscall.SIGTERM); err != nil {
			p.t.Fatal(err)
		}
	}
	for _, p := range replicas {
		if err := p.Wait(); err != nil {
			p.t.Fatalf("%s: %v", p.name, err)
		}
	}
}

// crash kills a replica as soon as its standbys have all changes.
func (p *process) crash() {
	before := p.await("its copies", func(s state) bool { return s.Ownership.CopyLag == 0 })
	// The next copy has one more change, and all that are earlier.
	for i := 0; get[decision](p, fmt.Sprint("/take/marker", i)).Owner != p.name; i++ {
	}
	p.await("its copies", func(s state) bool {
		return s.Ownership.CopyLag == 0 && s.Ownership.CopiedBytes > before.Ownership.CopiedBytes
	})
	_ = p.Process.Kill()
	_ = p.Wait()
}

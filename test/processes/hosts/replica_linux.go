package hosts

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/shoal-dev/shoal/cluster"
)

// setupVariable is the environment variable with the setup of a replica.
const setupVariable = "SHOAL_HOSTS_REPLICA"

// setup is the configuration of a replica.
type setup struct {
	Name, Journal string
	Snapshots     string // a folder
	Secret        []byte
	addressing
}

// addressing says how a replica is reached, and finds others.
type addressing struct {
	Bind, Advertise string
	Seeds           []string
}

// command is a command to a replica. The replies come in the order of the commands.
type command struct {
	Do       string // a case in handle
	Scenario int    // load
	Part     int    // load and the stories: the number of this replica
	Tokens   int64  // the quotas: see useQuotas and checkQuotas
}

// reply is the reply to a command.
type reply struct {
	Error     string
	Members   []cluster.Member // state, also for the other fields
	Hash      uint64
	Ownership cluster.OwnershipMetrics
	Ready     bool
	Snapshots cluster.SnapshotMetrics
	Settled   bool // no partition is moving, and the standbys have all changes but the latest
}

// runReplica runs a replica, and handles commands until the input ends.
func runReplica(text string, in io.Reader, out io.Writer) error {
	var o setup
	if err := json.Unmarshal([]byte(text), &o); err != nil {
		return fmt.Errorf("%s: %w", setupVariable, err)
	}
	j, err := openJournal(o.Journal)
	if err != nil {
		return err
	}
	node, err := cluster.Start(context.Background(), cluster.Config{
		Name: o.Name, Cluster: "hosts", Bind: o.Bind, Advertise: o.Advertise, Seeds: o.Seeds, Secret: o.Secret,
		Snapshots: cluster.Dir(o.Snapshots),
		Log:       slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if err != nil {
		return err
	}
	go watch(j)
	r := &replica{node: node, journal: j}
	lines, replies := bufio.NewScanner(in), json.NewEncoder(out)
	for lines.Scan() {
		var c command
		if err := json.Unmarshal(lines.Bytes(), &c); err != nil {
			return err
		}
		if err := replies.Encode(r.handle(c)); err != nil {
			return err
		}
	}
	return lines.Err()
}

// replica is a node that handles commands.
type replica struct {
	node    *cluster.Node
	journal *journal
	load    *load // nil if no load runs
}

func (r *replica) handle(c command) (a reply) {
	var err error
	switch c.Do {
	case "state":
		m := r.node.Metrics()
		o := m.Ownership
		a.Members, a.Hash, a.Ready = r.node.Members(), m.TableHash, m.Ready
		a.Settled = o.Sending+o.Uncertain == 0 && o.CopyLag < 2*replication
		a.Ownership, a.Snapshots = o, m.Snapshots
	case "load":
		r.load = startLoad(r.node, r.journal, c.Scenario, c.Part)
	case "stop":
		r.endLoad()
	case "begin stories":
		err = beginStories(r.node, c.Part)
	case "check stories": // at each replica
		err = checkStories(-1, r.node.Peek)
	case "end stories":
		err = checkStories(c.Part, r.node.Take)
	case "use quotas":
		err = useQuotas(r.node, c.Tokens)
	case "check quotas":
		err = checkQuotas(r.node, c.Tokens)
	case "close": // the load continues meanwhile
		if r.load != nil {
			r.load.closing.Store(true)
		}
		err = r.node.Close(context.Background())
		r.endLoad()
	default:
		err = fmt.Errorf("unknown command %q", c.Do)
	}
	if err != nil {
		a.Error = err.Error()
	}
	return a
}

func (r *replica) endLoad() {
	if r.load != nil {
		r.load.stop()
		r.load = nil
	}
}

// pulse is the time between two looks at the clock.
const pulse = 5 * time.Millisecond

// watch notes in the journal when the process stood still.
func watch(j *journal) {
	for {
		woke := clock() + int64(pulse)
		time.Sleep(pulse)
		if clock()-woke > int64(pulse) {
			j.stall(woke)
		}
	}
}

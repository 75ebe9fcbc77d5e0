//go:build unix

// Command idle measures the CPU time of replicas without requests, beside bare memberlist with the
// same rate of probes:
//
//	go run -C test/integration ./processes/idle                     # 1, 3 and 10 replicas, five runs of 10 s each
//	go run -C test/integration ./processes/idle -sizes 3 -runs 1
//
// Each replica is a process of its own, and all run on this machine. The runs of both kinds
// alternate, so that other programs disturb both alike. The program fails if Shoal takes more than
// 0.4 % of a core above memberlist.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

const settleDelay = 6 * time.Second // replicas check the new view for some seconds

// maxDifference is the bound for Shoal above memberlist, in percent of a core. An idle replica
// wakes four times a second to notice pauses, and on a virtual machine each time costs up to
// 0.05 %. A further loop that wakes ten times a second exceeds the bound there.
const maxDifference = 0.4

func main() {
	child.Main(new(Replica))
	sizes := flag.String("sizes", "1,3,10", "`numbers` of replicas")
	runs := flag.Int("runs", 5, "runs for each number and kind")
	during := flag.Duration("time", 10*time.Second, "time of a run")
	flag.Parse()
	fmt.Println("CPU time of one idle replica, in percent of a core")
	fmt.Printf("%8s %8s %10s %10s\n", "replicas", "Shoal", "memberlist", "difference")
	worst := 0.0
	for size := range strings.SplitSeq(*sizes, ",") {
		n, err := strconv.Atoi(size)
		if err != nil || n < 1 {
			log.Fatalf("-sizes: %q is no number of replicas", size)
		}
		var mean [2]float64
		for range *runs {
			for i, start := range []string{"Start", "StartMemberlist"} {
				percent, err := measure(start, n, *during)
				if err != nil {
					log.Fatal(err)
				}
				mean[i] += percent / float64(*runs)
			}
		}
		fmt.Printf("%8d %8.2f %10.2f %10.2f\n", n, mean[0], mean[1], mean[0]-mean[1])
		worst = max(worst, mean[0]-mean[1])
	}
	if worst > maxDifference {
		log.Fatalf("Shoal takes %.2f %% of a core more than memberlist, but may take %.1f %%", worst, maxDifference)
	}
}

// measure starts n processes by a method of Replica, and returns the CPU time of a process in
// percent of a core.
func measure(start string, n int, during time.Duration) (percent float64, err error) {
	var all []*child.Process
	var seeds []string
	for i := range n {
		p, err := child.Start(context.Background(), fmt.Sprint("replica-", i))
		if err != nil {
			return 0, err
		}
		defer p.Kill()
		address, err := child.Call[replica.Config, string](p, start, replica.Config{Name: p.Name, Seeds: seeds, LogLevel: replica.Quiet})
		if err != nil {
			return 0, err
		}
		all = append(all, p)
		if i == 0 {
			seeds = []string{address}
		}
	}
	time.Sleep(settleDelay)
	before, err := cpuTime(all)
	if err != nil {
		return 0, err
	}
	time.Sleep(during)
	after, err := cpuTime(all)
	return 100 * float64(after-before) / float64(during) / float64(n), err
}

func cpuTime(all []*child.Process) (sum time.Duration, err error) {
	each, err := child.CallAll[child.None, time.Duration](all, "CPUTime", child.Same(child.None{}))
	for _, used := range each {
		sum += used
	}
	return sum, err
}

// Replica has the methods that the parent process calls.
type Replica struct{ replica.Server }

// StartMemberlist is like Start, but starts bare memberlist.
func (*Replica) StartMemberlist(r replica.Config, address *string) error {
	c := memberlist.DefaultLANConfig()
	c.Name, c.BindAddr, c.BindPort, c.LogOutput = r.Name, "127.0.0.1", 0, io.Discard
	c.ProbeInterval, c.ProbeTimeout = 200*time.Millisecond, 100*time.Millisecond // as in package membership
	list, err := memberlist.Create(c)
	if err != nil {
		return err
	}
	*address = list.LocalNode().Address()
	_, err = list.Join(r.Seeds)
	return err
}

// CPUTime returns the CPU time of the process so far.
func (*Replica) CPUTime(_ child.None, used *time.Duration) error {
	var u syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	*used = time.Duration(u.Utime.Nano() + u.Stime.Nano())
	return err
}

//go:build unix

// Command idle measures the CPU time of replicas without requests, beside bare memberlist with the same
// rate of probes:
//
//	go run ./test/processes/idle                     # 1, 3 and 10 replicas, five runs of 10 s each
//	go run ./test/processes/idle -sizes 3 -runs 1
//
// Each replica is a process of its own, and all run on this machine. The runs of both kinds alternate,
// so that other programs disturb both alike. The program fails if Shoal takes more than 0.2 % of a core above
// memberlist.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoal-dev/shoal/cluster"
)

const settleTime = 6 * time.Second // replicas check the new view for some seconds

// maxDifference is the bound for Shoal above memberlist, in percent of a core.
const maxDifference = 0.2

func main() {
	sizes := flag.String("sizes", "1,3,10", "`numbers` of replicas")
	runs := flag.Int("runs", 5, "runs for each number and kind")
	during := flag.Duration("time", 10*time.Second, "time of a run")
	child := flag.String("child", "", "internal: the kind of this process")
	seed := flag.String("seed", "", "internal: the address of another process")
	flag.Parse()
	if *child != "" {
		if err := serve(kinds[*child], *seed); err != nil {
			log.Fatal(err)
		}
		return
	}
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
			for i, kind := range []string{"shoal", "memberlist"} {
				percent, err := measure(kind, n, *during)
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

// measure starts n processes of a kind, and returns the CPU time of a process in percent of a core.
func measure(kind string, n int, during time.Duration) (percent float64, err error) {
	var all []*process
	defer func() {
		for _, p := range all {
			p.stop()
		}
	}()
	seed := ""
	for range n {
		p, err := startProcess(kind, seed)
		if err != nil {
			return 0, err
		}
		all = append(all, p)
		if seed == "" {
			seed = p.address
		}
	}
	time.Sleep(settleTime)
	before, err := cpuTime(all)
	if err != nil {
		return 0, err
	}
	time.Sleep(during)
	after, err := cpuTime(all)
	return 100 * float64(after-before) / float64(during) / float64(n), err
}

// process is a replica. The process answers each line on stdin with its CPU time, and ends with stdin.
type process struct {
	cmd     *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Scanner
	address string
}

func startProcess(kind, seed string) (*process, error) {
	p := &process{cmd: exec.Command(os.Args[0], "-child", kind, "-seed", seed)}
	p.cmd.Stderr = os.Stderr
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	p.out = bufio.NewScanner(out)
	p.address, err = p.line()
	return p, err
}

func (p *process) line() (string, error) {
	if !p.out.Scan() {
		return "", fmt.Errorf("process %d has ended", p.cmd.Process.Pid)
	}
	return p.out.Text(), nil
}

func (p *process) stop() {
	_ = p.in.Close()
	_ = p.cmd.Wait()
}

func cpuTime(all []*process) (sum time.Duration, err error) {
	for _, p := range all {
		if _, err := fmt.Fprintln(p.in); err != nil {
			return 0, err
		}
		text, err := p.line()
		if err != nil {
			return 0, err
		}
		used, err := time.ParseDuration(text)
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

// kinds are the functions that start a replica and return its address.
var kinds = map[string]func(seed string) (address string, err error){
	"shoal": func(seed string) (string, error) {
		c := cluster.Config{Bind: "127.0.0.1:0", Secret: []byte("S3cret of idle replicas")}
		if seed != "" {
			c.Seeds = []string{seed}
		}
		node, err := cluster.Start(context.Background(), c)
		if err != nil {
			return "", err
		}
		return node.GossipAddress(), nil
	},
	"memberlist": func(seed string) (string, error) {
		c := memberlist.DefaultLANConfig()
		c.Name, c.BindAddr, c.BindPort, c.LogOutput = strconv.Itoa(os.Getpid()), "127.0.0.1", 0, io.Discard
		c.ProbeInterval, c.ProbeTimeout = 200*time.Millisecond, 100*time.Millisecond // as in package membership
		list, err := memberlist.Create(c)
		if err == nil && seed != "" {
			_, err = list.Join([]string{seed})
		}
		if err != nil {
			return "", err
		}
		return list.LocalNode().Address(), nil
	},
}

// serve starts a replica, and answers the parent process.
func serve(start func(seed string) (string, error), seed string) error {
	address, err := start(seed)
	if err != nil {
		return err
	}
	fmt.Println(address)
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			return err
		}
		fmt.Println(time.Duration(u.Utime.Nano() + u.Stime.Nano()))
	}
	return nil
}

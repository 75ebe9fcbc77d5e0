// The race detector multiplies the memory of a process.

//go:build !race

package main

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"sort"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoal-dev/shoal/contrib/envoyrls"
	"github.com/shoal-dev/shoal/internal/testutil/setup"
	"github.com/shoal-dev/shoal/internal/testutil/size"
	"github.com/shoal-dev/shoal/internal/yamltext"
)

// pod has the settings of deploy/sidecar.yaml, in MiB.
type pod struct{ limit, goLimit, buckets int }

func shippedPod(t *testing.T) pod {
	manifest, err := os.ReadFile("../../deploy/sidecar.yaml")
	setup.Must(t, err)
	return pod{
		limit:   numberIn(t, manifest, `limits: \{memory: (\d+)Mi\}`),
		goLimit: numberIn(t, manifest, `GOMEMLIMIT, value: (\d+)MiB`),
		buckets: numberIn(t, manifest, `SHOAL_MAX_MEMORY, value: (\d+)Mi`) * 9 / 8, // with the shared buckets
	}
}

func numberIn(t *testing.T, text []byte, pattern string) int {
	t.Helper()
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("no match for %s", pattern)
	}
	n, err := strconv.Atoi(string(match[1]))
	setup.Must(t, err)
	return n
}

// inPod is a variable that tells a test that it runs as the child process whose memory is measured.
const inPod = "TEST_RUNS_IN_THE_POD"

// command returns a command that runs the test again, as a child process with the pod's settings.
func (p pod) command(t *testing.T, args ...string) *exec.Cmd {
	command := exec.CommandContext(t.Context(), os.Args[0], append([]string{"-test.run=^" + t.Name() + "$", "--"}, args...)...)
	command.Env = append(os.Environ(), inPod+"=1", fmt.Sprintf("GOMEMLIMIT=%dMiB", p.goLimit))
	return command
}

// fullBuckets takes as much memory as the pod's buckets can, without the million requests that fill them.
func (p pod) fullBuckets() []byte { return bytes.Repeat([]byte{1}, p.buckets<<20) }

// checkPeak checks the peak memory of a process, given its /proc/PID/status. The pages of the program's file
// don't count, because the kernel drops those before it kills a container.
func (p pod) checkPeak(t *testing.T, what string, status []byte) {
	t.Helper()
	peak := (numberIn(t, status, `VmHWM:\s*(\d+) kB`) - numberIn(t, status, `RssFile:\s*(\d+) kB`)) >> 10
	t.Logf("%s: %d MiB", what, peak)
	if peak > p.limit {
		t.Errorf("%s: the peak is %d MiB, want at most the pod's %d MiB", what, peak, p.limit)
	}
}

// A shape is a file with any number of entries. A # in an entry stands for the entry's number.
type shape struct{ name, head, entry, tail string }

// largest returns the largest file of the shape that isn't too large.
func (s shape) largest() string {
	text := []byte(s.head + s.tail)
	var ends []int // of the first n entries
	for len(text) <= yamltext.MaxSize && len(ends) <= 100_000 {
		ends = append(ends, len(text))
		text = append(text, strings.ReplaceAll(s.entry, "#", strconv.Itoa(len(ends)))...)
	}
	tooMany := sort.Search(len(ends), func(n int) bool { return yamltext.CheckSize(text[:ends[n]]) != nil })
	return s.head + string(text[ends[0]:ends[tooMany-1]]) + s.tail
}

func letters(n int) string { return strings.Repeat("x", n) }

// wrongFiles are the texts that cost the YAML library most: those with the most elements, and the longest.
var wrongFiles = []shape{
	{"keys without values", "{", "a#,", "}"},
	{"unknown fields", "", "a#:\n", ""},
	{"one long value", "rules: ", letters(1000), "\n"},
}

// tooDense has fewer than MaxSize bytes, and would take gigabytes to parse.
func tooDense() string { return "[" + strings.Repeat("a,", yamltext.MaxSize/2-1) + "]" }

// The sidecar has full buckets, and the largest files replace each other.
func TestLargestRulesFilesFitThePod(t *testing.T) {
	size.Long(t)
	pod := shippedPod(t)
	if os.Getenv(inPod) != "" {
		defer runtime.KeepAlive(pod.fullBuckets())
		setup.Must(t, run(t.Context(), flag.Args(), os.Stdout, os.Stderr))
		return
	}
	const head = "rules:\n  edge/tenant: 99999/hour\n"
	manyRules := func(prefix string) shape {
		return shape{"rules", head, "  " + prefix + "#: 5 per day\n", ""}
	}
	rulesFiles := []shape{
		manyRules("b"), // each rule differs from those in force, so that a reload can reuse none
		{"long exceptions", head + "exceptions:\n  edge/tenant:\n", "    " + letters(1000) + "#: 5 per hour\n", ""},
		{"deep rules for Envoy", head, "  r#" + strings.Repeat("/a", 120) + ": 5/day\n", ""},
		{"JSON", `{"rules": {"edge/tenant": "99999/hour"`, `, "a#": "5 per day"`, "}}"},
		manyRules("c"),
	}
	path, log := write(t, manyRules("a").largest()), new(output)
	sidecar := pod.command(t, "-rules", path, "-no-token", "-listen", "127.0.0.1:0", "-ops", "127.0.0.1:0", "-envoy", "127.0.0.1:0")
	sidecar.Stderr = log
	setup.Must(t, sidecar.Start())
	t.Cleanup(func() { _ = sidecar.Wait() })
	envoy := log.address(t, "envoy")

	reload := func(name, text, message string) {
		before := strings.Count(log.String(), message)
		setup.Must(t, os.Rename(write(t, text), path))
		setup.Must(t, sidecar.Process.Signal(syscall.SIGHUP))
		await(t, message+" for "+name, func() bool { return strings.Count(log.String(), message) > before })
		askEnvoy(t, envoy, insecure.NewCredentials()) // builds the index of the new rules
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", sidecar.Process.Pid))
		setup.Must(t, err)
		pod.checkPeak(t, "after "+name, status)
	}
	for _, s := range rulesFiles {
		reload(s.name, s.largest(), "new rules are in force")
	}
	for _, s := range wrongFiles {
		reload(s.name, s.largest(), "the new rules are invalid")
	}
	reload("too many entries", tooDense(), "is over 16 MiB")
}

// A Go service with the same pod keeps its configuration while it loads the next one.
func TestLargestEnvoyConfigsFitThePod(t *testing.T) {
	size.Long(t)
	pod := shippedPod(t)
	if os.Getenv(inPod) != "" {
		defer runtime.KeepAlive(pod.fullBuckets())
		var inForce *envoyrls.Config
		for _, path := range flag.Args() {
			next, err := envoyrls.LoadConfig(path)
			inForce = cmp.Or(next, inForce)
			fmt.Println("valid:", err == nil)
		}
		runtime.KeepAlive(inForce)
		status, err := os.ReadFile("/proc/self/status")
		setup.Must(t, err)
		fmt.Printf("%s", status)
		return
	}
	const head, limit = "domain: d\ndescriptors:\n", "  rate_limit:\n    unit: day\n    requests_per_unit: 5\n"
	valid := []shape{
		{"limits", head, "- key: a#\n" + limit, ""},
		{"keys", head, "- key: a#\n", ""},
	}
	var paths []string
	for _, s := range append(valid, wrongFiles...) {
		paths = append(paths, write(t, s.largest()))
	}
	paths = append(paths, write(t, tooDense()))
	out, err := pod.command(t, paths...).CombinedOutput()
	if want := strings.Repeat("valid: true\n", len(valid)) + strings.Repeat("valid: false\n", len(paths)-len(valid)); err != nil || !bytes.HasPrefix(out, []byte(want)) {
		t.Fatalf("the process ended with %v, and printed\n%s\nwant\n%s", err, out, want)
	}
	pod.checkPeak(t, "after all files", out)
}

// Replay runs go test with a patched runtime that makes tests in simulated time deterministic. Run
// it in the root of the repository:
//
//	go run tools/replay/main.go ./test/sim -v -run Random -first 7
//	go run tools/replay/main.go ./test/sim -v -run SeedsReplay -seeds 50   tests this tool
//
// Each value of the environment variable REPLAY_ORDER gives a different goroutine schedule. The
// schedule also depends on the code, the release of Go and the architecture, so a fix still needs
// its own regression test. The tests run on one core, and goroutines switch only where they wait,
// so replay finds no data race.
//
// The runtime patches go into an overlay, so no file changes, but the first run builds all packages
// again. The go command allows no overlay for a toolchain that it has downloaded itself. The edits
// fit Go 1.26. If one doesn't fit another release, the tool names it.
package main

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

var (
	//go:embed runtime.go.txt
	scheduler string
	//go:embed maps.go.txt
	hashes string
)

// edit replaces a text in the files below GOROOT/src that match a pattern. In after, § stands for
// the old text. An edit without an old text appends.
type edit struct{ files, before, after string }

var edits = []edit{
	// The order of goroutines, of the cases of a select, and of timers.
	{"runtime/synctest.go", "", scheduler},
	{"runtime/synctest.go", "bubble := &synctestBubble{", "replayBegin(); defer replayEnd(); §"},
	{"runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "§ if replayPut(gp, false) { return }"},
	{"runtime/proc.go", "if preempted && sched.gcwaiting.Load() {", "if !preempted && replayPut(gp, true) {} else §"},
	{"runtime/proc.go", "// Poll network.\n", "if gp := replayNext(); gp != nil { return gp, false, false } §"},
	// The runtime may interrupt a goroutine that clears a large allocation. Treat that as a preemption, which
	// changes no order, rather than as a call of runtime.Gosched.
	{"runtime/proc.go", "\t}\n\tgoschedImpl(gp, false)", "\t}\n\tgoschedImpl(gp, true)"},
	// A select arms its timers in the order of their channels' addresses, which varies between runs. Arm them
	// in the order in which it polls the cases instead.
	{"runtime/select.go", "\tblockTimerChan(c)", ""},
	{"runtime/select.go", "// wait for someone to wake us up", "for _, i := range pollorder { if c := scases[i].c; c.timer != nil { blockTimerChan(c) } }"},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "uint32(replayRand()) % uint32(norder+1)"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(replayRand())"},
	// A sync.Mutex changes its order after a long wait in real time, and the garbage collector empties
	// each sync.Pool at an unpredictable time. So stop the mutexes' clock, and don't empty the pools.
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", "§ if replay.isOn { return 1 }"},
	{"runtime/mgc.go", "if poolcleanup != nil", "§ && !replay.isOn"},
	// Random numbers.
	{"math/rand/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.replayRand"},
	{"math/rand/v2/rand.go", "runtime_rand runtime.rand", "runtime_rand runtime.replayRand"},
	{"crypto/internal/sysrand/rand.go", "import (", `§ "math/rand/v2"`},
	{"crypto/internal/sysrand/rand.go", "func Read(b []byte) {", "§ for i := range b { b[i] = byte(rand.Uint32()) }; return"},
	// The iteration order of maps. A map reads the state of the random sequence without advancing it.
	// Otherwise a map that is created only in a process's first run, as by a sync.Once, would shift all
	// later random numbers, and a second run of the same seed would differ.
	{"runtime/rand.go", "func rand() uint64 {", "§ if getg().bubble != nil { return replayMix(^replay.draws) }"},
	{"runtime/alg.go", "bootstrapRand()", "replayMix(uint64(i+1))"},
	{"internal/runtime/maps/*.go", "typ.Hasher(", "replayHash(typ, "},
	{"internal/runtime/maps/map.go", "", hashes},
	{"internal/runtime/maps/table.go", "const maxTableCapacity = 1024", "const maxTableCapacity = 1 << 15"},
	{"internal/runtime/maps/table.go", "t.split(typ, m)", `if hasAddress(typ.Key) { fatal("replay: a map has too many pointers as keys") }; §`},
}

func main() {
	log.SetFlags(0)
	if err := run(os.Args[1:]); err != nil {
		log.Fatal("replay: ", err)
	}
}

func run(args []string) error {
	texts, err := editedFiles()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "replay")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	replaced := map[string]string{}
	for file, text := range texts {
		replaced[file] = filepath.Join(dir, fmt.Sprint(len(replaced), ".go"))
		if err := os.WriteFile(replaced[file], []byte(text), 0o600); err != nil {
			return err
		}
	}
	overlay := filepath.Join(dir, "overlay.json")
	list, _ := json.Marshal(map[string]any{"Replace": replaced}) // never fails for strings
	if err := os.WriteFile(overlay, list, 0o600); err != nil {
		return err
	}
	test := exec.Command("go", append([]string{"test", "-overlay", overlay, "-tags=replay", "-vet=off", "-count=1", "-cpu=1", "-parallel=1"}, args...)...)
	test.Stdout, test.Stderr = os.Stdout, os.Stderr
	return test.Run()
}

// editedFiles returns the new text of each file that changes.
func editedFiles() (map[string]string, error) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("go env GOROOT: %w", err)
	}
	texts := map[string]string{}
	for _, e := range edits {
		files, err := filepath.Glob(filepath.Join(strings.TrimSpace(string(root)), "src", e.files))
		if err != nil {
			return nil, err
		}
		fits := false
		for _, file := range files {
			original, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			if text := cmp.Or(texts[file], string(original)); strings.Contains(text, e.before) {
				texts[file], fits = e.apply(text), true
			}
		}
		if !fits {
			return nil, fmt.Errorf("in this release of Go, %s lacks %q; change edits in tools/replay/main.go", e.files, e.before)
		}
	}
	return texts, nil
}

func (e edit) apply(text string) string {
	if e.before == "" {
		return text + e.after
	}
	return strings.ReplaceAll(text, e.before, strings.ReplaceAll(e.after, "§", e.before))
}

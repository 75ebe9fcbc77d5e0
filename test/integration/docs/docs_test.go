// These tests compare the documentation and the rules for imports with the code.
package docs_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/test/sim"
)

// TestMain runs the tests in the root of the repository.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../.."); err != nil {
		panic(err)
	}
	m.Run()
}

// readFiles returns the texts of the files whose paths match a pattern.
func readFiles(t *testing.T, pattern string) map[string]string {
	t.Helper()
	files, paths := map[string]string{}, regexp.MustCompile(pattern)
	root, err := os.Getwd() // go test's cache misses the change of directory, so it needs absolute paths
	if err != nil {
		t.Fatal(err)
	}
	err = fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || !paths.MatchString(path) {
			return err
		}
		text, err := os.ReadFile(filepath.Join(root, path))
		files[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// inDocs calls check with the first group of each match of a pattern in the documentation.
func inDocs(t *testing.T, pattern string, minimum int, check func(page, found string)) {
	t.Helper()
	count := 0
	for page, text := range readFiles(t, `^([^/]+|(docs|contrib|examples)/.+)\.md$`) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			count++
			check(page, m[1])
		}
	}
	if count < minimum {
		t.Errorf("%s has only %d matches", pattern, count)
	}
}

// words removes comments, and the spaces between words.
func words(code string) string {
	code = regexp.MustCompile(`(?m)(^|\s)//.*`).ReplaceAllString(code, "")
	return strings.Join(strings.Fields(code), " ")
}

// exampleFiles matches the files from which the documentation takes its Go code.
const exampleFiles = `/example\w*_test\.go$|^examples/.*\.go$`

// Each block of Go code in the documentation is a part of an example, so the code compiles.
func TestDocsHaveTestedCode(t *testing.T) {
	var examples strings.Builder
	for _, text := range readFiles(t, exampleFiles) {
		examples.WriteString(words(text))
	}
	inDocs(t, "(?ms)^ *```go\n(.*?)^ *```$", 10, func(page, code string) {
		if !strings.Contains(examples.String(), words(code)) {
			t.Errorf("%s: no example has this code:\n%s", page, code)
		}
	})
}

// The first column of some tables has the text of a rule.
func TestDocsHaveValidLimits(t *testing.T) {
	inDocs(t, "(?m)^\\| (`(?:quota = )?\\d.*?`) \\|", 10, func(page, cell string) {
		for limits := range strings.SplitSeq(cell, ", ") {
			if _, err := bucket.ParseRule("docs", strings.Trim(limits, "`")); err != nil {
				t.Errorf("%s: ParseRule(%s): %v", page, limits, err)
			}
		}
	})
}

// A table says how many requests pass in the first and in the second minute.
func TestDocsKnowTheFirstMinutes(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		r := s.StartAlone()
		inDocs(s.T, "(?m)^\\| `(10/minute[ a-z0-9]*` \\| \\d+ \\| \\d+) \\|", 5, func(page, row string) {
			text, want, _ := strings.Cut(row, "` | ")
			rule := bucket.MustRule(text, text)
			var passed [2]int
			for i := range 1200 {
				if r.MustTake(rule, "alice", 1).Allowed {
					passed[i/600]++
				}
				time.Sleep(100 * time.Millisecond)
			}
			if got := fmt.Sprint(passed[0], " | ", passed[1]); got != want {
				s.Errorf("%s: %s admits %s in the first two minutes, want %s", page, text, got, want)
			}
		})
	})
}

// anchor returns the name that GitHub gives to a heading.
func anchor(heading string) string {
	heading = regexp.MustCompile(`[^\w\- ]`).ReplaceAllString(strings.ToLower(heading), "")
	return strings.ReplaceAll(heading, " ", "-")
}

// checkLink checks that the target of a link in source exists, and has the heading, if there is one.
func checkLink(t *testing.T, source, target, heading string) {
	t.Helper()
	if _, err := os.Stat(target); err != nil {
		t.Errorf("%s: broken link: %v", source, err)
		return
	}
	if heading == "" {
		return
	}
	text, _ := os.ReadFile(target)
	headings := regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(string(text), -1)
	if !slices.ContainsFunc(headings, func(h []string) bool { return anchor(h[1]) == heading }) {
		t.Errorf("%s: %s has no heading %s", source, target, heading)
	}
}

func TestDocsHaveValidLinks(t *testing.T) {
	inDocs(t, `\]\(([^)\s]+)\)`, 50, func(page, link string) {
		if strings.Contains(link, "://") {
			return
		}
		target, heading, _ := strings.Cut(link, "#")
		file := filepath.Join(filepath.Dir(page), target)
		if target == "" {
			file = page
		}
		checkLink(t, page, file, heading)
	})
}

// Comments, error messages, alerts and manifests name a page by its path in the repository.
func TestCodeHasValidLinks(t *testing.T) {
	link := regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	count := 0
	for file, text := range readFiles(t, `\.(go|html|proto|ya?ml)$|^deploy/`) {
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			count++
			checkLink(t, file, m[1], m[2])
		}
	}
	if count == 0 {
		t.Error("no link was found")
	}
}

// The files and directories in shell commands exist, and the program after "go run" has the flags.
func TestDocsHaveValidCommands(t *testing.T) {
	isPath := regexp.MustCompile(`^(\.|test/|cmd/|deploy/)`)
	check := func(page, line string) {
		words := strings.Fields(line)
		dir, program := ".", ""
		for i := 1; i < len(words); i++ {
			previous, word := words[i-1], words[i]
			path := filepath.Join(dir, strings.TrimSuffix(word, "/..."))
			_, err := os.Stat(path)
			switch {
			case program != "" && word[0] == '-' && !strings.Contains(program, strconv.Quote(word[1:])):
				t.Errorf("%s: %s: there is no flag %s", page, line, word)
			case isPath.MatchString(word) && previous != ">" && err != nil:
				t.Errorf("%s: %s: invalid path: %v", page, line, err)
			case previous == "cd", previous == "-C":
				dir = path
			case program == "" && isPath.MatchString(word) && slices.Contains(words[:i], "run"):
				files, _ := filepath.Glob(path + "/*.go")
				for _, file := range files {
					text, _ := os.ReadFile(file)
					program += string(text)
				}
			}
		}
	}
	inDocs(t, "(?s)(?:```sh\n|<!-- figures: |`)((?:go|bash|cd|docker|kubectl|head) .+?)(?:`| -->)", 20, func(page, commands string) {
		for line := range strings.Lines(commands) {
			line, _, _ = strings.Cut(line, " #")
			check(page, line)
		}
	})
}

package program

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Script joins the sh blocks in a part of the docs, to run them beside a clone named shoal.
//
// Until the first release, the docs must point the user's module at the clone. Afterwards they let
// "go mod tidy" download Shoal. Script then adds the replace directives itself, because the code
// under test isn't published.
func Script(t *testing.T, markdown string) string {
	t.Helper()
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(markdown, -1) {
		script.WriteString(block[1])
	}
	changelog, err := os.ReadFile(filepath.Join(Root(t), "CHANGELOG.md"))
	if err != nil {
		t.Fatal(err)
	}
	if isReleased := regexp.MustCompile(`(?m)^## \d`).Match(changelog); !isReleased {
		return script.String()
	}
	const useClone = "for m in '' /contrib/ginmw; do go mod edit -replace github.com/shoal-dev/shoal$m=../shoal$m; done\n"
	return strings.Replace(script.String(), "go mod tidy", useClone+"go mod tidy", 1)
}

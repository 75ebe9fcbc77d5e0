package docs_test

import (
	"regexp"
	"testing"

	"github.com/shoal-dev/shoal/contrib/credential"
)

// Somebody will copy a token or a password from the docs or a manifest, also where no shell expands
// it.
func TestDocsHaveNoUsableCredential(t *testing.T) {
	value := regexp.MustCompile(`(?:_TOKEN|_PASSWORD|[Tt]oken|[Pp]assword)(?:=|: | :?= |, value: | )(?:"([^"\n]+)"|([^\s"]+))|credential\.New\("([^"]+)"`)
	count := 0
	for file, text := range readFiles(t, `\.md$|^deploy/|/example\w*_test\.go$`) {
		for _, m := range value.FindAllStringSubmatch(text, -1) {
			count++
			if found := m[1] + m[2] + m[3]; credential.New(found).Check() == nil && !isCode(found) {
				t.Errorf("%s: %s would be accepted as a credential", file, found)
			}
		}
	}
	if count == 0 {
		t.Error("no credential was found")
	}
}

// isCode reports whether a text is a call of a Go function.
func isCode(text string) bool { return regexp.MustCompile(`^\w+\.\w+\(`).MatchString(text) }

package sqlstorage_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/contrib/sqlstorage"
)

// The tests with real databases are in test/integration/storage.

func TestOpenNamesAllMistakes(t *testing.T) {
	for _, namespace := range []string{"", "a\n", "ä", strings.Repeat("a", 129)} {
		_, err := sqlstorage.Open(t.Context(), nil, 0, namespace)
		for _, want := range []string{"db is nil", "dialect", "namespace"} {
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%q: the error lacks %q: %v", namespace, want, err)
			}
		}
	}
}

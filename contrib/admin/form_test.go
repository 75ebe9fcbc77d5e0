package admin_test

import (
	"net/http"
	"strings"
	"testing"
)

// A key that the page overlooked would make the change one for all keys.
func TestMisplacedKeyChangesNothing(t *testing.T) {
	s := newServer(t)
	s.want(s.ask("POST", "/limit", form("rule", "login", "customer", "acme", "limit", "0/hour", "until", "1h")), "unknown field")
	s.want(s.ask("POST", "/mode?key=acme", form("rule", "login", "mode", "off", "until", "1h")), "in the body")
	twice := form("rule", "login", "key", "acme", "until", "1h")
	twice.Add("key", "globex")
	s.want(s.ask("POST", "/block", twice), "send only one")
	if all := s.node.Overrides(); len(all) > 0 {
		t.Errorf("Overrides() = %v, want none", all)
	}
}

// A browser counts characters, so its form lets such a note through.
func TestLongNoteIsRefusedBeforeTheQuestion(t *testing.T) {
	s := newServer(t)
	s.take("alice")
	for _, path := range []string{"/block", "/reset"} {
		f := form("rule", "login", "key", "alice", "until", "1h", "note", strings.Repeat("ü", 101))
		s.want(s.browse(path, f), "note: has 202 bytes")
		f.Set("note", strings.Repeat("ü", 100))
		if w := s.ask("POST", path, f); w.Code != http.StatusOK {
			t.Errorf("POST %s with a 200-byte note = %d %s, want 200", path, w.Code, w.Body)
		}
	}
}

package middleware

import (
	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/exception"
	"github.com/shoal-dev/shoal/internal/middleware/keyfunc"
)

// exceptionCheckKey identifies the combination of a rule, its plan and a key function.
type exceptionCheckKey struct{ name, plan, source string }

// checkExceptions warns if the rule has an exception for a key that the key function never returns. For
// example, an exception for "acme" has no effect under Hashed, whose keys are hashes. Each rule is checked
// once, and again after its file was reloaded.
func (req *Request[R]) checkExceptions(rule *bucket.Rule, key *keyfunc.Key[R]) {
	tables := exception.Tables(rule)
	if len(tables) == 0 {
		return
	}
	use := exceptionCheckKey{rule.Name(), rule.Plan(), key.Source.Text}
	// Skip a list of exceptions that was already checked. The address of its first element identifies the
	// list. The rule's address wouldn't do: a rule and its LowPriority variant share one list, and requests
	// that alternate between them would check it again each time.
	if checked, _ := req.service.checkedExceptions.Load(use); checked == &tables[0] {
		return
	}
	req.service.checkedExceptions.Store(use, &tables[0])
	for _, table := range tables {
		for _, e := range table.List() {
			if !key.CanProduce(e.Key) { // don't log e.Key, which may be a credential
				req.service.WarnOnce(req, "an exception has no effect, because the key function never returns its key; look the client up on the admin page, and write the key that it shows",
					rule.Name(), "function", key.Source.Text, "exception", e.Change.String())
				return
			}
		}
	}
}

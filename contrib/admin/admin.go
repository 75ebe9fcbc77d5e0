// Package admin is a page and a small API for operators. It says whether the cluster is whole and why a
// customer is denied, and it resets and blocks keys and changes limits and modes.
//
//	handler, err := admin.New(node, admin.Options{Password: credential.New(os.Getenv("ADMIN_PASSWORD"))})
//	...
//	mux.Handle("/shoal/", http.StripPrefix("/shoal", handler))
//
// The page knows the limits that httpmw and grpcmw have made on the node, and their key functions. An
// operator enters what the customer has, such as an API key or an address, and the page makes the key as
// the route does. For a key function of your own the operator must enter its result, unless you set
// [Options.Find]. The page also knows how httpapi makes keys, but needs its rules in [Options.Rules].
//
// An operator can switch limits off, reset keys and read keys. So New demands a long [Options.Password], or a
// function that checks the session or the certificate of the operator. Wrong passwords are logged, but not slowed
// down, so nobody can lock the operators out. If possible, serve the handler on a port that is not public. A log
// has the name of the operator for each action.
//
//	GET  /            the page, which works without scripts
//	GET  /status      members, lost members and metrics
//	GET  /partitions  the owner and the standby of each partition
//	GET  /rules       the rules and their modes
//	GET  /top         the keys that stand out at this replica
//	GET  /overrides   the overrides in force, and those of the last week
//	POST /peek        key, and optionally rule and tokens: the usage and the decision, without a charge
//	POST /reset       rule, key: makes the buckets of the key full
//	POST /block       rule, key, time, label: denies the key for a time such as 10m
//	POST /end         id: ends an override
//	POST /mode        rule, mode: sets enforce, shadow or off for a day; an empty rule stands for all rules
//	POST /limit       rule, limit: changes the count and the burst of limits
//
// key is what the customer has. If a key function reads several parts of a request, give each by its name
// on the page, such as "field:address". Or give the finished key as exact, which a change of a bucket that all
// clients share requires; it may be empty.
//
// Responses are JSON, or the page for a browser, which asks before a dangerous change. Requests from pages
// of another origin are refused (http.CrossOriginProtection). Keys are only in the bodies of requests,
// because proxies log addresses.
//
// The page shows the cluster as this replica sees it, and works without the other replicas. For probes use
// Node.Ready.
package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
	"github.com/shoal-dev/shoal/contrib/credential"
	"github.com/shoal-dev/shoal/internal/bounded"
)

// Options configures the handler. Either Password or Authorize is required.
type Options struct {
	// Rules returns further rules that operators can see and change: those that the service gives to the
	// node itself, and those that RuleBy chooses. Rules is called for each request. Default: none.
	Rules func() []*bucket.Rule
	// Find returns the buckets of a customer, for key functions of the service and for rules of single
	// tenants. The page then has a field "customer", for an e-mail address or whatever Find accepts. The
	// operator sees the error. Default: no such field.
	Find func(ctx context.Context, customer string) ([]Bucket, error)
	// Password is the password of all operators. A browser asks for it, and for a name for the log
	// (RFC 7617). It must pass [credential.Secret.Check]; generate it with openssl rand -hex 32.
	Password credential.Secret
	// Authorize reports whether a request comes from an operator, in place of Password. Other requests
	// get 401. If an outer handler already checks the operator, Authorize may always return true.
	Authorize func(*http.Request) bool
	// Operator returns the name of the operator for the log. Default: the name that the browser has
	// asked for, or the common name of the client's certificate.
	Operator func(*http.Request) string
	// Log receives a record for each action, without the key, and up to 10 records a minute for wrong
	// passwords. Default: slog.Default().
	Log *slog.Logger
}

// maxForm is the largest size of a request body in bytes.
const maxForm = 64 << 10

type admin struct {
	node     *cluster.Node
	options  Options
	template *template.Template
	refusals *slog.Logger
}

// New returns the handler. The handler needs a path that ends with a slash, and http.StripPrefix.
// The error names everything that is missing or wrong.
func New(node *cluster.Node, o Options) (http.Handler, error) {
	if err := check(node, o); err != nil {
		return nil, err
	}
	if o.Authorize == nil {
		o.Authorize = func(r *http.Request) bool {
			_, given, _ := r.BasicAuth()
			return o.Password.Matches(given)
		}
	}
	if o.Rules == nil {
		o.Rules = func() []*bucket.Rule { return nil }
	}
	if o.Operator == nil {
		o.Operator = operator
	}
	if o.Log == nil {
		o.Log = slog.Default()
	}
	page, err := parsePage()
	if err != nil {
		return nil, fmt.Errorf("admin: %w", err)
	}
	a := &admin{node, o, page, bounded.Log(o.Log)}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) { a.page(w, r, http.StatusOK, view{}) })
	mux.HandleFunc("GET /status", a.show(func() any { return a.status() }))
	mux.HandleFunc("GET /partitions", a.show(func() any { return a.node.Status().Partitions() }))
	mux.HandleFunc("GET /rules", a.show(func() any { return a.rules() }))
	mux.HandleFunc("GET /top", a.show(func() any { return a.denied() }))
	mux.HandleFunc("GET /overrides", a.show(func() any { return append([]cluster.Override{}, a.node.Overrides()...) }))
	mux.HandleFunc("POST /end", a.do(a.end))
	mux.HandleFunc("POST /limit", a.do(a.setLimit))
	mux.HandleFunc("POST /mode", a.do(a.setMode))
	mux.HandleFunc("POST /peek", a.do(a.peek))
	mux.HandleFunc("POST /block", a.do(a.block))
	mux.HandleFunc("POST /reset", a.do(a.reset))
	return a.authorize(http.NewCrossOriginProtection().Handler(mux)), nil
}

func check(node *cluster.Node, o Options) error {
	var errs []error
	if node == nil {
		errs = append(errs, errors.New("admin: no node"))
	}
	switch err := o.Password.Check(); {
	case o.Authorize != nil && !o.Password.IsZero():
		errs = append(errs, errors.New("admin: both Options.Password and Options.Authorize are set; choose one"))
	case o.Authorize == nil && err != nil:
		errs = append(errs, fmt.Errorf("admin: Options.Password %w, or set Options.Authorize", err))
	}
	return errors.Join(errs...)
}

// authorize refuses requests of others than operators, and forbids caching and framing.
func (a *admin) authorize(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Cache-Control", "no-store")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'")
		if !a.options.Authorize(r) {
			if r.Header.Get("Authorization") != "" { // a browser first asks without a password
				a.refusals.WarnContext(r.Context(), "the page for operators has refused a password or a token", "address", r.RemoteAddr)
			}
			h.Set("WWW-Authenticate", `Basic realm="Shoal", charset="UTF-8"`)
			http.Error(w, "for operators only", http.StatusUnauthorized)
			return
		}
		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		next.ServeHTTP(w, r)
	})
}

// status is the response to GET /status.
type status struct {
	cluster.Status
	Metrics cluster.Metrics
}

func (a *admin) status() status {
	return status{a.node.Status(), a.node.Metrics()}
}

// rule is a rule in responses.
type rule struct {
	Name   string
	Limits []string
	Slack  int64 `json:",omitempty"`
	Mode   bucket.Mode
	Policy bucket.FailurePolicy
	// Text is the text in force, and Program the text without the changes of operators.
	Text, Program string
	// Allowed and Denied count the decisions at this replica, for all rules with the name.
	Allowed, Denied int64
}

func (a *admin) rules() []rule {
	all, decisions := []rule{}, a.node.Metrics().Decisions
	for _, program := range a.allRules() {
		r := a.node.InForce(program, "")
		text := strings.TrimSuffix(r.Text(), "; mode "+r.Mode().String())
		result := rule{Name: r.FullName(), Slack: r.Slack(), Mode: r.Mode(), Policy: r.FailurePolicy(), Text: text, Program: program.Text()}
		for _, l := range r.Limits() {
			result.Limits = append(result.Limits, l.String())
		}
		for _, d := range decisions {
			switch {
			case d.Rule != r.FullName():
			case d.Outcome == cluster.Denied:
				result.Denied += d.Count
			default:
				result.Allowed += d.Count
			}
		}
		all = append(all, result)
	}
	return all
}

// topKey is a cluster.TopKey in responses.
type topKey struct {
	Rule, Key        string
	IsCut            bool
	Count, Uncertain int64
}

func (a *admin) denied() []topKey {
	all := []topKey{}
	for _, top := range a.node.TopKeys() {
		for _, k := range top.Denied {
			all = append(all, topKey{k.Rule.FullName(), k.Key, k.IsCut, k.Count, k.Uncertain})
		}
	}
	return all
}

// show returns a handler that writes the result of f.
func (a *admin) show(f func() any) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, http.StatusOK, f()) }
}

// operator returns the name of a request's sender, or "".
func operator(r *http.Request) string {
	name, _, _ := r.BasicAuth()
	if name == "" && r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		name = r.TLS.PeerCertificates[0].Subject.CommonName
	}
	return name
}

// do returns a handler that runs an action, logs it, and writes its result. A browser gets the page, and
// must confirm a dangerous action.
func (a *admin) do(act action) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		name, operator := strings.TrimPrefix(r.URL.Path, "/"), cmp.Or(a.options.Operator(r), "an unknown operator")
		isBrowser := strings.Contains(r.Header.Get("Accept"), "text/html")
		p, err := prepare(act, r, operator)
		form := r.PostForm
		mustAsk := isBrowser && p.question != "" && !form.Has("confirmed")
		if mustAsk {
			a.page(w, r, http.StatusOK, view{Question: p.question, Action: name, Form: form})
			return
		}
		var outcome result
		if err == nil {
			outcome, err = p.run()
		}
		if err != nil {
			outcome = result{Error: bounded.Text(err.Error())}
		}
		attrs := append([]any{"operator", operator, "address", r.RemoteAddr, "action", name}, details(form, outcome, err)...)
		a.options.Log.LogAttrs(r.Context(), slog.LevelInfo, "an operator uses the limiter", bounded.Attrs(attrs...)...)
		if !isBrowser {
			writeJSON(w, statusOf(err), outcome)
			return
		}
		if customer := customerOf(form); name != "peek" && len(customer) > 0 {
			outcome.Buckets, _ = a.lookUp(r.Context(), customer, 1) // shows the effect; an error would hide the result
		}
		a.page(w, r, statusOf(err), view{result: outcome, Form: form})
	}
}

// details describes an action for the log. It has no key, which may be a credential.
func details(form url.Values, outcome result, err error) []any {
	rule := form.Get("rule")
	var more []any
	if b := outcome.block; b != nil {
		rule, more = b.Rule, []any{"label", b.Note}
	}
	if form.Has("limit") {
		more = append(more, "limit", form.Get("limit"))
	}
	return append([]any{"rule", rule, "mode", form.Get("mode"), "duration", form.Get("time"), "status", statusOf(err)}, more...)
}

func prepare(act action, r *http.Request, operator string) (plan, error) {
	if err := r.ParseForm(); err != nil {
		return plan{}, fmt.Errorf("invalid form: %w", err)
	}
	return act(r.Context(), r.PostForm, operator)
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v)
}

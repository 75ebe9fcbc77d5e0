// Package admin is a page and a small API for operators: the members of the cluster, the owners of
// the partitions, the rules and their modes, the keys that are denied most, and the buckets of a
// key.
//
//	handler, err := admin.New(node, admin.Options{
//		Rules:     func() []*bucket.Rule { return slices.Collect(file.Set().All()) },
//		Authorize: admin.Password(os.Getenv("ADMIN_PASSWORD")),
//	})
//	...
//	mux.Handle("/shoal/", http.StripPrefix("/shoal", handler))
//
// An operator can switch limits off, reset keys and read keys. So New demands a function Authorize:
// [Password], or a function that checks the session or the certificate of the operator. If possible,
// serve the handler on a port that is not public. A log has the name of the operator for each action.
//
//	GET  /            the page, which works without scripts
//	GET  /status      members and metrics
//	GET  /partitions  the owner and the standby of each partition
//	GET  /rules       the rules and their modes
//	GET  /denied      the keys that this replica has denied most
//	GET  /settings    the changes of rules that hold on all replicas
//	POST /mode        rule, mode: sets the mode enforce, shadow or off on all replicas; an empty rule
//	                  stands for all rules
//	POST /peek        rule, key, tokens: returns the decision of Take, without a charge
//	POST /block       rule, key, time: denies the key for a time such as 10m on all replicas
//	POST /reset       rule, key: makes the buckets of the key full on all replicas
//
// Responses are JSON, or the page for a browser. All changes are POST requests. Requests from pages
// of another origin are refused (http.CrossOriginProtection). Keys are only in the bodies of
// requests, because proxies log addresses.
//
// The page shows the cluster as this replica sees the cluster, and works without the other
// replicas. For probes use Node.Ready.
package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

// Options configures the handler. Authorize is required.
type Options struct {
	// Rules returns the rules that operators can see and change. Rules is called for each request.
	// Default: no rules.
	Rules func() []*bucket.Rule
	// Authorize reports whether a request comes from an operator. Other requests get 401, and a
	// browser asks for a name and a password (RFC 7617). If an outer handler already checks the
	// operator, Authorize may always return true.
	Authorize func(*http.Request) bool
	// Operator returns the name of the operator for the log. Default: the name that the browser has
	// asked for, or the common name of the client's certificate.
	Operator func(*http.Request) string
	// Log receives a record for each action, without the key, and for each wrong password. Default: slog.Default().
	Log *slog.Logger
}

// Password returns a function for Options.Authorize. All operators have the same password, and each
// operator gives a name for the log. An empty password, as from an environment variable that isn't
// set, admits nobody.
func Password(password string) func(*http.Request) bool {
	want := sha256.Sum256([]byte(password))
	return func(r *http.Request) bool {
		_, given, _ := r.BasicAuth()
		got := sha256.Sum256([]byte(given))
		return subtle.ConstantTimeCompare(got[:], want[:]) == 1 && password != ""
	}
}

// maxForm is the largest size of a request body in bytes.
const maxForm = 64 << 10

type admin struct {
	node    *cluster.Node
	options Options
}

// New returns the handler. The handler needs a path that ends with a slash, and http.StripPrefix.
// The error names everything that is missing.
func New(node *cluster.Node, o Options) (http.Handler, error) {
	var errs []error
	if node == nil {
		errs = append(errs, errors.New("admin: no node"))
	}
	if o.Authorize == nil {
		errs = append(errs, errors.New("admin: Options.Authorize is nil; give a function that recognizes operators, because operators can switch limits off"))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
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
	a := &admin{node, o}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) { a.page(w, nil) })
	mux.HandleFunc("GET /status", a.show(func() any { return status{a.node.Members(), a.node.Metrics()} }))
	mux.HandleFunc("GET /partitions", a.show(func() any { return a.node.Partitions() }))
	mux.HandleFunc("GET /rules", a.show(func() any { return a.rules() }))
	mux.HandleFunc("GET /denied", a.show(func() any { return a.denied() }))
	mux.HandleFunc("GET /settings", a.show(func() any { return append([]cluster.Setting{}, a.node.Settings()...) }))
	mux.HandleFunc("POST /mode", a.do(a.setMode))
	mux.HandleFunc("POST /peek", a.do(a.peek))
	mux.HandleFunc("POST /block", a.do(a.block))
	mux.HandleFunc("POST /reset", a.do(a.reset))
	return a.authorize(http.NewCrossOriginProtection().Handler(mux)), nil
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
				a.options.Log.WarnContext(r.Context(), "the page for operators has refused a password or a token", "address", r.RemoteAddr)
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
	Members []cluster.Member
	Metrics cluster.Metrics
}

// rule is a rule in responses.
type rule struct {
	Name   string
	Limits []string
	Slack  int64 `json:",omitempty"`
	Mode   bucket.Mode
	Policy bucket.FailurePolicy
}

func (a *admin) rules() []rule {
	all := []rule{}
	for _, r := range a.options.Rules() {
		r = a.node.InForce(r)
		result := rule{Name: r.Name(), Slack: r.Slack(), Mode: r.Mode(), Policy: r.FailurePolicy()}
		for _, l := range r.Limits() {
			result.Limits = append(result.Limits, l.String())
		}
		all = append(all, result)
	}
	return all
}

func (a *admin) denied() []cluster.DeniedKey {
	return append([]cluster.DeniedKey{}, a.node.DeniedKeys()...)
}

// find returns the rule with the name, or nil.
func (a *admin) find(name string) *bucket.Rule {
	rules := a.options.Rules()
	if i := slices.IndexFunc(rules, func(r *bucket.Rule) bool { return r.Name() == name }); i >= 0 {
		return rules[i]
	}
	return nil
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

// do returns a handler that runs an action, logs the action, and writes its result. A browser gets
// the page.
func (a *admin) do(action func(*http.Request) result) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		result := action(r)
		a.options.Log.InfoContext(r.Context(), "an operator uses the limiter",
			"operator", a.options.Operator(r), "address", r.RemoteAddr, "action", strings.TrimPrefix(r.URL.Path, "/"),
			"rule", r.PostForm.Get("rule"), "mode", r.PostForm.Get("mode"), "duration", r.PostForm.Get("time"), "status", result.status())
		if strings.Contains(r.Header.Get("Accept"), "text/html") {
			a.page(w, &result)
			return
		}
		writeJSON(w, result.status(), result)
	}
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v)
}

package admin

import (
	"bytes"
	_ "embed"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/cluster"
)

var (
	//go:embed page.html
	pageText string
	//go:embed page.css
	styleText string
)

func parsePage() (*template.Template, error) {
	return template.New("page").Funcs(template.FuncMap{
		"style":    func() template.CSS { return template.CSS(styleText) },
		"duration": timeText,
		"fitsForm": fitsForm,
		"until":    func(t time.Time) string { return timeText(time.Until(t)) },
		"modes":    func() []bucket.Mode { return []bucket.Mode{bucket.Enforce, bucket.Shadow, bucket.Off} },
	}).Parse(pageText)
}

// view is what a request adds to the page.
type view struct {
	result
	Question string // asks to confirm Form
	Action   string // the path for the confirmed Form
	Form     url.Values
}

// pageData has the data for the template.
type pageData struct {
	view
	Name      string
	Cluster   string
	Health    health
	Members   []cluster.Member
	Lost      []string
	Fields    []string
	Customer  url.Values // the fields of the last look-up
	NeedsHook bool       // a function chooses rules that the page doesn't know
	Rules     []rule
	ModeOfAll bucket.Mode
	Overrides []cluster.Override
	Denied    []topKey
}

// customerOf returns the fields of a form that describe a customer.
func customerOf(form url.Values) url.Values {
	customer := url.Values{}
	for name, values := range form {
		if strings.HasPrefix(name, fieldPrefix) && values[0] != "" {
			customer[name] = values
		}
	}
	return customer
}

// modeOfAll returns the mode that is set for all rules, or Enforce if each has its own.
func modeOfAll(overrides []cluster.Override) (mode bucket.Mode) {
	for _, s := range overrides {
		if s.Rule == "" && s.Ended.IsZero() {
			_ = mode.UnmarshalText([]byte(strings.TrimPrefix(s.Change, "mode "))) // the table of changes shows any other text
		}
	}
	return mode
}

// fitsForm reports whether a form can name the bucket of a denied key. A browser changes line breaks, NUL and
// bytes that aren't UTF-8.
func fitsForm(k topKey) bool {
	return !k.IsCut && utf8.ValidString(k.Key) && !strings.ContainsAny(k.Key, "\r\n\x00")
}

// page writes the page.
func (a *admin) page(w http.ResponseWriter, r *http.Request, status int, v view) {
	s := a.status()
	data := pageData{
		view: v, Name: s.Name, Cluster: s.Cluster, Health: healthOf(&s), Members: s.Members, Lost: s.LostMembers,
		Fields: a.fields(), Customer: customerOf(v.Form),
		Rules: a.rules(), Overrides: a.node.Overrides(), Denied: a.denied(),
	}
	hasRuleBy := slices.ContainsFunc(a.routes(), func(e route) bool { return e.Rule == nil })
	data.NeedsHook = hasRuleBy && a.options.Find == nil && len(a.options.Rules()) == 0
	data.ModeOfAll = modeOfAll(data.Overrides)
	var page bytes.Buffer
	if err := a.template.Execute(&page, data); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = page.WriteTo(w)
}

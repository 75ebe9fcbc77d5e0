package admin

import (
	"bytes"
	"context"
	_ "embed"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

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
		"number":   formatNumber,
		"plural":   pluralize[int],
		"duration": formatDuration,
		"date":     formatDate,
		"limit":    formatLimit,
		"spared":   func() string { return killSwitchCaveat },
		"what":     formatOverride,
		"percent":  percentUsed,
		"tone":     usageCSSClass,
		"syntax":   func(l bucket.Limit) string { return bucket.Change{Limits: []bucket.Limit{l}}.String() },
		"modes":    func() []bucket.Mode { return []bucket.Mode{bucket.Enforce, bucket.Shadow, bucket.Off} },
		"firstDay": func() string { return time.Now().UTC().Format(time.DateOnly) },
		"lastDay":  func() string { return time.Now().UTC().Add(cluster.MaxOverride - bucket.Day).Format(time.DateOnly) },
	}).Parse(pageText)
}

// actionView holds the page data that comes from the submitted action, if any.
type actionView struct {
	result
	Proposal     proposal // shown for confirmation if its Question is set
	Confirmation string   // random ID that detects a confirmation submitted twice
	Action       string   // path to which the confirmed Form is posted
	Form         url.Values
}

// pageData is the input of the page template.
type pageData struct {
	actionView
	Name     string
	Cluster  string
	Health   health
	Members  []cluster.Member
	CutOff   []string
	Fields   []field
	HasFind  bool
	Customer url.Values // form fields of the last lookup
	// NeedsHook reports that the service picks rules per request with RuleBy, and that the page
	// can't see them because neither Options.Rules nor Options.Find supplies any.
	NeedsHook      bool
	Rules          []rule
	Top            []topKeys
	InForce, Ended []override
	KillSwitch     *cluster.OverrideInfo // the kill switch in force, or nil
}

// IsUnknown reports whether a lookup found no trace of the customer: no denial, and no usage,
// override or exception of their own.
func (v actionView) IsUnknown() bool {
	isOwn := func(f finding) bool {
		hasOverride := slices.ContainsFunc(f.Overrides, func(o override) bool { return o.Digest != "" })
		return f.Standing.mayExplainDenial() || f.Exists && !f.ForEverybody || hasOverride || len(f.Exceptions) > 0
	}
	isLookUp := len(v.Buckets) > 0 && v.Done == ""
	return isLookUp && !slices.ContainsFunc(v.Buckets, isOwn)
}

// IsOpen reports whether the page expands bucket i of a lookup. It expands possible denials, the
// first bucket if it has usage, and the buckets of the last action's rule.
func (v actionView) IsOpen(i int) bool {
	f := v.Buckets[i]
	return f.Standing.mayExplainDenial() || i == 0 && f.Exists || f.Rule == v.Form.Get("rule")
}

// customerFields returns the fields of a form that describe a customer.
func customerFields(form url.Values) url.Values {
	customer := url.Values{}
	for name, values := range form {
		if strings.HasPrefix(name, fieldPrefix) && values[0] != "" {
			customer[name] = values
		}
	}
	return customer
}

// addLists adds the lookup fields, rules, top keys and overrides to data. A confirmation page
// doesn't need them.
func (a *admin) addLists(ctx context.Context, data *pageData) {
	data.Fields, data.HasFind, data.Customer = a.lookupFields(), a.options.Find != nil, customerFields(data.Form)
	hasRuleBy := slices.ContainsFunc(a.routes(), func(e route) bool { return e.Rule == nil })
	data.NeedsHook = hasRuleBy && !data.HasFind && len(a.options.Rules()) == 0
	data.Rules, data.Top = a.rules(), a.fetchTopKeys(ctx, topKeysOnPage)
	for _, o := range a.overrides() {
		if !o.Ended.IsZero() {
			data.Ended = append(data.Ended, o)
			continue
		}
		data.InForce = append(data.InForce, o)
	}
}

func (a *admin) renderPage(w http.ResponseWriter, r *http.Request, status int, v actionView) {
	s := a.status()
	data := pageData{actionView: v, Name: s.Name, Cluster: s.Cluster, Members: s.Members, CutOff: s.MaybeCutOff, KillSwitch: a.killSwitch()}
	data.Health = healthOf(&s, data.KillSwitch != nil)
	if v.Proposal.Question == "" {
		a.addLists(r.Context(), &data)
	}
	var page bytes.Buffer
	if err := a.template.Execute(&page, data); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = page.WriteTo(w)
}

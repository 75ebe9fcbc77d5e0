package dashboard

import (
	"net/http"
	"slices"
	"strconv"
	"time"
)

// pageState is all that the page shows. It doesn't change once it is published.
type pageState struct {
	update
	Points []point `json:"points"` // oldest first
	Events []event `json:"events"` // oldest first
}

// publish makes the result of the last poll available to the pages. The caller holds mu.
func (d *Dashboard) publish() {
	l, now := d.load.Load(), d.now()
	u := update{
		Run: d.began.UnixMilli(), Time: now.Milliseconds(), Unity: d.journal.unity(d.observed),
		Replicas: d.journal.statuses(d.observed), Load: l.status(d.observed, now),
		SidesDecideAlone: d.observed.sidesDecideAlone(), SplitNews: d.splitNews,
	}
	if l.running() {
		d.chart.add(l, d.began, now)
	}
	d.latest.Store(&pageState{u, d.chart, d.events})
}

// serveState sends the latest state, without the points and events that the page has already. The
// parameter t is the time of the page's last state, and the parameter event is the ID of the page's last
// event. serveState also starts the load if no load is running.
func (d *Dashboard) serveState(w http.ResponseWriter, r *http.Request) {
	d.lastVisit.Store(new(time.Now()))
	d.ensureLoad()
	lastTime, _ := strconv.ParseInt(r.FormValue("t"), 10, 64) // without the parameters, the page gets everything
	lastEvent, _ := strconv.ParseInt(r.FormValue("event"), 10, 64)
	s := *d.latest.Load()
	s.Points = slices.DeleteFunc(append([]point{}, s.Points...), func(p point) bool { return p.Time <= lastTime })
	s.Events = slices.DeleteFunc(append([]event{}, s.Events...), func(e event) bool { return e.ID <= lastEvent })
	writeJSON(w, http.StatusOK, s)
}

// visitTTL is how long a page counts as open after it has asked for the state. A browser lets a tab
// in the background ask only once a minute.
const visitTTL = 2 * time.Minute

// isWatched reports whether a browser has the page open.
func (d *Dashboard) isWatched() bool {
	last := d.lastVisit.Load()
	return last != nil && time.Since(*last) < visitTTL
}

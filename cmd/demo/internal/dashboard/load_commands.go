package dashboard

import (
	"context"
	"net/http"
)

// ensureLoad starts a load unless one is running. It reuses the settings of the previous load,
// which are initially firstLoad.
func (d *Dashboard) ensureLoad() {
	_, _ = d.runExclusive(func() (string, error) {
		last := d.load.Load()
		if last.running() {
			return "", nil
		}
		return "", d.replaceLoad(last.form)
	})
}

// startLoad replaces the current load with the one that the user submitted.
func (d *Dashboard) startLoad(_ *http.Request, body []byte) (any, error) {
	var form loadForm
	if err := decode(body, &form); err != nil {
		return nil, err
	}
	return d.runExclusive(func() (string, error) { return "the load has started", d.replaceLoad(form) })
}

// replaceLoad stops the current load and starts a new one. The caller must be inside runExclusive.
func (d *Dashboard) replaceLoad(form loadForm) error {
	last := d.load.Load()
	l, err := newLoad(last, form, d.now())
	if err != nil {
		return err
	}
	last.cancel()
	ctx, cancel := context.WithCancel(d.ctx)
	l.cancel = cancel
	d.load.Store(l)
	d.running.Go(func() {
		defer cancel()
		d.runLoad(ctx, l)
	})
	return nil
}

// resetCounts handles the button "Count again": it resets the tally while the load keeps running.
func (d *Dashboard) resetCounts(*http.Request, []byte) (any, error) {
	return d.runExclusive(func() (string, error) {
		l := d.load.Load()
		l.resetTally(l, d.now())
		return "the counters were reset", nil
	})
}

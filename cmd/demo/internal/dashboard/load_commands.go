package dashboard

import (
	"context"
	"net/http"
)

// startFirstLoad starts a load if none is running. After the first load, the last load starts
// again.
func (d *Dashboard) startFirstLoad() {
	_, _ = d.exclusive(func() (string, error) {
		last := d.load.Load()
		if last.running() {
			return "", nil
		}
		return "", d.replaceLoad(last.form)
	})
}

// startLoad starts the load of the user, and ends the previous load.
func (d *Dashboard) startLoad(_ *http.Request, body []byte) (any, error) {
	var form loadForm
	if err := decode(body, &form); err != nil {
		return nil, err
	}
	return d.exclusive(func() (string, error) { return "the load has started", d.replaceLoad(form) })
}

// replaceLoad ends the last load and starts another. Only exclusive may call replaceLoad.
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

// countAgain sets the counts to zero. The load goes on.
func (d *Dashboard) countAgain(*http.Request, []byte) (any, error) {
	return d.exclusive(func() (string, error) {
		l := d.load.Load()
		l.countFrom(l, d.now())
		return "the counters were reset", nil
	})
}

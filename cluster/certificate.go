package cluster

import (
	"time"

	"github.com/shoal-dev/shoal/cluster/internal/idle"
	"github.com/shoal-dev/shoal/cluster/internal/port"
)

// maxExpiryWarningPeriod is how long before a certificate expires the warnings begin. For a
// short-lived certificate they begin when a quarter of its lifetime is left, so that automatic
// renewal comes first.
const maxExpiryWarningPeriod = 14 * 24 * time.Hour

// watchCertificate warns before the user's certificate expires.
func (n *Node) watchCertificate() {
	for n.ctx.Err() == nil {
		begin, end, err := port.Validity(n.config.TLS)
		warn := min(end.Sub(begin)/4, maxExpiryWarningPeriod)
		left := time.Until(end)
		switch {
		case err != nil:
			n.config.Log.Warn("can't read the certificate in Config.TLS", "error", err)
		case left <= warn:
			n.config.Log.Warn("the certificate in Config.TLS expires soon, and then other replicas reject this replica; renew the certificate", "expires", end)
		}
		pause := left - warn
		if pause <= 0 {
			pause = max(warn/4, time.Minute)
		}
		idle.Sleep(n.ctx, min(pause, time.Hour)) // check hourly, since a replacement may expire sooner
	}
}

package httpmw

import (
	"errors"
	"log/slog"
	"net/http"
	"sync"

	"github.com/shoal-dev/shoal/internal/middleware"
)

// limit says under which rule and key requests are charged, and how much.
type limit = middleware.Limit[*http.Request]

// service is what all limits of a service share.
type service struct {
	*middleware.Service

	mu     sync.Mutex
	mounts map[route]string // see firstMount
}

// Log sets the log for mistakes that show only at a request, for example a key function that fails.
// Each mistake is logged once, at the level Warn. Denials are logged at the level Debug, without
// their keys. The default is slog.Default(). Give Log to [New].
func Log(log *slog.Logger) Option {
	return option(func(l *Limits, _ *limit) error {
		if log == nil {
			return errors.New("Log has no logger; leave it out for slog.Default()")
		}
		l.service.SetLog(log)
		return nil
	})
}

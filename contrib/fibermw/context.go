package fibermw

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/gofiber/fiber/v3"

	"github.com/shoal-dev/shoal/internal/middleware"
	"github.com/shoal-dev/shoal/internal/middleware/keyfunc"
)

// limitsContext is the context of a request as the limits see it. It carries the fiber.Ctx through
// package httpmw.
//
// When the Middleware returns, it calls detach. From then on, the limitsContext refers neither to the
// request, which Fiber reuses, nor to the request's context, which may be derived from c.RequestCtx.
// That matters to [atEnd], which holds the limitsContext while it waits for the request to be garbage
// collected. A detached limitsContext still ends when the request's context ends, but has none of that
// context's values.
type limitsContext struct {
	exchange  atomic.Pointer[exchange] // nil once the Middleware has returned
	done      <-chan struct{}
	localAddr net.Addr
}

func (ctx *limitsContext) attach(e *exchange) {
	ctx.done, ctx.localAddr = e.parent.Done(), localAddr(e.fiber)
	ctx.exchange.Store(e)
}

func (ctx *limitsContext) detach()          { ctx.exchange.Store(nil) }
func (ctx *limitsContext) isDetached() bool { return ctx.exchange.Load() == nil }

func (ctx *limitsContext) Deadline() (time.Time, bool) {
	if e := ctx.exchange.Load(); e != nil {
		return e.parent.Deadline()
	}
	return time.Time{}, false
}

func (ctx *limitsContext) Done() <-chan struct{} { return ctx.done }

func (ctx *limitsContext) Err() error {
	if e := ctx.exchange.Load(); e != nil {
		return e.parent.Err()
	}
	select {
	case <-ctx.done:
		return context.Canceled
	default:
		return nil
	}
}

// exchangeKey is the context key for the *exchange of the innermost Middleware. The value is nil once
// that Middleware has returned.
type exchangeKey struct{}

func (ctx *limitsContext) Value(key any) any {
	e := ctx.exchange.Load()
	switch {
	case key == exchangeKey{}:
		return e
	case key == http.LocalAddrContextKey: // for httpmw.AddressConfig.TrustUnix
		return ctx.localAddr
	case e == nil:
		return nil
	}
	if local, ok := key.(localKey); ok {
		return keyfunc.CloneValue(e.fiber.Locals(local.key))
	}
	return e.parent.Value(key)
}

// exchangeIn returns the exchange of the innermost Middleware in ctx. It returns nil if ctx has no
// Middleware, or if that Middleware has returned.
func exchangeIn(ctx context.Context) *exchange {
	e, _ := ctx.Value(exchangeKey{}).(*exchange)
	return e
}

// localAddr returns the address at which the request has arrived.
func localAddr(c fiber.Ctx) net.Addr {
	if remote := c.RemoteAddr(); remote.Network() == "unix" {
		return remote // adaptor.FiberApp passes the socket only as the remote address
	}
	return c.LocalAddr()
}

// handlerContext is the context of the handlers after the Middleware. It is the request's context plus
// the values of the admission, which httpmw.FromContext and httpmw.SetCost look for. A stream or a
// goroutine may use it after the Middleware has returned.
type handlerContext struct {
	context.Context
	admission middleware.Admission
	limits    *limitsContext // the parent of admission
}

func (ctx *handlerContext) Value(key any) any {
	v := ctx.admission.Value(key)
	// The admission passes other keys on to the request's context, but only until ctx.limits is
	// detached. After that, ask the request's context directly. Check isDetached after the lookup,
	// because the Middleware may return in between: a check before the lookup could report false, and
	// the lookup still find nothing.
	if v == nil && ctx.limits.isDetached() {
		return ctx.Context.Value(key)
	}
	return v
}

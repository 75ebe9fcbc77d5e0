package httpapi

import (
	"context"
	"errors"
	"net/http"
	"sync"
)

var errShuttingDown = errors.New("the server is shutting down; ask again")

// servers tells waiting calls and streams that their http.Server shuts down. Server.Shutdown waits for
// running requests, and doesn't cancel them. Without this signal, a call that waits for 25 s would hold
// Shutdown up until Shutdown's context ends, and then lose its connection without an answer. The zero value
// is ready for use, and safe for concurrent use.
type servers struct {
	mu       sync.Mutex
	contexts map[*http.Server]context.Context
}

// untilShutdown returns a context that ends when the server of r begins to shut down.
func (s *servers) untilShutdown(r *http.Request) context.Context {
	server, ok := r.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return context.Background()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.contexts == nil {
		s.contexts = map[*http.Server]context.Context{}
	}
	if s.contexts[server] == nil {
		ctx, cancel := context.WithCancel(context.Background())
		server.RegisterOnShutdown(cancel)
		s.contexts[server] = ctx
	}
	return s.contexts[server]
}

package httpapi

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/shoal-dev/shoal/bucket"
	"github.com/shoal-dev/shoal/internal/bounded"
)

// problem is a refusal with its status.
type problem struct {
	status int
	field  string // of the body, of the path, or a header; or "" for a denial
	detail string
}

func (p *problem) Error() string {
	if p.field == "" {
		return p.detail
	}
	return p.field + ": " + p.detail
}

// writeError writes a problem document (RFC 9457).
func writeError(w http.ResponseWriter, err error) {
	status, field := http.StatusServiceUnavailable, "" // the context has ended, the node is closed, or the owner is silent
	if errors.Is(err, bucket.ErrNoDebt) {
		err = &problem{http.StatusUnprocessableEntity, "rule", "it uses a sliding log, which can't be charged afterwards; use another algorithm"}
	}
	if p, ok := errors.AsType[*problem](err); ok {
		status, field = p.status, p.field
	}
	writeJSON(w, status, "application/problem+json", struct {
		Title  string `json:"title"`
		Status int    `json:"status"`
		Detail string `json:"detail"`
		Field  string `json:"field,omitempty"`
	}{http.StatusText(status), status, bounded.Text(err.Error()), bounded.Text(field)})
}

func writeJSON(w http.ResponseWriter, status int, contentType string, v any) {
	w.Header().Set("Content-Type", contentType)
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the caller has gone
}

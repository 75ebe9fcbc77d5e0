package docs_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/shoal-dev/shoal/httpmw"
	"github.com/shoal-dev/shoal/test/sim"
)

// These tests run the code of docs/logins.md.

const password = "right"

func passwordIsRight(r *http.Request) bool { return r.PostFormValue("password") == password }

// newLogin returns a handler that answers a wrong password with the given status.
func newLogin(failed int) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !passwordIsRight(r) {
			http.Error(w, "wrong name or password", failed)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

// attempt is a login that has passed one proxy.
type attempt struct{ forwardedFor, user, password string }

// expect sends the attempt once for each wanted status.
func (a attempt) expect(t *testing.T, h http.Handler, want ...int) {
	t.Helper()
	var got []int
	for range want {
		form := url.Values{"user": {a.user}, "password": {a.password}}
		w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/login", strings.NewReader(form.Encode()))
		r.RemoteAddr = "10.0.0.1:4000"
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("X-Forwarded-For", a.forwardedFor)
		h.ServeHTTP(w, r)
		got = append(got, w.Code)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%+v: got %v, want %v", a, got, want)
	}
}

func TestLoginBehindAProxy(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		for _, failed := range []int{400, 401, 403, 422} {
			node, mux, login := s.StartAlone().Node, http.NewServeMux(), newLogin(failed)

			limits := httpmw.New(node, httpmw.TrustHops(1))
			failures := limits.Rule("login", "5/minute; policy deny", httpmw.OnlyStatus(400, 401, 403, 422))
			mux.Handle("POST /login", failures.Wrap(login))

			attempt{"203.0.113.7", "ann", password}.expect(s.T, mux, slices.Repeat([]int{204}, 10)...)
			attempt{"203.0.113.7", "ann", "wrong"}.expect(s.T, mux, failed, failed, failed, failed, failed, 429)
			attempt{"203.0.113.7", "ann", password}.expect(s.T, mux, 429)
			attempt{"198.51.100.9, 203.0.113.7", "ann", "wrong"}.expect(s.T, mux, 429) // a forged address
			attempt{"198.51.100.9", "ann", password}.expect(s.T, mux, 204)
		}
	})
}

func TestLoginForEachAccount(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		limits, mux := httpmw.New(s.StartAlone().Node, httpmw.TrustHops(1)), http.NewServeMux()
		login := newLogin(http.StatusUnauthorized)

		byAccount := httpmw.IgnoreCase(httpmw.KeyFunc(func(r *http.Request) (string, error) {
			return r.PostFormValue("user"), nil
		}))
		onlyFailures := httpmw.OnlyStatus(400, 401, 403, 422)
		failures := limits.
			Rule("login", "5/minute; policy deny", onlyFailures).
			Rule("login by account", "20/hour; policy deny", onlyFailures, byAccount)
		mux.Handle("POST /login", http.MaxBytesHandler(failures.Wrap(login), 4096))

		attempt{"198.51.100.9", "ann", password}.expect(s.T, mux, 204)
		for i := range 20 {
			attempt{fmt.Sprint("203.0.113.", i), "ann", "wrong"}.expect(s.T, mux, 401)
		}
		attempt{"198.51.100.9", "ANN ", "wrong"}.expect(s.T, mux, 429)
		attempt{"198.51.100.9", "", "wrong"}.expect(s.T, mux, 400)
		attempt{"198.51.100.9", "bob", "wrong"}.expect(s.T, mux, 401, 401, 401, 401, 401, 429)
	})
}

func TestLoginThatAlwaysRedirects(t *testing.T) {
	sim.Run(t, func(s *sim.Cluster) {
		limits, mux := httpmw.New(s.StartAlone().Node, httpmw.TrustHops(1)), http.NewServeMux()

		login := func(w http.ResponseWriter, r *http.Request) {
			if !passwordIsRight(r) {
				http.Redirect(w, r, "/login?failed", http.StatusSeeOther)
				return
			}
			httpmw.SetCost(r.Context(), 0) // a successful login is free
			http.Redirect(w, r, "/", http.StatusSeeOther)
		}
		failures := limits.Rule("login", "5/minute; policy deny", httpmw.CostByHandler(), httpmw.Cost(1))
		mux.Handle("POST /login", failures.Wrap(http.HandlerFunc(login)))

		attempt{"203.0.113.7", "ann", password}.expect(s.T, mux, slices.Repeat([]int{303}, 10)...)
		attempt{"203.0.113.7", "ann", "wrong"}.expect(s.T, mux, 303, 303, 303, 303, 303, 429)
	})
}

package web

import (
	"cmp"
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/gorilla/mux"
	"github.com/labstack/echo/v4"

	"github.com/shoal-dev/shoal/httpmw"
)

// echoRoute shows echo's route to httpmw.PathValue, Route and PerRoute. Install it before the
// limits, with e.Use(echoRoute).
func echoRoute(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c echo.Context) error {
		r := c.Request()
		r.Pattern = cmp.Or(c.Path(), "(no route)") // an empty pattern would turn a 404 into a 400
		for _, name := range c.ParamNames() {
			r.SetPathValue(name, c.Param(name))
		}
		return next(c)
	}
}

type userKey struct{}

// echoUser shows the user that the authentication has stored with c.Set to httpmw.ContextValue.
func echoUser(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c echo.Context) error {
		r := c.Request()
		c.SetRequest(r.WithContext(context.WithValue(r.Context(), userKey{}, c.Get("user"))))
		return next(c)
	}
}

// gorillaRoute is echoRoute for gorilla/mux. Install it before the limits, with
// router.Use(gorillaRoute).
func gorillaRoute(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		template, _ := mux.CurrentRoute(r).GetPathTemplate() // fails if the route has no path
		r.Pattern = cmp.Or(template, "(no path)")
		for name, value := range mux.Vars(r) {
			r.SetPathValue(name, value)
		}
		next.ServeHTTP(w, r)
	})
}

// writeErrors writes the errors that handlers of echo return. echo itself writes errors after all
// middlewares, too late for OnlyStatus.
func writeErrors(next echo.HandlerFunc) echo.HandlerFunc {
	return func(c echo.Context) error {
		if err := next(c); err != nil {
			c.Error(err)
		}
		return nil
	}
}

// newEcho returns a router with two routes for each tenant, and the limits around both.
func newEcho(limits *httpmw.Limits, setsRoute bool) http.Handler {
	e := echo.New()
	if setsRoute {
		e.Use(echoRoute)
	}
	e.Use(echo.WrapMiddleware(limits.Wrap))
	tenants := e.Group("/tenants/:tenant")
	tenants.GET("/items/:id", echo.WrapHandler(http.HandlerFunc(served)))
	tenants.GET("/export", echo.WrapHandler(http.HandlerFunc(served)))
	return e
}

// newGorilla is like newEcho, for gorilla/mux.
func newGorilla(limits *httpmw.Limits, setsRoute bool) http.Handler {
	router := mux.NewRouter()
	if setsRoute {
		router.Use(gorillaRoute)
	}
	router.Use(limits.Wrap)
	tenants := router.PathPrefix("/tenants/{tenant}").Subrouter()
	tenants.HandleFunc("/items/{id}", served)
	tenants.HandleFunc("/export", served)
	return router
}

// With echoRoute or gorillaRoute, the keys that need the route work as under an http.ServeMux.
// Without, every request gets 400.
func TestKeysThatNeedTheRoute(t *testing.T) {
	type request struct {
		path   string
		status int
	}
	byRoute := []request{
		{"/tenants/a/items/1", 200},
		{"/tenants/b/items/2", 429},
		{"/tenants/a/export", 200},
		{"/unknown", 404},
	}
	byTenant := []request{
		{"/tenants/a/items/1", 200},
		{"/tenants/a/export", 429},
		{"/tenants/%61/export", 429},
		{"/tenants/b/items/1", 200},
	}
	for routerName, newRouter := range map[string]func(*httpmw.Limits, bool) http.Handler{"echo": newEcho, "gorilla": newGorilla} {
		for keyName, tt := range map[string]struct {
			option   httpmw.Option
			requests []request
		}{
			"PathValue": {httpmw.PathValue("tenant"), byTenant},
			"Route":     {httpmw.Route(), byRoute},
			"PerRoute":  {httpmw.PerRoute(), byRoute},
		} {
			t.Run(routerName+"/"+keyName, func(t *testing.T) {
				limits := httpmw.New(newNode(t), httpmw.ClientIP()).Rule("api", "1/day", tt.option)
				if got := statusOf(newRouter(limits, false), tt.requests[0].path); got != http.StatusBadRequest {
					t.Errorf("without the middleware, GET %s = %d, want 400", tt.requests[0].path, got)
				}
				router := newRouter(limits, true)
				for _, r := range tt.requests {
					if got := statusOf(router, r.path); got != r.status {
						t.Errorf("GET %s = %d, want %d", r.path, got, r.status)
					}
				}
			})
		}
	}
}

// With echoUser, each user has a limit. A request without a user doesn't pass for free.
func TestEchoCountsByUser(t *testing.T) {
	authenticate := func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c echo.Context) error {
			if user := c.QueryParam("user"); user != "" {
				c.Set("user", user)
			}
			return next(c)
		}
	}
	e, limits := echo.New(), httpmw.New(newNode(t), httpmw.ClientIP())

	perUser := limits.Rule("api", "100/hour", httpmw.ContextValue(userKey{}))
	api := e.Group("/api", authenticate, echoUser, echo.WrapMiddleware(perUser.Wrap))

	api.GET("/search", echo.WrapHandler(http.HandlerFunc(served)))
	for range 100 {
		statusOf(e, "/api/search?user=ann")
	}
	for user, want := range map[string]int{"ann": 429, "bob": 200, "": 400} {
		if got := statusOf(e, "/api/search?user="+user); got != want {
			t.Errorf("GET /api/search as %q = %d, want %d", user, got, want)
		}
	}
}

func statusOf(router http.Handler, path string) int {
	w := httptest.NewRecorder()
	router.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	return w.Code
}

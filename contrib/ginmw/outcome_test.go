package ginmw_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/shoal-dev/shoal/contrib/ginmw"
	"github.com/shoal-dev/shoal/httpmw"
)

// renderErrors answers for handlers that have only recorded a failure.
func renderErrors(c *gin.Context) {
	c.Next()
	failed := len(c.Errors) > 0 || c.GetBool("failed")
	if failed && !c.Writer.Written() {
		c.String(http.StatusUnauthorized, "error")
	}
}

// However a handler ends, a login is free only if the limit has seen a status other than 401. The
// client gets the same response as without the limit.
func TestOutcomes(t *testing.T) {
	type result struct{ charged, warns bool }
	free, charged, unseen := result{}, result{charged: true}, result{charged: true, warns: true}
	wrong := errors.New("wrong")
	var router *gin.Engine
	for name, tt := range map[string]struct {
		want    result
		handler gin.HandlerFunc
	}{
		"JSON 200":           {free, func(c *gin.Context) { c.JSON(200, "welcome") }},
		"JSON 401":           {charged, func(c *gin.Context) { c.JSON(401, "wrong") }},
		"only a body":        {free, func(c *gin.Context) { _, _ = c.Writer.WriteString("welcome") }},
		"only Status 200":    {free, func(c *gin.Context) { c.Status(200) }},
		"only Status 401":    {charged, func(c *gin.Context) { c.Status(401) }},
		"no content":         {free, func(c *gin.Context) { c.JSON(204, nil) }},
		"redirect":           {free, func(c *gin.Context) { c.Redirect(303, "/home") }},
		"200, then 401":      {charged, func(c *gin.Context) { c.Status(200); c.JSON(401, "wrong") }},
		"401, then 200":      {free, func(c *gin.Context) { c.Status(401); c.JSON(200, "welcome") }},
		"401, then a string": {charged, func(c *gin.Context) { c.Status(401); _, _ = c.Writer.WriteString("wrong") }},
		"401, then a flush":  {charged, func(c *gin.Context) { c.Status(401); c.Writer.Flush(); c.Status(200) }},
		"200 after the body": {charged, func(c *gin.Context) { c.JSON(401, "wrong"); c.Status(200) }},
		"AbortWithStatus":    {charged, func(c *gin.Context) { c.AbortWithStatus(401) }},
		"AbortWithError 400": {free, func(c *gin.Context) { _ = c.AbortWithError(400, wrong) }},
		"400 and Abort":      {free, func(c *gin.Context) { c.Status(400); c.Abort() }},
		"net/http":           {charged, gin.WrapF(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "wrong", http.StatusUnauthorized) })},
		"nothing":            {unseen, func(*gin.Context) {}},
		"an error for later": {unseen, func(c *gin.Context) { _ = c.Error(wrong) }},
		"200 and an error":   {unseen, func(c *gin.Context) { c.Status(200); _ = c.Error(wrong) }},
		"200 and Abort":      {unseen, func(c *gin.Context) { c.Status(200); c.Set("failed", true); c.Abort() }},
		"panic":              {charged, func(*gin.Context) { panic("bug") }},
		"200, then a panic":  {charged, func(c *gin.Context) { c.Status(200); panic("bug") }},
		"gateway timeout":    {charged, func(c *gin.Context) { c.AbortWithStatus(504) }},
		"forwarded to a 401": {charged, func(c *gin.Context) { c.Status(200); c.Request.URL.Path = "/401"; router.HandleContext(c) }},
		"gRPC status 16":     {charged, grpcStatus("16")},
		"gRPC status 0":      {free, grpcStatus("0")},
	} {
		for _, nested := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", nested ", nested), func(t *testing.T) {
				limits, log := newLimits(t)
				chain := []gin.HandlerFunc{ginmw.Middleware(limits.Rule("login", "1/hour", httpmw.OnlyStatus(401)))}
				if nested {
					chain = append(chain, ginmw.Middleware(limits.Rule("inner", "9/hour")))
				}
				router = gin.New()
				router.Use(gin.RecoveryWithWriter(nil), renderErrors)
				router.POST("/401", func(c *gin.Context) { c.JSON(401, "wrong") })
				router.POST("/unlimited", tt.handler)
				router.POST("/login", append(chain, tt.handler)...)

				want, first := send(router, "/unlimited"), send(router, "/login")
				if first.Code != want.Code || first.Body.String() != want.Body.String() {
					t.Errorf("response to /login = %d %q, want %d %q as without the limit", first.Code, first.Body, want.Code, want.Body)
				}
				got := result{charged: send(router, "/login").Code == 429, warns: strings.Contains(log.String(), "stays charged")}
				if got != tt.want {
					t.Errorf("outcome of /login = %+v, want %+v", got, tt.want)
				}
			})
		}
	}
}

// grpcStatus answers 200 with the true status in a trailer.
func grpcStatus(code string) gin.HandlerFunc {
	return func(c *gin.Context) {
		c.Status(http.StatusOK) // before the content type is known
		c.Data(http.StatusOK, "application/grpc", make([]byte, 5))
		c.Header(http.TrailerPrefix+"Grpc-Status", code)
	}
}

// gin writes its 404 after all middlewares. The limit sees it all the same.
func TestNotFound(t *testing.T) {
	limits, log := newLimits(t)
	router := gin.New()
	router.Use(ginmw.Middleware(limits.Rule("login", "1/hour", httpmw.OnlyStatus(401)).Rule("scans", "2/hour", httpmw.OnlyStatus(404))))
	router.POST("/", ok)
	if body := send(router, "/a").Body.String(); body != "404 page not found" {
		t.Errorf("body of /a = %q, want gin's 404 page", body)
	}
	expect(t, router, "/ 200", "/ 200", "/b 404", "/c 429")
	if log.Len() > 0 {
		t.Errorf("logged %q, want nothing", log)
	}
}

// A client can't get its guess back by hanging up during the delay after a wrong password.
func TestHangUp(t *testing.T) {
	limits, _ := newLimits(t)
	ctx, hangUp := context.WithCancel(t.Context())
	router := gin.New()
	router.POST("/", ginmw.Middleware(limits.Rule("login", "1/hour", httpmw.OnlyStatus(401))), func(c *gin.Context) {
		hangUp()
		c.AbortWithStatus(http.StatusInternalServerError)
	})
	router.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "POST", "/", nil))
	expect(t, router, "/ 429")
}

// Of 30 logins at once, all good ones pass, but only 5 guesses.
func TestParallelLogins(t *testing.T) {
	for status, want := range map[int]int{200: 30, 401: 5} {
		synctest.Test(t, func(t *testing.T) {
			limits, _ := newLimits(t)
			router := gin.New()
			router.POST("/", ginmw.Middleware(limits.Rule("login", "5/hour", httpmw.OnlyStatus(401))), func(c *gin.Context) {
				time.Sleep(100 * time.Millisecond)
				c.Status(status)
			})
			served := make(chan struct{}, 30)
			var clients sync.WaitGroup
			for range cap(served) {
				clients.Go(func() {
					if send(router, "/").Code == status {
						served <- struct{}{}
					}
				})
			}
			clients.Wait()
			if len(served) != want {
				t.Errorf("%d logins got %d, want %d", len(served), status, want)
			}
		})
	}
}

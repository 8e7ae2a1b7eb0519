package web

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestRouteCannotBeRegisteredWithoutAccessLevel(t *testing.T) {
	const want = "web: route /new/ has no access level"
	for _, invalid := range []Access{0, AdminTicket + 1} {
		assert.PanicsWithValue(t, want, func() { new(Mux).Handle("/new/", invalid, http.NotFoundHandler()) })
		assert.PanicsWithValue(t, want, func() { new(Mux).HandleTree("/new", invalid, http.NotFoundHandler()) })
	}
}

// However a path is spelled, the access level is that of the handler that serves it.
func TestAccessLevelBelongsToServingHandler(t *testing.T) {
	const public, admin, files = 201, 202, 203
	respond := func(status int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
	}
	var mux Mux
	mux.Handle("GET /open", Public, respond(public))
	mux.Handle("GET /secret", Admin, respond(admin))
	mux.HandleTree("/files", CheckedByHandler, respond(files))
	for target, want := range map[string]struct {
		access Access
		status int
	}{
		"/open":           {Public, public},
		"/secret":         {Admin, admin},
		"/%73ecret":       {Admin, admin},
		"/files":          {CheckedByHandler, files},
		"/files//a":       {CheckedByHandler, files},
		"/files/../open":  {CheckedByHandler, files},
		"/open/../secret": {Admin, http.StatusTemporaryRedirect},
		"/filesystem":     {AnyUser, http.StatusNotFound},
		"/open/more":      {AnyUser, http.StatusNotFound},
	} {
		access, routed := mux.Route(httptest.NewRequest("GET", target, nil))
		assert.Equal(t, want.access, access, target)
		for _, h := range []http.Handler{routed, &mux} {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("GET", target, nil))
			assert.Equal(t, want.status, w.Code, target)
		}
	}
}

package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIdleServerAdmitsARequestOfAHalfClosedConnection(t *testing.T) {
	granted := &ticket{port: NewAdmission(nil)}
	defer granted.release()
	ctx, cancel := context.WithCancel(context.WithValue(t.Context(), ticketKey{}, granted))
	cancel()
	_, ok := Admit(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, "/jmx", nil), "")
	require.True(t, ok)
}

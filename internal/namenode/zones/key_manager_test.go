package zones

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/fairqueue"
	"redoubt/internal/security/kms"
)

func TestCallsGiveUpTheirSlotsToWaitForTheKeyServer(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	keys, err := kms.Open("kms://http@"+strings.TrimPrefix(server.URL, "http://")+"/kms", kms.Options{})
	require.NoError(t, err)
	k := NewKeyManager(Options{Server: keys, Log: slog.New(slog.DiscardHandler)})
	for name, call := range map[string]func(*fairqueue.Request){
		"NewZone":          func(r *fairqueue.Request) { _, err = k.NewZone(r, "k") },
		"NextFileEDEK":     func(r *fairqueue.Request) { _, err = k.NextFileEDEK(r, "k") },
		"LatestKeyVersion": func(r *fairqueue.Request) { _, err = k.LatestKeyVersion(r, "k") },
	} {
		r := &fairqueue.Request{Context: t.Context(), User: fairqueue.New(1, func() int { return 1 }).Join("alice")}
		require.True(t, r.TryAcquire())
		call(r)
		require.Error(t, err, name)
		require.NotZero(t, r.User.TryAcquire(), name)
	}
}

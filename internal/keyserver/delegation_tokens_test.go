package keyserver

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDelegationTokensExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestServer(t)
		issue := func() string {
			return strings.Split(r.sendRequest("ann GET ?op=GETDELEGATIONTOKEN&renewer=yarn").Body.String(), `"`)[5]
		}
		works := func(text string) bool {
			return r.sendRequest(formatDecryptRequest("bob", "ann.s@0", "ann.s", "&delegation="+text)).Code == http.StatusOK
		}
		renewed, left := issue(), issue()
		for range 7 {
			time.Sleep(23 * time.Hour)
			require.Equal(t, http.StatusOK, r.sendRequest("yarn PUT ?op=RENEWDELEGATIONTOKEN&token="+renewed).Code)
		}
		require.True(t, works(renewed))
		require.False(t, works(left))
		require.False(t, works(renewed[:len(renewed)/2]))
		time.Sleep(8 * time.Hour)
		require.False(t, works(renewed), "no renewal goes beyond a week")
	})
}

func TestTokenWithoutRenewerCannotBeRenewed(t *testing.T) {
	r := newTestServer(t)
	for query, status := range map[string]int{"": http.StatusOK, "&renewer=": http.StatusForbidden} {
		issued := strings.Split(r.sendRequest("ann GET ?op=GETDELEGATIONTOKEN"+query).Body.String(), `"`)[5]
		require.Equal(t, status, r.sendRequest("ann PUT ?op=RENEWDELEGATIONTOKEN&token="+issued).Code, query)
	}
}

func TestTokenExpiresByTheWallClock(t *testing.T) {
	m := newTokenManager()
	_, err := m.issueToken("alice", "", "")
	require.NoError(t, err)
	end := m.expiries["alice"][m.sequence]
	require.Equal(t, end.Round(0), end, "a monotonic reading would stop during a suspend")
}

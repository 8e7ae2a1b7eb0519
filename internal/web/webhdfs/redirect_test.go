package webhdfs

import (
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func TestRedirectGoesToSuspectOnlyWithoutSubstitute(t *testing.T) {
	h := New(Config{
		Namesystem: stubNamesystem{}, RPCAddr: "nn:8020",
		Datanodes: func() (list []dfs.DataNodeInfo) {
			for _, name := range []string{"suspect", "healthy"} {
				list = append(list, dfs.DataNodeInfo{DataNodeID: dfs.DataNodeID{UUID: name, IP: name, Host: name, InfoPort: 2}})
			}
			return list
		},
		IsSuspect: func(uuid string) bool { return uuid == "suspect" },
	})
	for excluded, want := range map[string]string{"none": "healthy", "healthy": "suspect"} {
		for range 20 {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("PUT", Prefix+"/f?op=CREATE&excludedatanodes="+excluded, nil))
			require.Contains(t, w.Header().Get("Location"), "//"+want+":2/")
		}
	}
}

func TestRedirectReturnsToOnlyDataNodeIfExcludedByHTTPAddress(t *testing.T) {
	only := dfs.DataNodeInfo{DataNodeID: dfs.DataNodeID{IP: "dn", Host: "dn", XferPort: 1, InfoPort: 2}}
	h := New(Config{
		Namesystem: stubNamesystem{}, RPCAddr: "nn:8020",
		Datanodes: func() []dfs.DataNodeInfo { return []dfs.DataNodeInfo{only} },
	})
	for excluded, redirects := range map[string]bool{"dn:2": true, "dn:1": false, "dn": false} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("PUT", Prefix+"/f?op=CREATE&excludedatanodes="+excluded, nil))
		require.Equal(t, redirects, w.Header().Get("Location") != "", excluded)
	}
}

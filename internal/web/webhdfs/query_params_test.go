package webhdfs

import (
	"cmp"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

func TestAllOperationParamsAreDefined(t *testing.T) {
	for key, op := range operations {
		for name := range strings.FieldsSeq(op.params) {
			require.Contains(t, paramSpecs, strings.TrimSuffix(name, "!"), key)
		}
		require.NotNil(t, op.run, key)
	}
}

// No query may panic the parser or yield a value out of range, and no request data may break out of
// the response's headers or JSON.
func FuzzQuery(f *testing.F) {
	for _, q := range []string{"op=OPEN&offset=1&length=2", "OP=create&overwrite=TRUE&permission=1777&user.name=a",
		"op=%4fPEN&user.name=%0d%0aX: y", "offset=99999999999999999999",
		"&&=&=x&op", "op=RENAME&destination=%2Fa%00", "replication=-1", "flag=CREATE,,REPLACE", "fsaction=rwx&encoding=hex", "op=APPEND&excludedatanodes=a,b:1"} {
		f.Add("PUT", "/x", q)
	}
	f.Add("PUT", "", "op=CREATE")
	h := New(Config{Namesystem: stubNamesystem{}, RPCAddr: "nn:8020", Datanodes: func() []dfs.DataNodeInfo {
		return []dfs.DataNodeInfo{{DataNodeID: dfs.DataNodeID{IP: "10.0.0.1", Host: "dn", XferPort: 1, InfoPort: 2}}}
	}})
	f.Fuzz(func(t *testing.T, method, path, query string) {
		args, err := parseQuery(method, query)
		if err == nil {
			for name, p := range paramSpecs {
				isNumber := p.kind != kindString && p.kind != kindEnumSet && p.kind != kindEnum && p.kind != kindFsAction && p.kind != kindBool
				if n := args.getInt(name); n != p.defaultValue && isNumber {
					require.True(t, p.min <= n && n <= p.max, "%s=%d", name, n)
				}
			}
		}
		if op := operations[method+" "+strings.ToUpper(args.getString("op"))]; op != nil && !op.needsData {
			return // skip operations that the NameNode serves without a redirect
		}
		r := httptest.NewRequest("GET", "/", nil)
		r.Method, r.URL = method, &url.URL{Path: Prefix + path, RawQuery: query}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		for name, values := range w.Header() {
			for _, v := range values {
				require.NotContains(t, v, "\n", name)
				require.NotContains(t, v, "\r", name)
			}
		}
		if to := w.Header().Get("Location"); to != "" {
			u, err := url.Parse(to)
			require.NoError(t, err)
			require.Equal(t, "dn:2", u.Host)
			require.Equal(t, Prefix+cmp.Or(path, "/"), u.Path)
		}
		if strings.HasPrefix(w.Header().Get("Content-Type"), "application/json") {
			// The body may repeat markup from the request, which a browser must not render.
			require.Equal(t, "nosniff", w.Header().Get("X-Content-Type-Options"))
			require.Contains(t, w.Header().Get("Content-Security-Policy"), "sandbox")
		}
	})
}

// stubNamesystem reports every path as an existing file.
type stubNamesystem struct{ Namesystem }

func (stubNamesystem) FileInfo(_ *protocol.Caller, path string, _ bool) (*dfs.FileStatus, error) {
	return &dfs.FileStatus{Type: dfs.TypeFile, Owner: path}, nil
}

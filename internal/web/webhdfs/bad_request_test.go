package webhdfs_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/minicluster"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/web/webhdfs"
)

// TestBadRequestsCauseNoServerError sends every operation with missing, duplicate, malformed and
// huge parameters, with the wrong method, and with every byte in the path. Each response must be a
// success or an HDFS JSON error, never a server error.
func TestBadRequestsCauseNoServerError(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1})
	client := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	ask := func(method, path, query string) {
		req := &http.Request{Method: method, Host: c.HTTPAddr(), Header: http.Header{},
			URL: &url.URL{Scheme: "http", Host: c.HTTPAddr(), Opaque: "//" + c.HTTPAddr() + webhdfs.Prefix + path, RawQuery: query}}
		reply, err := client.Do(req)
		require.NoError(t, err)
		defer reply.Body.Close()
		text, err := io.ReadAll(reply.Body)
		require.NoError(t, err)
		what := fmt.Sprintf("%s %s?%.200s: %d %.300s", method, path, query, reply.StatusCode, text)
		require.Less(t, reply.StatusCode, 500, what)
		if reply.StatusCode >= 400 {
			var failed struct {
				RemoteException struct{ Exception, Message string }
			}
			require.NoError(t, json.Unmarshal(text, &failed), what)
			require.NotEmpty(t, failed.RemoteException.Exception, what)
			require.NotContains(t, failed.RemoteException.Message, "goroutine", what)
		}
	}
	for key, params := range webhdfs.OperationParameters() {
		method, op, _ := strings.Cut(key, " ")
		at := "op=" + op + "&user.name=" + c.User()
		ask(method, "/bad", at)
		for _, wrong := range []string{"GET", "PUT", "POST", "DELETE"} {
			ask(wrong, "/bad/"+op, at)
		}
		all := at
		for _, p := range params {
			for _, value := range []string{"", "x", "-1", "%zz", "%00", "99999999999999999999", strings.Repeat("9", 20_000), "1&" + p + "=2"} {
				ask(method, "/bad", at+"&"+p+"="+value)
			}
			all += "&" + p + "=/1"
		}
		ask(method, "/bad", all)
	}
	for b := range 256 {
		for _, op := range []string{"PUT MKDIRS", "GET GETFILESTATUS", "DELETE DELETE"} {
			method, op, _ := strings.Cut(op, " ")
			ask(method, fmt.Sprintf("/bytes/a%%%02Xb", b), "op="+op+"&user.name="+c.User())
		}
	}
	testMalformedBodies(t, c)
}

// testMalformedBodies uploads bodies that do not match their declared length. The file must end up
// as it would in HDFS.
func testMalformedBodies(t *testing.T, c *minicluster.Cluster) {
	for name, tc := range map[string]struct{ head, body, want string }{
		"longer": {"Content-Length: 3", "abcdef", "abc"},
		"chunks": {"Transfer-Encoding: chunked", "3\r\nabc\r\nzz\r\n", "abc"},
	} {
		to, err := url.Parse(fetchDataNodeRedirectURL(t, "PUT", "http://"+c.HTTPAddr()+webhdfs.Prefix+"/"+name+"?op=CREATE&user.name="+c.User()))
		require.NoError(t, err)
		conn, err := net.Dial("tcp", to.Host)
		require.NoError(t, err)
		_, err = fmt.Fprintf(conn, "PUT %s HTTP/1.1\r\nHost: %s\r\n%s\r\n\r\n%s", to.RequestURI(), to.Host, tc.head, tc.body)
		require.NoError(t, err)
		require.NoError(t, conn.(*net.TCPConn).CloseWrite())
		_, _ = io.Copy(io.Discard, conn) // read until the DataNode closes the connection
		conn.Close()
		st, err := c.Client().Stat(t.Context(), "/"+name)
		require.NoError(t, err)
		require.EqualValues(t, len(tc.want), st.Length, name)
	}
}

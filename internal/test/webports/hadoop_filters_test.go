package webports

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/minicluster"
	_ "redoubt/internal/test/hermetic"
)

// sendRequest sends a request, following redirects. headers alternates names and values.
func sendRequest(t *testing.T, method, url, body string, headers ...string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	require.NoError(t, err)
	req.Close = true
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	return resp, string(text)
}

func TestHadoopHTTPFilterSettingsApply(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, Settings: []string{
		"dfs.replication=1",
		"hadoop.http.staticuser.user=web",
		"hadoop.user.group.static.mapping.overrides=web=supergroup",
		"hadoop.http.filter.initializers=org.apache.hadoop.security.AuthenticationFilterInitializer," +
			"org.apache.hadoop.security.HttpCrossOriginFilterInitializer",
		"hadoop.http.cross-origin.enabled=true",
		`hadoop.http.cross-origin.allowed-origins=https://*.example.com,regex:http://ui\d`,
		"hadoop.http.cross-origin.allowed-methods=GET,PUT",
	}})
	file := "http://" + c.HTTPAddr() + "/webhdfs/v1/f?op="

	t.Run("static user", func(t *testing.T) {
		resp, text := sendRequest(t, "PUT", file+"CREATE", "bytes")
		require.Equal(t, http.StatusCreated, resp.StatusCode, text)
		_, text = sendRequest(t, "GET", file+"GETFILESTATUS", "")
		require.Contains(t, text, `"owner":"web"`)
		_, text = sendRequest(t, "GET", "http://"+c.HTTPAddr()+"/fsck?path=/", "")
		require.Contains(t, text, "FSCK started by web")
		resp, _ = sendRequest(t, "DELETE", file+"DELETE&user.name=other", "")
		require.Equal(t, http.StatusForbidden, resp.StatusCode)
	})

	t.Run("cross-origin", func(t *testing.T) {
		const method, headers = "Access-Control-Request-Method", "Access-Control-Request-Headers"
		for _, test := range []struct {
			method, origin string
			headers        []string
			allowed        bool
		}{
			{"GET", "https://ui.example.com", nil, true},
			{"GET", "http://ui7", nil, true},
			{"GET", "https://ui.example.com.evil.test", nil, false},
			{"POST", "http://ui7", nil, false},
			{"OPTIONS", "http://ui7", []string{method, "PUT", headers, "content-type, accept"}, true},
			{"OPTIONS", "http://ui7", []string{method, "DELETE"}, false},
			{"OPTIONS", "http://ui7", []string{method, "PUT", headers, "x-xsrf-header"}, false},
		} {
			// The NameNode redirects a GET, so the response to a GET comes from the DataNode.
			resp, text := sendRequest(t, test.method, file+"OPEN", "", append(test.headers, "Origin", test.origin)...)
			allowedOrigin := resp.Header.Get("Access-Control-Allow-Origin")
			if test.allowed {
				require.Equal(t, http.StatusOK, resp.StatusCode, "%+v: %s", test, text)
				require.Equal(t, test.origin, allowedOrigin, test)
			} else {
				require.Equal(t, http.StatusForbidden, resp.StatusCode, test)
				require.Empty(t, allowedOrigin, test)
			}
		}
	})
}

// Hadoop distributions leave the HTTP authentication type at "simple" when they enable Kerberos, so
// that setting must not disable authentication.
func TestSimpleAuthSettingCannotBypassKerberos(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Secure: true, Datanodes: -1, Settings: []string{
		"hadoop.http.authentication.type=simple", "hadoop.http.staticuser.user=hdfs",
	}})
	for _, page := range []string{"/jmx", "/topology", "/webhdfs/v1/?op=LISTSTATUS&user.name=hdfs"} {
		resp, _ := sendRequest(t, "GET", "http://"+c.HTTPAddr()+page, "")
		require.Equal(t, http.StatusUnauthorized, resp.StatusCode, page)
	}
}

func TestHadoopWebPagesAreServed(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{NameNodes: 3, Datanodes: 1})
	get := func(url string, headers ...string) string {
		resp, text := sendRequest(t, "GET", url, "", headers...)
		require.Equal(t, http.StatusOK, resp.StatusCode, url)
		return text
	}
	var active []string
	for _, addr := range c.HTTPAddrs() {
		base := "http://" + addr
		for _, page := range []string{"/index.html", "/dfshealth.html", "/explorer.html", "/journalnode.html", "/logs/"} {
			require.Equal(t, get(base+"/"), get(base+page), page)
		}
		resp, _ := sendRequest(t, "GET", base+"/isActive", "")
		if resp.StatusCode == http.StatusOK {
			active = append(active, base)
		}
	}
	require.Len(t, active, 1)

	require.Regexp(t, `^Rack: /\S+\n   127.0.0.1:\d+ \(\S+\)\n\n$`, get(active[0]+"/topology"))
	require.Regexp(t, `^\[\{"/[^"]+":\[\{"ip":"127.0.0.1:\d+","hostname":"[^"]+"\}\]\}\]`,
		get(active[0]+"/topology", "Accept", "application/json"))

	_, redirect := sendRequest(t, "PUT", active[0]+"/webhdfs/v1/f?op=CREATE&noredirect=true", "")
	dataNode := regexp.MustCompile(`http://[^/]+`).FindString(redirect)
	require.Contains(t, get(dataNode+"/datanode.html"), `data-server="datanode"`)
}

// Package webports tests the HTTP ports of whole clusters with Redoubt's own clients. The tests
// that use Hadoop's clients are in package interop.
package webports

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/admin"
	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/httpfs"
	"redoubt/internal/commands/shell"
	"redoubt/internal/minicluster"
	"redoubt/internal/node"
	"redoubt/internal/security/certs"
	"redoubt/internal/site"
	"redoubt/internal/web/webhdfs"
)

type commandFunc func(context.Context, *cli.Env, []string) int

// newClientEnv returns a command environment with the cluster's client configuration and the given
// variables.
func newClientEnv(t *testing.T, c *minicluster.Cluster, vars map[string]string) *cli.Env {
	return &cli.Env{Stdin: strings.NewReader("some bytes"), User: c.User(), Dir: t.TempDir(),
		Sources: site.Sources{Dirs: []string{c.ConfDir()}, LookupEnv: func(name string) (string, bool) {
			v, ok := vars[name]
			return v, ok
		}}}
}

// runCommand runs a command, requires the given exit code and returns the combined output.
func runCommand(t *testing.T, e *cli.Env, wantExitCode int, cmd commandFunc, args ...string) string {
	t.Helper()
	var out strings.Builder
	own := *e
	own.Stdout, own.Stderr = &out, &out
	require.Equal(t, wantExitCode, cmd(t.Context(), &own, args), "%q: %s", args, &out)
	return out.String()
}

// startGateway runs the "fs httpfs" command until the test ends and returns its base URL.
func startGateway(t *testing.T, e *cli.Env, args ...string) string {
	return strings.TrimSuffix(startServer(t, e, httpfs.Run, args...), webhdfs.Prefix)
}

// startServer runs a command until the test ends and returns the address in its first line of
// output.
func startServer(t *testing.T, e *cli.Env, cmd commandFunc, args ...string) string {
	out, outWriter := io.Pipe()
	own, ended := *e, make(chan struct{})
	own.Stdout, own.Stderr = outWriter, t.Output()
	go func() {
		defer close(ended)
		defer outWriter.Close()
		cmd(t.Context(), &own, append(args, "--listen", "127.0.0.1:0"))
	}()
	t.Cleanup(func() { <-ended })
	line, err := bufio.NewReader(out).ReadString('\n')
	require.NoError(t, err)
	return strings.Fields(line)[1]
}

// httpResult is a response with its body already read.
type httpResult struct {
	*http.Response
	body string
}

// sendRequestWithoutRedirect sends one request without following redirects. headers alternates
// names and values.
func sendRequestWithoutRedirect(t *testing.T, tlsConfig *tls.Config, method, url string, headers ...string) (httpResult, error) {
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	require.NoError(t, err)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	reply, err := (&http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return httpResult{}, err
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	return httpResult{reply, string(text)}, err
}

func TestClusterWorksWithHTTPSOnly(t *testing.T) {
	c := minicluster.Start(t, minicluster.Config{Datanodes: 1, Settings: []string{"dfs.http.policy=HTTPS_ONLY", "dfs.client.https.need-auth=true"}})
	assert.Equal(t, "-", c.HTTPAddr())
	assert.Nil(t, c.DataNode(0).HTTPAddr())

	e, at := newClientEnv(t, c, nil), "swebhdfs://"+c.HTTPSAddr()
	runCommand(t, e, 0, shell.Run, "-put", "-", at+"/file")
	assert.Equal(t, "some bytes", runCommand(t, e, 0, shell.Run, "-cat", at+"/file"))
	assert.Contains(t, runCommand(t, e, 0, admin.Fsck, "/"), "via https://")
	runCommand(t, e, 0, admin.DFSAdmin, "-fetchImage", "image")

	own, err := c.Certificate()
	require.NoError(t, err)
	require.NoError(t, node.CheckHealth(t.Context(), "-", &node.WebConfig{Policy: node.HTTPSOnly, HTTPS: c.HTTPSAddr(), Certs: own}, io.Discard))

	e.Sources.Set = []string{
		"redoubt.https.certificate=" + own.Identity.Path,
		"redoubt.https.key=" + own.Key.Path,
		"redoubt.https.authorities=" + own.Trust.Path,
	}
	gateway := strings.Replace(startGateway(t, e), "https:", "swebhdfs:", 1)
	runCommand(t, e, 0, shell.Run, "-cp", gateway+"/file", gateway+"/copy")
	assert.Equal(t, "some bytes", runCommand(t, e, 0, shell.Run, "-cat", "/copy"))

	secure, err := c.ClientTLS()
	require.NoError(t, err)
	offer := secure.Clone()
	offer.NextProtos = []string{"h2", "http/1.1"}
	reply, err := sendRequestWithoutRedirect(t, offer, "GET", c.WebURL()+"/healthz")
	require.NoError(t, err)
	assert.Equal(t, "http/1.1", reply.TLS.NegotiatedProtocol, "like Hadoop, the server has no HTTP/2")

	_, err = sendRequestWithoutRedirect(t, &tls.Config{RootCAs: secure.RootCAs}, "GET", c.WebURL()+"/healthz")
	assert.Error(t, err, "without a client's certificate")
	assert.EventuallyWithT(t, func(again *assert.CollectT) { // poll, because the server counts the refusal after the client sees it
		metrics, err := sendRequestWithoutRedirect(t, secure, "GET", c.WebURL()+"/metrics")
		assert.NoError(again, err)
		assert.Contains(again, metrics.body, `redoubt_http_refused_total{cause="tls"} 1`)
		assert.Contains(again, metrics.body, "redoubt_http_certificate_expiry_timestamp_seconds")
	}, time.Minute, 10*time.Millisecond)
	assert.Contains(t, runCommand(t, e, 1, shell.Run, "-ls", "webhdfs://"+c.HTTPSAddr()+"/"), "use swebhdfs://")
}

// writeCertificate writes the files of certs.GenerateTestFiles, and an ssl-server.xml that names
// them.
func writeCertificate(t *testing.T, dir string, lifetime time.Duration) *tls.Config {
	files, err := certs.GenerateTestFiles([]string{"127.0.0.1", "localhost"}, lifetime)
	require.NoError(t, err)
	files["ssl-server.xml"] = []byte(`<configuration>
		<property><name>ssl.server.keystore.location</name><value>` + filepath.Join(dir, certs.KeyStoreFile) + `</value></property>
		<property><name>ssl.server.keystore.password</name><value>` + certs.StorePassword + `</value></property>
		<property><name>ssl.server.stores.reload.interval</name><value>1ns</value></property></configuration>`)
	for name, content := range files {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	trust, err := certs.Open(certs.Config{Trust: certs.File{Path: filepath.Join(dir, certs.AuthorityFile)}, ReadFile: os.ReadFile}, nil)
	require.NoError(t, err)
	return trust.ClientTLSConfig()
}

func TestHTTPAndHTTPSWithCertificateReload(t *testing.T) {
	dir := t.TempDir()
	cfg := minicluster.Config{
		Datanodes: 1,
		Settings:  []string{"dfs.http.policy=HTTP_AND_HTTPS", "dfs.https.server.keystore.resource=" + filepath.Join(dir, "ssl-server.xml")},
	}
	writeCertificate(t, dir, -time.Minute)
	_, err := minicluster.New(t.Context(), cfg)
	require.ErrorContains(t, err, "ssl.server.keystore.location: "+filepath.Join(dir, certs.KeyStoreFile)+`: the certificate of "127.0.0.1" expired on`)

	first := writeCertificate(t, dir, time.Hour)
	c := minicluster.Start(t, cfg)
	dn := c.DataNode(0)
	for from, to := range map[string]string{"http://" + c.HTTPAddr(): "http://" + dn.HTTPAddr().String(), c.WebURL(): "https://" + dn.HTTPSAddr().String()} {
		a, err := sendRequestWithoutRedirect(t, first, "PUT", from+webhdfs.Prefix+"/f?op=CREATE")
		require.NoError(t, err)
		assert.True(t, strings.HasPrefix(strings.Replace(a.Header.Get("Location"), "localhost", "127.0.0.1", 1), to+"/"), a.Header.Get("Location"))
	}

	second := writeCertificate(t, dir, time.Hour)
	for _, at := range []string{c.WebURL(), "https://" + dn.HTTPSAddr().String()} {
		_, err = sendRequestWithoutRedirect(t, second, "GET", at+"/healthz")
		assert.NoError(t, err)
		_, err = sendRequestWithoutRedirect(t, first, "GET", at+"/healthz")
		assert.ErrorContains(t, err, "unknown authority")
	}
}

func TestClientRefusesTLSDowngrade(t *testing.T) {
	httpServer := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the client has left TLS") }))
	defer httpServer.Close()
	names := httptest.NewTLSServer(http.RedirectHandler(httpServer.URL, http.StatusTemporaryRedirect))
	defer names.Close()
	c := webhdfs.NewClient([]string{names.Listener.Addr().String()}, "someone", names.Client().Transport.(*http.Transport).TLSClientConfig)
	defer c.Close()
	_, err := c.Open(t.Context(), "/f", 0)
	assert.ErrorContains(t, err, "without TLS")
}

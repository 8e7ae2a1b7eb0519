package signin

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/security/token"
	"redoubt/internal/web"
)

// testConfig returns a Config with fake authentication. It accepts "Negotiate PRINCIPAL" as a
// Kerberos ticket, and any delegation token whose password is "right".
func testConfig() Config {
	return Config{Owner: "hdfs", Options: Options{Secret: []byte("the secret of this cluster\n"), PublicPaths: []string{"/metrics"},
		Accept: func(header string) (string, string, error) {
			if principal := header[len(negotiateScheme):]; strings.Contains(principal, "@") {
				return strings.TrimSpace(principal), "Negotiate reply", nil
			}
			return "", "", errors.New("the true cause")
		},
		ShortName: func(principal string) (string, error) {
			if strings.HasSuffix(principal, "/admin@HERE") {
				return "hdfs", nil
			}
			if user, ok := strings.CutSuffix(principal, "@HERE"); ok || !strings.Contains(principal, "@") {
				return user, nil
			}
			return "", errors.New("No rules applied to " + principal)
		},
		IsAdmin: func(user string, _ func(string) ([]string, error)) (bool, error) { return user == "ops", nil }},
		AuthorizeProxyUser: func(c *protocol.Caller) error {
			if c.RealUser != "hue" {
				return dfs.Errorf(dfs.Authorization, "may not")
			}
			return nil
		},
		Verify: func(_ context.Context, t *dfs.Token) (protocol.Caller, error) {
			switch string(t.Password) {
			case "right":
				return protocol.Caller{User: string(t.Identifier), Auth: &protocol.AuthInfo{Method: protocol.AuthToken, Token: t}}, nil
			case "new":
				return protocol.Caller{}, dfs.Errorf(dfs.Standby, "ask the leader")
			}
			return protocol.Caller{}, dfs.Errorf(dfs.InvalidToken, "its password doesn't match")
		}}
}

func encodeTestToken(user, password string) string {
	return token.EncodeURLString(&dfs.Token{Identifier: []byte(user), Password: []byte(password)})
}

// serveRequest sends a request through g to a handler that echoes the caller. header is "Name:
// value" or "".
func serveRequest(g *Filter, method, target, header, form string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, target, strings.NewReader(form)), httptest.NewRecorder()
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if name, value, ok := strings.Cut(header, ": "); ok {
		r.Header.Set(name, value)
	}
	g.Wrap(newTestRoutes(func(w http.ResponseWriter, r *http.Request) {
		c := web.CallerFromRequest(r)
		fmt.Fprintf(w, "<%s %s %s>", c.User, c.RealUser, c.Auth.MethodName())
	}).Route).ServeHTTP(w, r)
	return w
}

// newTestRoutes returns routes of every access level, all served by h.
func newTestRoutes(h http.HandlerFunc) *web.Mux {
	mux := new(web.Mux)
	for pattern, access := range map[string]web.Access{
		"/healthz": web.Public, "/": web.AnyUser, "/fsck": web.CheckedByHandler, "/metrics": web.Monitoring, "/jmx": web.Monitoring,
		"/logLevel": web.Admin, "/debug/pprof/": web.Admin, "/console/v1/audit": web.Admin, "/imagetransfer": web.AdminTicket,
	} {
		mux.Handle(pattern, access, h)
	}
	return mux
}

func fakeNegotiateHeader(user string) string { return "Authorization: Negotiate " + user + "@HERE" }

func TestAuthenticationAndAuthorization(t *testing.T) {
	var log strings.Builder
	cfg, reg := testConfig(), prometheus.NewRegistry()
	g, other := New(cfg), New(Config{})
	soon := time.Now().Add(time.Hour)
	cookie := func(value string) string { return `Cookie: hadoop.auth="` + value + `"` }
	good := g.signCookie("alice", "alice@HERE", soon)
	simple := fmt.Sprintf("u=hdfs&p=hdfs@HERE&t=simple&e=%d", soon.UnixMilli())
	for _, c := range []struct {
		target, header string
		status         int
		says, logs     string
	}{
		{"/healthz", "", 200, "<dr.who  SIMPLE>", ""},
		{"/metrics?user.name=hdfs&ugi=hdfs", "", 200, "<dr.who  SIMPLE>", ""},
		{"/fsck?user.name=hdfs&ugi=hdfs", "", 401, "Authentication required", ""},
		{"/healthz/../fsck", "", 401, "", ""},
		{"/fsck", "Authorization: Basic aGRmczo=", 401, "", ""},
		{"/fsck?user.name=hdfs&ugi=hdfs", fakeNegotiateHeader("alice"), 200, "<alice  KERBEROS>", ""},
		{"/fsck", "Authorization: Negotiate junk", 403, "GSS initiate failed", `cause=ticket reason="the true cause"`},
		{"/fsck", "Authorization: Negotiate alice@THERE", 403, "No rules applied", "cause=name"},

		{"/fsck", cookie(good), 200, "<alice  KERBEROS>", ""},
		{"/fsck", cookie(g.signCookie("a&p=hdfs@HERE", `a&p=hdfs@HERE "é;@HERE`, soon)), 200, `<a&p=hdfs@HERE "é;  KERBEROS>`, ""},
		{"/fsck", cookie(strings.ReplaceAll(good, "alice", "hdfs")), 401, "", "signature is invalid"},
		{"/fsck", cookie(good[:len(good)-2]), 401, "", "signature is invalid"},
		{"/fsck", cookie(strings.Split(good, "&s=")[0]), 401, "", "signature is invalid"},
		{"/fsck", cookie(other.signCookie("alice", "alice@HERE", soon)), 401, "", "a different secret"},
		{"/fsck", cookie(g.signCookie("alice", "alice@HERE", time.Now())), 401, "", "expired at"},
		{"/fsck", cookie(simple + "&s=" + g.computeCookieSignature(simple)), 401, "", "not from a Kerberos ticket"},

		{"/x?Delegation=" + encodeTestToken("bob", "right"), "", 200, "<bob  TOKEN>", ""},
		{"/x?delegation=" + encodeTestToken("bob", "wrong"), fakeNegotiateHeader("hdfs"), 403, "Failed to obtain user group information: org.apache.hadoop.security.token.SecretManager$InvalidToken", "cause=token"},
		{"/x?delegation=" + encodeTestToken("bob", "right")[:5], "", 403, "SecurityException", "cause=token"},
		{"/x?delegation=" + encodeTestToken("bob", "new"), "", 403, "StandbyException", ""},
		{"/x", "Cookie: redoubt.token=" + encodeTestToken("bob", "wrong"), 401, "", "cause=token"},

		{"/x?doAs=bob", fakeNegotiateHeader("hue"), 200, "<bob hue KERBEROS>", ""},
		{"/x?doas=bob/admin@HERE", fakeNegotiateHeader("hue"), 200, "<hdfs hue KERBEROS>", ""}, // the proxy user rules apply to the short name, not the principal
		{"/x?doas=bob@ELSEWHERE", fakeNegotiateHeader("hue"), 403, "No rules applied", "cause=doas"},
		{"/x?doas=bob", fakeNegotiateHeader("alice"), 403, "AuthorizationException", "cause=doas"},
		{"/x?doas=bob&delegation=" + encodeTestToken("hue", "right"), "", 403, "not allowed to impersonate bob", "cause=doas"},

		{"/jmx", fakeNegotiateHeader("alice"), 200, "", ""},
		{"/logLevel", fakeNegotiateHeader("ops"), 200, "", ""},
		{"/logLevel", fakeNegotiateHeader("alice"), 403, "User alice is unauthorized to access this page.", "cause=admin"},
		{"/debug/pprof/heap", fakeNegotiateHeader("alice"), 403, "", "cause=admin"},
		{"/console/v1/audit", fakeNegotiateHeader("alice"), 403, `{"Error":`, "cause=admin"},
		{"/imagetransfer", fakeNegotiateHeader("hdfs"), 200, "", ""},
		{"/%69magetransfer", fakeNegotiateHeader("alice"), 403, "", "cause=admin"},
		{"/imagetransfer?doas=hdfs", fakeNegotiateHeader("hue"), 403, "own ticket", "cause=admin"},
		{"/imagetransfer?delegation=" + encodeTestToken("hdfs", "right"), "", 403, "own ticket", "cause=admin"},
	} {
		log.Reset()
		cfg.Refusals = web.NewRefusalLog(slog.New(slog.NewTextHandler(&log, nil)), reg)
		w := serveRequest(New(cfg), "GET", c.target, c.header, "")
		assert.Equal(t, c.status, w.Code, c)
		assert.Contains(t, w.Body.String(), c.says, c)
		assert.Equal(t, c.status == 401, w.Header().Get("WWW-Authenticate") == negotiateScheme, c)
		assert.Contains(t, log.String(), c.logs, c)
		assert.Equal(t, c.logs == "", log.Len() == 0, c)
		assert.NotRegexp(t, "delegation=|&s=", log.String(), c)
	}
}

// The signature was computed with openssl: HMAC-SHA256 of everything before &s=.
func TestHadoopCookieFormat(t *testing.T) {
	const cookie = "u=alice&p=alice@HERE&t=kerberos&e=2000000000000&s=fBhsAT3Xw1Du0T2OzIg8MJ6eVoXcxKVFvExIRpLoLiI="
	assert.Equal(t, cookie, New(testConfig()).signCookie("alice", "alice@HERE", time.UnixMilli(2000000000000)))
}

func TestSignInAndOut(t *testing.T) {
	g := New(testConfig())
	w := serveRequest(g, "OPTIONS", "https://here/webhdfs/v1/", fakeNegotiateHeader("alice"), "")
	assert.Equal(t, "Negotiate reply", w.Header().Get("WWW-Authenticate"))
	assert.Regexp(t, `^hadoop.auth="u=alice&p=alice@HERE&t=kerberos&e=\d+&s=.{44}"; Path=/; Secure; HttpOnly`, w.Header().Get("Set-Cookie"))
	assert.Equal(t, 200, w.Code)

	assert.Contains(t, serveRequest(g, "GET", "/", "", "").Body.String(), `<form method="post" action="signin">`)
	assert.Contains(t, serveRequest(g, "POST", "/signin", "", "token="+encodeTestToken("bob", "wrong")).Body.String(), "The token is not accepted")
	w = serveRequest(g, "POST", "/signin", "", "token="+encodeTestToken("bob", "right"))
	require.Equal(t, http.StatusSeeOther, w.Code)
	cookie, _, _ := strings.Cut(w.Header().Values("Set-Cookie")[1], ";")
	assert.Equal(t, "<bob  TOKEN>", serveRequest(g, "GET", "/", "Cookie: "+cookie, "").Body.String())
	assert.Contains(t, serveRequest(g, "POST", "/signout", "", "").Header().Values("Set-Cookie")[1], "redoubt.token=; Path=/; Expires=")
}

func TestMetricsRestrictedToAdmins(t *testing.T) {
	cfg := testConfig()
	cfg.RestrictMetrics = true
	for _, page := range []string{"/metrics", "/jmx"} {
		for header, status := range map[string]int{"": 401, fakeNegotiateHeader("alice"): 403, fakeNegotiateHeader("ops"): 200} {
			assert.Equal(t, status, serveRequest(New(cfg), "GET", page, header, "").Code, "%s %s", page, header)
		}
	}
}

func TestOnlyRoutesForAnyUserCanBeMadePublic(t *testing.T) {
	for path, status := range map[string]int{"/x": 200, "/jmx": 200, "/fsck": 401, "/logLevel": 401, "/imagetransfer": 401} {
		cfg := testConfig()
		cfg.PublicPaths = []string{path}
		assert.Equal(t, status, serveRequest(New(cfg), "GET", path, "", "").Code, path)
	}
}

func TestRejectionLoggingIsRateLimited(t *testing.T) {
	synctest.Test(t, testRejectionLoggingIsRateLimited)
}

func testRejectionLoggingIsRateLimited(t *testing.T) {
	var log strings.Builder
	cfg := testConfig()
	cfg.Refusals = web.NewRefusalLog(slog.New(slog.NewTextHandler(&log, nil)), prometheus.NewRegistry())
	for range 200 {
		serveRequest(New(cfg), "GET", "/"+strings.Repeat("x", 5000), "Authorization: Negotiate junk", "")
	}
	assert.Less(t, log.Len(), 50_000)
}

// No query, cookie or form may authenticate a user without a token's password or the cookie signing
// secret.
func FuzzRequest(f *testing.F) {
	f.Add("delegation="+encodeTestToken("bob", "wrong")+"&doas=x", `hadoop.auth="u=a&p=a@HERE&t=kerberos&e=9999999999999&s=AAAA"; redoubt.token=AAAAAA`)
	cfg := testConfig()
	cfg.Verify = func(context.Context, *dfs.Token) (protocol.Caller, error) {
		return protocol.Caller{}, errors.New("unknown")
	}
	g := New(cfg)
	pages := g.Wrap(newTestRoutes(func(http.ResponseWriter, *http.Request) { panic("passed") }).Route)
	f.Fuzz(func(t *testing.T, query, cookie string) {
		r := httptest.NewRequest("GET", "/fsck", nil)
		r.URL.RawQuery = query
		r.Header.Set("Cookie", cookie)
		pages.ServeHTTP(httptest.NewRecorder(), r)
		assert.Equal(t, 403, serveRequest(g, "POST", "/signin", "", query).Code)
		_, _ = g.verifyCookie(cookie+"&s="+g.computeCookieSignature(cookie), time.Now()) // simulate a cookie signed by a server with the same secret
	})
}

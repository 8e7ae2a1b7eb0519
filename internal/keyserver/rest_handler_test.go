package keyserver

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"redoubt/internal/keyserver/keystore"
	"redoubt/internal/node/authorize"
	"redoubt/internal/site"
	"redoubt/internal/web"
	"redoubt/vfs"
)

func loadConf(t testing.TB, settings ...string) *site.Conf {
	c, err := site.Load(site.Sources{Set: settings}, nil)
	require.NoError(t, err)
	return c
}

type testServer struct {
	http.Handler
	log bytes.Buffer
	reg *prometheus.Registry
}

// zeroes is 16 zero bytes in base64, for use as a key or an IV.
const zeroes = "AAAAAAAAAAAAAAAAAAAAAA"

func newTestServer(t testing.TB) *testServer {
	keys, err := keystore.Open(keystore.Options{FS: vfs.NewMem(), Dir: "/kms", Password: "p", Rounds: 1})
	require.NoError(t, err)
	acls, err := ReadACLs(loadConf(t, "hadoop.kms.acl.GET=admin", "hadoop.kms.acl.SET_KEY_MATERIAL=admin", "hadoop.kms.blacklist.DECRYPT_EEK=hdfs banned",
		"default.key.acl.MANAGEMENT=admin,maker", "default.key.acl.DECRYPT_EEK=*", "default.key.acl.READ=*", "whitelist.key.acl.GENERATE_EEK=hdfs",
		"key.acl.ann.s.ALL=admin", "key.acl.ann.s.DECRYPT_EEK=ann"))
	require.NoError(t, err)
	proxies, err := authorize.ReadProxyUsers(loadConf(t, "p.gate.users=ann", "p.gate.hosts=*", "p.far.users=*", "p.far.hosts=10.9.9.9"), "p.")
	require.NoError(t, err)
	mux := new(web.Mux)
	r := &testServer{Handler: mux, reg: prometheus.NewRegistry()}
	err = Register(
		mux,
		Config{Keys: keys, ACLs: func() *ACLs { return acls }, Proxies: proxies, Registry: r.reg, Log: slog.New(slog.NewTextHandler(&r.log, nil)),
			Groups: func(user string) ([]string, error) {
				if user == "unknown" {
					return nil, errors.New("no answer")
				}
				return map[string][]string{"eve": {"banned"}}[user], nil
			}},
	)
	require.NoError(t, err)
	for _, name := range []string{"k", "ann.s"} {
		require.Equal(t, http.StatusCreated, r.sendRequest("admin POST keys "+`{"name":"`+name+`","material":"`+zeroes+`=="}`).Code)
	}
	return r
}

// sendRequest serves a request written as "USER METHOD PATH BODY".
func (s *testServer) sendRequest(line string) *httptest.ResponseRecorder {
	words := append(strings.SplitN(line, " ", 4), "")
	req := httptest.NewRequest(words[1], Prefix+words[2], strings.NewReader(words[3]))
	req.URL.RawQuery += "&user.name=" + words[0]
	w := httptest.NewRecorder()
	s.ServeHTTP(w, req)
	return w
}

func formatDecryptRequest(user, version, name, extraQuery string) string {
	return user + " POST keyversion/" + version + "/_eek?eek_op=decrypt" + extraQuery + ` {"name":"` + name + `","iv":"` + zeroes + `","material":"` + zeroes + `"}`
}

var requestCases = []struct {
	line     string
	status   int
	wantBody string
}{
	// The expected DEK is the AES encryption of an all-ones block (the inverted IV) under a zero
	// key.
	{formatDecryptRequest("bob", "k@0", "k", ""), 200, `"versionName":"EK","material":"P1uMyeqFWgr6c0fSPo1mTg"`},
	{formatDecryptRequest("ann", "ann.s@0", "ann.s", ""), 200, `"EK"`},
	{formatDecryptRequest("gate", "ann.s@0", "ann.s", "&doAs=ann"), 200, `"EK"`},
	{"hdfs GET key/ann.s/_eek?eek_op=generate&num_keys=2", 200, `"versionName":"ann.s@0"`},
	{"bob GET keys/names", 200, `["ann.s","k"]`},
	{"bob GET key/k/_metadata", 200, `"cipher":"AES/CTR/NoPadding","length":128`},
	{"bob GET key/none/_metadata", 200, "{}"},
	{"bob GET keys/metadata?key=k&key=none", 200, `"versions":1},{}]`},
	{"admin GET keyversion/k@0", 200, zeroes},
	{"admin GET keyversion/k@1", 200, "{}"},
	{`maker POST keys {"name":"new","length":256}`, 201, `{"name":"new","versionName":"new@0"}`}, // the response must contain no key material
	{"maker POST key/new {}", 200, `{"name":"new","versionName":"new@1"}`},
	{"admin GET key/new/_versions", 200, "new@1"},
	{"admin GET key/new/_currentversion", 200, "new@1"},
	// Key names are case-insensitive, and all spellings share one ACL.
	{"maker POST key/New {}", 200, `"versionName":"New@2"`},
	{"admin GET keyversion/NEW@2", 200, `"material"`},
	{"bob GET key/K/_metadata", 200, `"versions":1`},
	{formatDecryptRequest("bob", "K@0", "k", ""), 200, "P1uMyeqFWgr6c0fSPo1mTg"},
	{formatDecryptRequest("bob", "ANN.s@0", "ANN.s", ""), 403, "with ACL name [ann.s]"},
	{"maker DELETE key/NEW", 200, ""},

	{" GET keys/names", 401, "Authentication required"},
	{formatDecryptRequest("hdfs", "k@0", "k", ""), 403, "User:hdfs not allowed to do 'DECRYPT_EEK' on 'k'"},
	{formatDecryptRequest("eve", "k@0", "k", ""), 403, "User:eve not allowed"},
	{formatDecryptRequest("unknown", "k@0", "k", ""), 403, "User:unknown not allowed"},
	{formatDecryptRequest("bob", "ann.s@0", "ann.s", ""), 403, "User [bob] is not authorized to perform [DECRYPT_EEK] on key with ACL name [ann.s]!!"},
	{formatDecryptRequest("bob", "ann.s@0", "k", ""), 400, "does not belong to the key"}, // bob has access to key k, but names a version of another key
	{formatDecryptRequest("bob", "ann.s@0", "none", ""), 400, "does not belong to the key"},
	{formatDecryptRequest("bob", "ann.s@0", "ann.s", "&doAs=ann"), 403, "User: bob is not allowed to impersonate ann"},
	{formatDecryptRequest("gate", "ann.s@0", "ann.s", "&doAs=ann/x"), 403, "short name"},
	{formatDecryptRequest("far", "ann.s@0", "ann.s", "&doas=ann"), 403, "Unauthorized connection for super-user: far"},
	{`hdfs POST key/k/_reencryptbatch [{"versionName":"ann.s@0","iv":"` + zeroes + `"}]`, 400, "does not belong to the key"},
	{"bob GET key/k/_eek?eek_op=generate", 403, "[GENERATE_EEK]"}, // a missing default ACL denies all users
	{"bob GET key/k/_currentversion", 403, "'GET'"},
	{"bob GET key/k/_versions", 403, "'GET'"},
	{"bob GET keyversion/k@0", 403, "'GET'"},
	{"bob GET keys/metadata?key=k&key=ann.s", 403, "[READ]"},
	{"bob DELETE key/k", 403, "[MANAGEMENT]"},
	{"maker POST key/ann.s {}", 403, "[MANAGEMENT]"},
	{`bob POST keys {"name":"b"}`, 403, "not authorized to create key"},
	{`maker POST keys {"name":"b","material":"` + zeroes + `"}`, 403, "SET_KEY_MATERIAL"},
	{`maker POST key/k {"material":"` + zeroes + `"}`, 403, "SET_KEY_MATERIAL"},
	{`admin POST keys {"name":"k"}`, 500, "Key k already exists"},
	{`admin POST keys {"name":"K"}`, 400, "Uppercase key names are unsupported"},
	{`admin POST keys {"name":"k@0"}`, 400, "no / or @"},
	{`admin POST keys {"name":"b","length":64}`, 400, "Wrong keysize"},
	{`admin POST keys {"name":"b","cipher":"DES"}`, 400, "not supported"},
	{"hdfs GET key/k/_eek?eek_op=generate&num_keys=99999999", 400, "num_keys"},
}

func TestRESTRequestsGetExpectedResponses(t *testing.T) {
	r := newTestServer(t)
	denials := 0
	for _, req := range requestCases {
		w := r.sendRequest(req.line)
		require.Equal(t, req.status, w.Code, "%s: %s", req.line, w.Body)
		require.Contains(t, w.Body.String(), req.wantBody, req.line)
		if w.Code == http.StatusForbidden {
			require.Contains(t, r.log.String(), req.wantBody)
			denials++
		}
	}
	require.NotContains(t, r.log.String(), zeroes)
	families, err := r.reg.Gather()
	require.NoError(t, err)
	require.Equal(t, "denied", families[0].Metric[0].Label[0].GetValue())
	require.EqualValues(t, denials, families[0].Metric[0].Counter.GetValue())
}

func TestMisspelledACLNamesAreRejected(t *testing.T) {
	for _, name := range []string{"hadoop.kms.blacklist.DECRYPT", "hadoop.kms.blocklist.GET", "default.key.acl.ALL", "key.acl.READ", "x"} {
		_, err := ReadACLs(loadConf(t, name+"=hdfs"))
		require.ErrorContains(t, err, name+" is not a KMS ACL")
	}
}

// No request from the unprivileged user bob may reveal a zone key or another user's file keys.
func FuzzRequests(f *testing.F) {
	for _, req := range requestCases {
		words := append(strings.SplitN(req.line, " ", 4), "")
		path, query, _ := strings.Cut(words[2], "?")
		f.Add(words[1], path, query, words[3])
	}
	r := newTestServer(f)
	f.Fuzz(func(t *testing.T, method, path, query, body string) {
		req, w := httptest.NewRequest("GET", "/", strings.NewReader(body)), httptest.NewRecorder()
		req.Method = method
		req.URL.Path = Prefix + path
		req.URL.RawQuery = "user.name=bob&" + query
		r.ServeHTTP(w, req)
		r.log.Reset()
		if w.Code == http.StatusOK {
			require.NotRegexp(t, `@\d+","material"|"ann.s","versionName"`, w.Body.String())
		}
	})
}

package sasl

import (
	"cmp"
	"crypto/md5"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"redoubt/dfs"
)

// The DIGEST-MD5 handshake. Each side proves that it knows the password with a hash of it and both
// nonces.
//
//	server   challenge: nonce, levels, ciphers                                    rspauth
//	client                     response: user, cnonce, level, cipher, hash

// The DIGEST-MD5 ciphers, 3DES and RC4. Both are weak, but the mechanism has no others.
const (
	RC4       = "rc4"
	TripleDES = "3des"
)

// TokenCredentials returns the DIGEST-MD5 user name and password for a token.
func TokenCredentials(t *dfs.Token) (user, password string) {
	return base64.StdEncoding.EncodeToString(t.Identifier), base64.StdEncoding.EncodeToString(t.Password)
}

// DigestServer is the server side of DIGEST-MD5. Its first Step returns the challenge.
type DigestServer struct {
	Realm  string // SASL realm: "default" on RPC ports, "0" on data ports
	URI    string // digest URI, such as "/default" or "hdfs/0"
	Levels dfs.Protection
	Cipher string // cipher offered for privacy; empty offers both 3DES and RC4
	// Password returns the password of a user name.
	Password func(user string) (string, error)

	nonce string
}

// Step processes the client's DIGEST-MD5 message and returns the server's reply.
func (s *DigestServer) Step(in []byte) (out []byte, _ *Session, err error) {
	ciphers := cmp.Or(s.Cipher, TripleDES+","+RC4)
	if s.nonce == "" {
		s.nonce = rand.Text()
		out = fmt.Appendf(nil, `realm="%s",nonce="%s",qop="%s",charset=utf-8,`,
			s.Realm, s.nonce, qopNames(s.Levels))
		if s.Levels&dfs.ProtectPrivacy != 0 {
			out = fmt.Appendf(out, `cipher="%s",`, ciphers)
		}
		return append(out, "algorithm=md5-sess"...), nil, nil
	}

	// The second step receives the client's response to the challenge.
	directives, err := parseDirectives(in)
	if err != nil {
		return nil, nil, err
	}
	params := digestParams{
		user:   directives["username"],
		realm:  s.Realm,
		nonce:  s.nonce,
		cnonce: directives["cnonce"],
		uri:    directives["digest-uri"],
		qop:    cmp.Or(directives["qop"], "auth"),
		cipher: directives["cipher"],
	}

	level := parseQOP(params.qop)
	answersChallenge := directives["nonce"] == s.nonce && directives["nc"] == nonceCount &&
		directives["realm"] == s.Realm && strings.EqualFold(params.uri, s.URI)
	switch {
	case level&s.Levels == 0 || qopNames(level.Strongest()) != params.qop:
		return nil, nil, authErrorf("DIGEST-MD5: server does not support  qop: %s", params.qop)
	case level == dfs.ProtectPrivacy && !slices.Contains(strings.Split(ciphers, ","), params.cipher):
		return nil, nil, authErrorf("DIGEST-MD5: server does not support cipher: %s", params.cipher)
	case params.user == "" || params.cnonce == "" || !answersChallenge:
		return nil, nil, authErrorf("DIGEST-MD5: digest response format violation. " +
			"It does not answer this challenge.")
	}

	password, err := s.Password(params.user)
	if err != nil {
		return nil, nil, err
	}
	params.deriveSessionSecret(password, directives["authzid"])
	if !params.verifyResponse(directives["response"], "AUTHENTICATE") {
		return nil, nil, authErrorf("DIGEST-MD5: digest response format violation. Mismatched response.")
	}
	return []byte("rspauth=" + params.computeResponse("")), params.newSession(toClient, toServer), nil
}

// DigestClient is the client side of DIGEST-MD5. Its first Step takes the server's challenge.
type DigestClient struct {
	User, Password string
	URI            string // digest URI; must match the server's
	Levels         dfs.Protection

	sent *digestParams
}

// Step processes the server's DIGEST-MD5 message and returns the client's reply.
func (c *DigestClient) Step(in []byte) (out []byte, _ *Session, err error) {
	directives, err := parseDirectives(in)
	if err != nil {
		return nil, nil, err
	}

	// The second step receives rspauth, which proves that the server knows the password too.
	if c.sent != nil {
		if !c.sent.verifyResponse(directives["rspauth"], "") {
			return nil, nil, authErrorf("DIGEST-MD5: the server failed to authenticate")
		}
		return nil, c.sent.newSession(toServer, toClient), nil
	}

	offered := parseQOP(cmp.Or(directives["qop"], "auth"))
	level := (offered & c.Levels).Strongest()
	if level == 0 {
		return nil, nil, noCommonLevelError(c.Levels, offered)
	}

	params := &digestParams{
		user:   c.User,
		realm:  directives["realm"],
		nonce:  directives["nonce"],
		cnonce: rand.Text(),
		uri:    c.URI,
		qop:    qopNames(level),
	}
	params.deriveSessionSecret(c.Password, "")
	out = fmt.Appendf(nil,
		`charset=utf-8,username=%s,realm=%s,nonce=%s,nc=%s,cnonce="%s",`+
			`digest-uri="%s",maxbuf=%d,response=%s,qop=%s`,
		quoteDirectiveValue(params.user), quoteDirectiveValue(params.realm), quoteDirectiveValue(params.nonce),
		nonceCount, params.cnonce, params.uri, MaxBuffer, params.computeResponse("AUTHENTICATE"), params.qop)

	if level == dfs.ProtectPrivacy {
		ciphers := strings.Split(directives["cipher"], ",")
		params.cipher = RC4
		if !slices.Contains(ciphers, RC4) {
			params.cipher = TripleDES
		}
		if !slices.Contains(ciphers, params.cipher) {
			return nil, nil, authErrorf("DIGEST-MD5: the server offers neither rc4 nor 3des, but %q",
				directives["cipher"])
		}
		out = fmt.Appendf(out, `,cipher="%s"`, params.cipher)
	}

	c.sent = params
	return out, nil, nil
}

// nonceCount is DIGEST-MD5's nc directive. It is constant, because a nonce is used only once.
const nonceCount = "00000001"

var qops = [...]string{"auth", "auth-int", "auth-conf"}

// qopNames returns the SASL names, such as "auth-conf", of the given protection levels. The
// strongest comes first, because some clients pick the first.
func qopNames(levels dfs.Protection) string {
	var names []string
	for bit, name := range slices.Backward(qops[:]) {
		if levels&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

func parseQOP(names string) (levels dfs.Protection) {
	for name := range strings.SplitSeq(names, ",") {
		if bit := slices.Index(qops[:], strings.TrimSpace(name)); bit >= 0 {
			levels |= 1 << bit
		}
	}
	return levels
}

// digestParams holds the negotiated parameters of a DIGEST-MD5 handshake.
type digestParams struct {
	user, realm, nonce, cnonce, uri, qop, cipher string

	secret string // H(A1) in RFC 2831
}

func md5JoinedWithColons(parts ...string) string {
	sum := md5.Sum([]byte(strings.Join(parts, ":")))
	return string(sum[:])
}

func toHex(hash string) string { return hex.EncodeToString([]byte(hash)) }

func (d *digestParams) deriveSessionSecret(password, authzid string) {
	parts := []string{md5JoinedWithColons(d.user, d.realm, password), d.nonce, d.cnonce}
	if authzid != "" {
		parts = append(parts, authzid)
	}
	d.secret = md5JoinedWithColons(parts...)
}

// computeResponse returns the DIGEST-MD5 hash that proves knowledge of the password. method is
// "AUTHENTICATE" for the client's hash, and "" for the server's.
func (d *digestParams) computeResponse(method string) string {
	request := []string{method, d.uri}
	if d.qop != "auth" {
		request = append(request, strings.Repeat("0", 32))
	}
	requestHash := toHex(md5JoinedWithColons(request...))
	return toHex(md5JoinedWithColons(toHex(d.secret), d.nonce, nonceCount, d.cnonce, d.qop, requestHash))
}

func (d *digestParams) verifyResponse(response, method string) bool {
	return subtle.ConstantTimeCompare([]byte(response), []byte(d.computeResponse(method))) == 1
}

func quoteDirectiveValue(s string) string {
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(s) + `"`
}

// maxDirectivesBytes is the maximum size in bytes of a challenge or a response.
const maxDirectivesBytes = 4096

// parseDirectives parses a DIGEST-MD5 message's name=value pairs. It rejects a repeated name.
func parseDirectives(message []byte) (map[string]string, error) {
	const separators = ", \t\r\n"
	directives := map[string]string{}
	text := string(message)
	for text = strings.TrimLeft(text, separators); text != ""; text = strings.TrimLeft(text, separators) {
		name, rest, named := strings.Cut(text, "=")
		name = strings.ToLower(strings.TrimSpace(name))
		_, repeated := directives[name]
		value, rest, complete := cutDirectiveValue(strings.TrimSpace(rest))
		if !named || repeated || !complete || len(message) > maxDirectivesBytes {
			return nil, authErrorf("DIGEST-MD5: the message is malformed")
		}
		directives[name] = value
		text = rest
	}
	return directives, nil
}

func cutDirectiveValue(text string) (value, rest string, complete bool) {
	if !strings.HasPrefix(text, `"`) {
		value, rest, _ = strings.Cut(text, ",")
		return strings.TrimSpace(value), rest, true
	}

	var unquoted []byte
	for i := 1; i < len(text); i++ {
		if text[i] == '"' {
			return string(unquoted), text[i+1:], true
		}
		if text[i] == '\\' && i+1 < len(text) {
			i++
		}
		unquoted = append(unquoted, text[i])
	}
	return "", "", false
}

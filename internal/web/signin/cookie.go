package signin

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	// cookieName is the name of Hadoop's authentication cookie. Its value has the form
	// u=USER&p=PRINCIPAL&t=kerberos&e=MILLISECONDS&s=SIGNATURE.
	cookieName = "hadoop.auth"
	// tokenCookieName names the cookie that holds a delegation token entered in the sign-in form.
	// The token is verified on every request, so canceling it ends the session.
	tokenCookieName = "redoubt.token"
)

func (f *Filter) computeCookieSignature(text string) string {
	mac := hmac.New(sha256.New, f.cfg.Secret)
	mac.Write([]byte(text))
	return base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

// signCookie returns the signed value of a hadoop.auth cookie.
func (f *Filter) signCookie(user, principal string, expires time.Time) string {
	text := fmt.Sprintf("u=%s&p=%s&t=kerberos&e=%d",
		escapeCookieField(user), escapeCookieField(principal), expires.UnixMilli())
	return text + "&s=" + f.computeCookieSignature(text)
}

// escapeCookieField escapes a user name so that it cannot inject a cookie field. Ordinary names are
// unchanged, so Hadoop servers with the same secret accept the cookie.
func escapeCookieField(name string) string {
	return strings.NewReplacer("%40", "@", "%2F", "/", "%24", "$", "+", "%20").Replace(url.QueryEscape(name))
}

// verifyCookie checks a cookie and returns its principal. Errors never contain the cookie's value.
func (f *Filter) verifyCookie(value string, now time.Time) (principal string, err error) {
	signedLen := strings.LastIndex(value, "&s=")
	if signedLen < 0 ||
		!hmac.Equal([]byte(value[signedLen+len("&s="):]), []byte(f.computeCookieSignature(value[:signedLen]))) {
		return "", errors.New("the cookie's signature is invalid: " +
			"it is forged, or a server with a different secret has signed it")
	}

	fields := map[string]string{}
	for item := range strings.SplitSeq(value[:signedLen], "&") {
		name, text, _ := strings.Cut(item, "=")
		fields[name] = text
	}

	principal, nameErr := url.PathUnescape(fields["p"])
	expires, timeErr := strconv.ParseInt(fields["e"], 10, 64)
	switch {
	case nameErr != nil || timeErr != nil || principal == "":
		return "", errors.New("the cookie is malformed")
	case fields["t"] != "kerberos": // a Hadoop server with the same secret may issue non-Kerberos cookies
		return "", fmt.Errorf("the cookie of %s is of the type %q, and not from a Kerberos ticket",
			principal, fields["t"])
	case !now.Before(time.UnixMilli(expires)):
		return "", fmt.Errorf("the cookie of %s expired at %s",
			principal, time.UnixMilli(expires).UTC().Format(time.RFC3339))
	}
	return principal, nil
}

// setCookie sets a cookie, or removes it if value is "". It writes the header directly, because
// http.SetCookie would drop the quotes that Java's client needs.
func (f *Filter) setCookie(w http.ResponseWriter, r *http.Request, name, value string) {
	line := name + "=" + value + "; Path=/"
	if f.cfg.Domain != "" && name == cookieName {
		line += "; Domain=" + f.cfg.Domain
	}
	if value == "" {
		line += "; Expires=Thu, 01 Jan 1970 00:00:00 GMT"
	}
	if r.TLS != nil {
		line += "; Secure"
	}
	w.Header().Add("Set-Cookie", line+"; HttpOnly; SameSite=Lax")
}

package signin

import (
	_ "embed"
	"html/template"
	"net/http"
	"strings"

	"redoubt/internal/plainjson"
	"redoubt/internal/security/token"
	"redoubt/internal/web"
	"redoubt/internal/wire/hdfsrpc"
)

// rejection describes the response to a request that is denied.
type rejection struct {
	cause  string // label for redoubt_http_refused_total; "" if the credentials are valid
	reason error  // cause of the rejection; logged, but not sent to the client

	status    int
	message   string // explanation for a human reader
	exception error  // error sent to a WebHDFS client
}

// InvalidTokenError wraps err in the exception that makes Hadoop's client fetch a new token.
func InvalidTokenError(err error) error {
	_, text := hdfsrpc.ToException(err)
	return hdfsrpc.NewException("java.lang.SecurityException",
		"Failed to obtain user group information: "+
			"org.apache.hadoop.security.token.SecretManager$InvalidToken: "+text)
}

func (f *Filter) reject(w http.ResponseWriter, r *http.Request, rej *rejection) {
	if rej.cause != "" {
		f.cfg.Refusals.Record(rej.cause, rej.reason.Error(),
			"from", r.RemoteAddr, "path", r.URL.Path[:min(len(r.URL.Path), 200)])
	}

	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	if rej.status == http.StatusUnauthorized {
		header.Set("WWW-Authenticate", negotiateScheme)
		f.setCookie(w, r, cookieName, "")
	}

	switch {
	case rej.exception != nil:
		class, text := hdfsrpc.ToException(rej.exception)
		sendJSON(w, rej.status, map[string]any{"RemoteException": map[string]string{
			"exception":     class[strings.LastIndexAny(class, ".$")+1:],
			"javaClassName": class,
			"message":       text,
		}})
	case web.HasPathPrefix(r.URL.Path, consoleAPIPrefix):
		// Use the console's JSON error format.
		sendJSON(w, rej.status, map[string]string{"Error": rej.message})
	case r.URL.Path == "/" || r.URL.Path == signInPath:
		header.Set("Content-Type", "text/html; charset=utf-8")
		header.Set("Content-Security-Policy",
			"default-src 'none'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		w.WriteHeader(rej.status)
		data := map[string]any{"reason": rej.message, "acceptsTokens": f.cfg.Verify != nil}
		_ = signInTemplate.Execute(w, data) // the template fails only if the client has disconnected
	default:
		http.Error(w, rej.message, rej.status)
	}
}

func sendJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = plainjson.NewEncoder(w).Encode(v) // encoding fails only if the client has disconnected
}

// The URL paths and size limit of the sign-in and sign-out forms.
const (
	signInPath   = "/signin"
	signOutPath  = "/signout"
	maxFormBytes = 16 << 10
)

//go:embed signin.html
var signInHTML string

var signInTemplate = template.Must(template.New("signin").Parse(signInHTML))

// handleSignInForm handles the forms for signing in with a delegation token and for signing out. It
// relies on web.OriginCheck to reject cross-site requests.
func (f *Filter) handleSignInForm(w http.ResponseWriter, r *http.Request) {
	encodedToken := ""
	if r.URL.Path == signInPath {
		r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
		caller, rej := f.authenticateDelegationToken(r, strings.TrimSpace(r.PostFormValue("token")))
		if rej != nil {
			rej.message, rej.exception = "The token is not accepted", nil
			if rej.cause == "" {
				rej.message = "This NameNode can't check tokens now"
			}
			f.reject(w, r, rej)
			return
		}
		encodedToken = token.EncodeURLString(caller.Auth.Token)
	}

	f.setCookie(w, r, cookieName, "")
	f.setCookie(w, r, tokenCookieName, encodedToken)
	w.Header().Set("Location", "./") // a relative redirect also works behind a proxy prefix
	w.WriteHeader(http.StatusSeeOther)
}

package protocol

import "redoubt/dfs"

// AuthInfo describes how a caller was authenticated.
type AuthInfo struct {
	Method AuthMethod
	// Principal is the authenticated user's full name, such as "alice@EXAMPLE.COM". For a proxy
	// user, it names the real user, not the impersonated one.
	Principal string
	// Token is the token that the caller presented, if Method is AuthToken.
	Token *dfs.Token
}

// AuthMethod is an authentication method.
type AuthMethod uint8

// Authentication methods.
const (
	AuthKerberos AuthMethod = iota + 1
	AuthToken
)

// MethodName returns the method's name in Hadoop's messages, or "SIMPLE" for a nil AuthInfo.
func (a *AuthInfo) MethodName() string {
	switch {
	case a == nil:
		return "SIMPLE"
	case a.Method == AuthToken:
		return "TOKEN"
	}
	return "KERBEROS"
}

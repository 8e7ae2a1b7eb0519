package client

import (
	"cmp"
	"context"
	"time"

	"redoubt/dfs"
	"redoubt/internal/security/kerberos"
	"redoubt/internal/security/token"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// SecurityConfig configures client authentication. With neither Login nor Token, the client uses
// simple authentication as Config.User.
type SecurityConfig struct {
	// Login holds the client's Kerberos credentials. The client acts as the principal's user, or
	// impersonates Config.User if Config.RealUser is set.
	Login *Login
	// Token is a delegation token. If it is set, the client presents it instead of a Kerberos
	// ticket and acts as the token's owner.
	Token *dfs.Token
	// RPC is the set of accepted hadoop.rpc.protection levels; 0 means authentication only.
	RPC dfs.Protection
	// Data is the set of protection levels accepted for data transfer, as in
	// dfs.data.transfer.protection; 0 means no SASL handshake with DataNodes.
	Data dfs.Protection
	// EncryptData makes the client refuse a cluster that does not set dfs.encrypt.data.transfer.
	// With a cluster that sets it, the client encrypts regardless of this field.
	EncryptData bool
	// NameNodes and DataNodes are the required server principals, such as "nn/_HOST@EXAMPLE.COM".
	// _HOST matches any host and * any text. If empty, the client trusts the principal that the
	// server advertises, as Hadoop's client does by default.
	NameNodes, DataNodes string
	// Fallback allows falling back to simple authentication on an insecure cluster.
	Fallback bool
}

// rpcCredentials returns the credentials for authenticating an RPC connection, or nil if security
// is off. If forDataNode is true, they omit the delegation token.
func (s *SecurityConfig) rpcCredentials(forDataNode bool) *hadooprpc.Credentials {
	if s.Login == nil && s.Token == nil {
		return nil
	}

	creds := &hadooprpc.Credentials{
		Login:    (*kerberos.Login)(s.Login),
		Token:    s.Token,
		Server:   s.NameNodes,
		Levels:   s.RPC,
		Fallback: s.Fallback,
	}
	if forDataNode {
		creds.Token, creds.Server = nil, s.DataNodes
	}
	return creds
}

// shortUserName returns the authenticated user's name without host and realm. The NameNode's
// auth_to_local rules can yield a different name.
func (s *SecurityConfig) shortUserName() string {
	if s.Token != nil {
		// Ignore decoding errors: the NameNode rejects a malformed token.
		identifier, _ := token.ParseDelegationIdentifier(s.Token.Identifier)
		return cmp.Or(hadooprpc.ShortUserName(identifier.Owner), "nobody")
	}
	if s.Login != nil {
		return hadooprpc.ShortUserName(s.Login.Principal())
	}
	return ""
}

// Login is a Kerberos principal with its tickets. Several Clients may share a Login; close it only
// after closing all of them.
type Login opaqueLogin

// opaqueLogin keeps the internal type out of the documentation. It has no exported fields.
type opaqueLogin = kerberos.Login

// LoginFromKeytab logs in with a keytab and obtains new tickets as needed. The argument krb5Conf is
// the path of a krb5.conf; "" means KRB5_CONFIG, or else /etc/krb5.conf.
func LoginFromKeytab(krb5Conf, principal, keytab string) (*Login, error) {
	conf, err := kerberos.ReadConfig(krb5Conf)
	if err != nil {
		return nil, err
	}
	login, err := kerberos.LoginFromKeytab(conf, principal, keytab)
	return (*Login)(login), err
}

// LoginFromCache logs in with a Kerberos credential cache written by kinit. An empty cache path
// means $KRB5CCNAME, or else kinit's default. The login renews the ticket as long as the KDC
// allows, and picks up newer tickets from the file. For krb5Conf, see LoginFromKeytab.
func LoginFromCache(krb5Conf, cache string) (*Login, error) {
	conf, err := kerberos.ReadConfig(krb5Conf)
	if err != nil {
		return nil, err
	}
	login, err := kerberos.LoginFromTicketCache(conf, cache)
	return (*Login)(login), err
}

// Principal returns the full principal name, such as "alice@EXAMPLE.COM".
func (l *Login) Principal() string { return (*kerberos.Login)(l).Principal() }

// Negotiate returns the value of an Authorization header for one HTTP request to a host (SPNEGO).
func (l *Login) Negotiate(host string) (string, error) {
	return (*kerberos.Login)(l).NegotiateAuthHeader(host)
}

// Close stops ticket renewal.
func (l *Login) Close() error {
	(*kerberos.Login)(l).Close()
	return nil
}

// DelegationToken returns a token that lets other processes act as this client's user, or nil if
// the cluster has no security. The renewer, which may be "", is the user allowed to renew it.
//
// The token's Service is empty. Hadoop's clients use a token only if Service is the NameNode's
// "IP:PORT" or "ha-hdfs:NAMESERVICE".
func (c *Client) DelegationToken(ctx context.Context, renewer string) (*dfs.Token, error) {
	req := &hdfspb.PathRequest{Src: &renewer}
	var resp hdfspb.GetDelegationTokenResponse
	if err := c.names.callClientProtocol(ctx, "getDelegationToken", req, &resp); err != nil {
		return nil, err
	}
	return hdfsconv.TokenFromProto(resp.Token), nil
}

// RenewDelegationToken renews a token and returns its new expiry time. The caller must be the
// token's renewer, authenticated with a Login.
func (c *Client) RenewDelegationToken(ctx context.Context, t *dfs.Token) (time.Time, error) {
	req := &hdfspb.DelegationTokenRequest{Token: hdfsconv.TokenToProto(t)}
	var resp hdfspb.Uint64Response
	err := c.names.callClientProtocol(ctx, "renewDelegationToken", req, &resp)
	return time.UnixMilli(int64(resp.GetValue())), err
}

// CancelDelegationToken cancels a token. The caller must be its owner or its renewer.
func (c *Client) CancelDelegationToken(ctx context.Context, t *dfs.Token) error {
	req := &hdfspb.DelegationTokenRequest{Token: hdfsconv.TokenToProto(t)}
	return c.names.callClientProtocol(ctx, "cancelDelegationToken", req, nil)
}

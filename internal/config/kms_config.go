package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"

	"redoubt/client"
	"redoubt/internal/node"
	"redoubt/internal/node/authorize"
	"redoubt/internal/security/kerberos"
	"redoubt/internal/security/kms"
	"redoubt/internal/web/signin"
)

// Names of the settings in kms-site.xml that the key management server (KMS) reads.
const (
	kmsHost      = "hadoop.kms.http.host"
	kmsPort      = "hadoop.kms.http.port"
	kmsSSL       = "hadoop.kms.ssl.enabled"
	kmsType      = "hadoop.kms.authentication.type"
	kmsPrincipal = "hadoop.kms.authentication.kerberos.principal"
	kmsKeytab    = "hadoop.kms.authentication.kerberos.keytab"
	kmsRules     = "hadoop.kms.authentication.kerberos.name.rules"
	kmsStore     = "hadoop.kms.key.provider.uri"
	kmsProxies   = "hadoop.kms.proxyuser."
)

// KMSConfig is the configuration of the KMS (fs kms).
type KMSConfig struct {
	Addr     string
	Web      node.WebConfig
	SignIn   *signin.Options // authentication options; nil without Kerberos
	Groups   authorize.Groups
	Proxies  authorize.ProxyUsers
	Ignored  []string // settings of kms-site.xml that have no effect
	Warnings []string // non-fatal problems in the Kerberos files
}

func (c *Conf) trimmedSettingValue(key string) string {
	return lookUpTrimmedSetting(c.Conf, key)
}

// KMSServerConfig returns the KMS configuration, which includes kms-site.xml. A non-empty addr
// overrides the listen address. forceHTTPS enables HTTPS regardless of the settings.
func (c *Conf) KMSServerConfig(addr string, forceHTTPS bool) (cfg KMSConfig, err error) {
	withKMSSite := *c
	if withKMSSite.Conf, err = c.WithKeysFromExtraFile("kms-site.xml", ""); err != nil {
		return cfg, err
	}
	c = &withKMSSite
	c.realm = sync.OnceValues(c.readKerberosRealm)

	if c.trimmedSettingValue(kmsStore) != "" {
		return cfg, fmt.Errorf("%s is set, but fs kms can't read Hadoop's key stores: remove it from %s. "+
			"docs/guides/encryption.md says how to move keys", kmsStore, c.Origin(kmsStore))
	}

	supported := []string{kmsHost, kmsPort, kmsSSL, kmsType, kmsPrincipal, kmsKeytab, kmsRules}
	cfg.Ignored = slices.DeleteFunc(c.NamesWithPrefix("hadoop.kms."), func(key string) bool {
		return strings.HasPrefix(key, kmsProxies) || slices.Contains(supported, key)
	})
	cfg.Warnings = c.KerberosWarnings()

	host := cmp.Or(c.trimmedSettingValue(kmsHost), "127.0.0.1")
	port := cmp.Or(c.trimmedSettingValue(kmsPort), "9600")
	cfg.Addr = cmp.Or(addr, net.JoinHostPort(host, port))

	ssl := strings.ToLower(c.trimmedSettingValue(kmsSSL))
	switch {
	case ssl != "" && ssl != "true" && ssl != "false":
		err = fmt.Errorf("%s is %q: want true or false", kmsSSL, ssl)
	case forceHTTPS || ssl == "true" || ssl == "" && c.HTTPPolicy() == node.HTTPSOnly:
		cfg.Web = node.WebConfig{Policy: node.HTTPSOnly, HTTPS: cfg.Addr}
		cfg.Web.Certs, err = c.ServerCertConfig()
	case c.needsClientCertificate():
		err = errors.New("dfs.client.https.need-auth or hadoop.ssl.require.client.cert " +
			"requires client certificates: add --https")
	}

	groups, groupsErr := c.CachedGroupMapping()
	proxies, proxiesErr := authorize.ReadProxyUsers(c.Conf, kmsProxies)
	signIn, authErr := c.KMSAuthOptions()
	cfg.Groups = groups
	cfg.Proxies = proxies
	cfg.SignIn = signIn
	return cfg, errors.Join(err, groupsErr, proxiesErr, authErr)
}

// KMSAuthOptions returns how the KMS authenticates users, or nil without Kerberos.
func (c *Conf) KMSAuthOptions() (*signin.Options, error) {
	kind := c.trimmedSettingValue(kmsType)
	want := strings.ToLower(c.String("hadoop.security.authentication"))
	if kind != "" && kind != want {
		return nil, fmt.Errorf("%s is %q, but hadoop.security.authentication is %s: they must agree",
			kmsType, kind, want)
	}
	if !c.KerberosEnabled() {
		return nil, nil
	}

	opts, err := c.HTTPAuthOptions(HTTPAuthKeys{kmsPrincipal, kmsKeytab}, "")
	// Don't reuse HDFS's cookie secret, or HDFS admins could forge KMS login cookies.
	opts.Secret, opts.Domain = nil, ""

	if text := c.trimmedSettingValue(kmsRules); err == nil && text != "" {
		krb5, _ := c.realm() // cannot fail: the Kerberos realm is already loaded
		rules, err := kerberos.ParseRules(text, krb5.Realm())
		if err != nil {
			return nil, fmt.Errorf("%s: %w", kmsRules, err)
		}
		opts.ShortName = rules.ShortName
	}
	return &opts, err
}

// KMSClientOptions returns the options for a KMS client that manages keys as the given user. If
// that user is being impersonated, realUser is the impersonating user; otherwise it is "".
func (c *Conf) KMSClientOptions(user, realUser string) (kms.Options, error) {
	var cfg client.Config
	err := ClientBindings.Fill(c.Conf, &cfg)
	opt := kms.Options{User: user, RealUser: realUser, Timeout: cfg.Keys.Timeout, TLS: c.ClientTLSConfig}
	if c.KerberosEnabled() {
		opt.Authenticate = kms.KerberosAuth(c.spnegoAuthorizationHeader)
	}
	return opt, err
}

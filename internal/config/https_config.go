package config

import (
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"redoubt/internal/node"
	"redoubt/internal/security/certs"
	"redoubt/internal/site"
)

var httpPolicies = map[string]node.Policy{
	"HTTP_ONLY":      node.HTTPOnly,
	"HTTP_AND_HTTPS": node.HTTPAndHTTPS,
	"HTTPS_ONLY":     node.HTTPSOnly,
}

// certReloadSettings holds the value of ssl.server.stores.reload.interval.
type certReloadSettings struct{ interval time.Duration }

// HTTPPolicy returns dfs.http.policy: whether servers serve HTTP, HTTPS or both.
func (c *Conf) HTTPPolicy() node.Policy {
	return httpPolicies[strings.ToUpper(c.String("dfs.http.policy"))]
}

// WebServerConfig returns a web server's HTTP policy, filters and certificates, given its HTTPS
// address.
func (c *Conf) WebServerConfig(httpsAddr string) (cfg node.WebConfig, err error) {
	filterErr := c.applyHTTPFilterSettings(&cfg)
	cfg.Policy = c.HTTPPolicy()
	if cfg.Policy != node.HTTPOnly {
		cfg.HTTPS = httpsAddr
		cfg.Certs, err = c.ServerCertConfig()
	} else if c.needsClientCertificate() {
		err = fmt.Errorf("dfs.client.https.need-auth or hadoop.ssl.require.client.cert "+
			"requires client certificates, but dfs.http.policy is %s: set it to HTTPS_ONLY",
			c.String("dfs.http.policy"))
	}
	return cfg, errors.Join(filterErr, err)
}

func (c *Conf) needsClientCertificate() bool {
	return c.Bool("dfs.client.https.need-auth") || c.Bool("hadoop.ssl.require.client.cert")
}

// ServerCertConfig reads ssl-server.xml, but does not load the certificates that it names.
func (c *Conf) ServerCertConfig() (certs.Config, error) {
	cfg, ssl, err := c.loadCertConfig(serverTLSKeys)
	if err != nil {
		return cfg, err
	}

	cfg.RequireClientCert = c.needsClientCertificate()
	if !cfg.RequireClientCert {
		cfg.Trust.Path = "" // the truststore is needed only to verify client certificates
	}
	err = c.readKeystorePasswords(&cfg, serverTLSKeys, ssl)
	if err != nil {
		return cfg, err
	}

	var reload certReloadSettings
	if err := serverBindings.FillOne(ssl, "ssl.server.stores.reload.interval", &reload); err != nil {
		return cfg, err
	}
	cfg.ReloadInterval = reload.interval

	cfg.Suites, err = filterCipherSuites(ssl.List("ssl.server.exclude.cipher.list"), cfg.MaxVersion)
	return cfg, err
}

// ClientTLSConfig reads ssl-client.xml and loads the certificates for HTTPS clients.
func (c *Conf) ClientTLSConfig() (*tls.Config, error) {
	cfg, ssl, err := c.loadCertConfig(clientTLSKeys)
	if err != nil {
		return nil, err
	}

	if !c.needsClientCertificate() && c.String("redoubt.https.client.certificate") == "" {
		cfg.Identity.Path = "" // skip the unneeded keystore, which clients often cannot read
	}
	err = c.readKeystorePasswords(&cfg, clientTLSKeys, ssl)
	if err != nil {
		return nil, err
	}

	source, err := certs.Open(cfg, nil)
	if err != nil {
		return nil, err
	}
	return source.ClientTLSConfig(), nil
}

// tlsKeys holds the names of a client's or a server's TLS settings.
type tlsKeys struct {
	prefix, resource string
	identity, trust  certFileKeys
	key, keyPassword string
}

var (
	serverTLSKeys = tlsKeys{
		prefix:   "ssl.server.",
		resource: "dfs.https.server.keystore.resource",
		identity: certFileKeys{
			pem:      "redoubt.https.certificate",
			store:    "ssl.server.keystore.location",
			password: "ssl.server.keystore.password",
		},
		trust: certFileKeys{
			pem:      "redoubt.https.authorities",
			store:    "ssl.server.truststore.location",
			password: "ssl.server.truststore.password",
		},
		key:         "redoubt.https.key",
		keyPassword: "ssl.server.keystore.keypassword",
	}
	clientTLSKeys = tlsKeys{
		prefix:   "ssl.client.",
		resource: "dfs.client.https.keystore.resource",
		identity: certFileKeys{
			pem:      "redoubt.https.client.certificate",
			store:    "ssl.client.keystore.location",
			password: "ssl.client.keystore.password",
		},
		trust: certFileKeys{
			pem:      "redoubt.https.authorities",
			store:    "ssl.client.truststore.location",
			password: "ssl.client.truststore.password",
		},
		key:         "redoubt.https.client.key",
		keyPassword: "ssl.client.keystore.keypassword",
	}
)

// certFileKeys holds the names of three TLS settings: a PEM file, a Java keystore to use if no PEM
// file is set, and the keystore's password.
type certFileKeys struct{ pem, store, password string }

// loadCertConfig reads the TLS settings of a client or a server. The result ssl is a copy of c that
// also has the settings from ssl-client.xml or ssl-server.xml.
func (c *Conf) loadCertConfig(keys tlsKeys) (cfg certs.Config, ssl *site.Conf, err error) {
	if ssl, err = c.WithKeysFromExtraFile(c.String(keys.resource), keys.prefix); err != nil {
		return cfg, nil, fmt.Errorf("%s: %w", keys.resource, err)
	}

	locate := func(names certFileKeys) certs.File {
		if path := c.String(names.pem); path != "" {
			return certs.File{Path: path, Setting: names.pem}
		}
		file := certs.File{Path: ssl.String(names.store), Setting: names.store}
		if file.Path == "" {
			file.Setting = names.pem + ", or " + names.store + " in " + c.String(keys.resource)
		}
		return file
	}

	cfg = certs.Config{
		Identity: locate(keys.identity),
		Trust:    locate(keys.trust),
		Key:      certs.File{Path: c.String(keys.key), Setting: keys.key},
		ReadFile: os.ReadFile,
	}
	cfg.MinVersion, cfg.MaxVersion, err = parseTLSVersionRange(c.List("hadoop.ssl.enabled.protocols"))
	return cfg, ssl, err
}

// readKeystorePasswords fills in the passwords of the Java keystore and truststore in cfg. It
// searches the credential providers named in ssl-server.xml or ssl-client.xml and in *-site.xml.
func (c *Conf) readKeystorePasswords(cfg *certs.Config, keys tlsKeys, ssl *site.Conf) error {
	ssl, err := ssl.WithKeysFromExtraFile(c.String(keys.resource), credentialPrefix)
	if err != nil {
		return fmt.Errorf("%s: %w", keys.resource, err)
	}
	passwords := newPasswordSource(ssl, c.Conf)

	stores := []struct {
		file     *certs.File
		location string
		key      string
		password *string
	}{
		{&cfg.Identity, keys.identity.store, keys.identity.password, &cfg.Identity.Password},
		{&cfg.Identity, keys.identity.store, keys.keyPassword, &cfg.Key.Password},
		{&cfg.Trust, keys.trust.store, keys.trust.password, &cfg.Trust.Password},
	}
	for _, store := range stores {
		if store.file.Path == "" || store.file.Setting != store.location {
			continue // no password is needed for an unused keystore or a PEM file
		}
		*store.password, err = passwords.findPassword(store.key)
		if err != nil {
			return err
		}
	}

	// If a password is missing, let the error that names the setting list the skipped providers.
	if cfg.Identity.Setting == keys.identity.store && cfg.Identity.Password == "" {
		cfg.Identity.Setting += passwords.describeSkippedProviders()
	}
	if cfg.Trust.Setting == keys.trust.store && cfg.Trust.Password == "" {
		cfg.Trust.Setting += passwords.describeSkippedProviders()
	}
	return nil
}

func parseTLSVersionRange(names []string) (minVersion, maxVersion uint16, err error) {
	var enabled []uint16
	for name, version := range map[string]uint16{"TLSv1.2": tls.VersionTLS12, "TLSv1.3": tls.VersionTLS13} {
		if slices.Contains(names, name) {
			enabled = append(enabled, version)
		}
	}
	if len(enabled) == 0 {
		return 0, 0, fmt.Errorf("hadoop.ssl.enabled.protocols: %s: want TLSv1.2, TLSv1.3 or both",
			strings.Join(names, ","))
	}
	return slices.Min(enabled), slices.Max(enabled), nil
}

// filterCipherSuites returns the TLS 1.2 cipher suites that match none of the exclusion patterns,
// or nil if there are no patterns.
func filterCipherSuites(patterns []string, maxVersion uint16) (ids []uint16, err error) {
	const key = "ssl.server.exclude.cipher.list"
	if len(patterns) == 0 {
		return nil, nil
	}
	excluded, err := regexp.Compile("^(?:" + strings.Join(patterns, "|") + ")$")
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}

	ids = []uint16{}
	for _, suite := range tls.CipherSuites() {
		switch {
		case !excluded.MatchString(suite.Name):
			ids = append(ids, suite.ID)
		case maxVersion == tls.VersionTLS13 && slices.Contains(suite.SupportedVersions, tls.VersionTLS13):
			return nil, fmt.Errorf("%s: TLS 1.3 requires %s: "+
				"take the suite off the list, or TLSv1.3 out of hadoop.ssl.enabled.protocols", key, suite.Name)
		}
	}
	return ids, nil
}

package minicluster

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"redoubt/internal/node"
	"redoubt/internal/security/certs"
)

// certificateLifetime is the validity period of the cluster's generated certificate.
const certificateLifetime = 365 * 24 * time.Hour

// httpsState holds the HTTPS settings, which dfs.http.policy or Config.Secure enables.
type httpsState struct {
	mu         sync.Mutex
	web        node.WebConfig // web configuration of the most recently started node
	hasOwnCert bool           // whether the cluster has generated a certificate in TLSDir
}

// TLSDir returns the directory of the generated certificate, which exists if HTTPS is enabled and
// no certificate is configured.
func (c *Cluster) TLSDir() string { return filepath.Join(c.cfg.Dir, "tls") }

// Certificate returns the cluster's generated certificate, for use by another server or a client,
// and creates it on the first call. A certificate from an earlier run is reused while it is valid,
// because browsers may already trust it.
func (c *Cluster) Certificate() (certs.Config, error) {
	file := func(name string) certs.File {
		return certs.File{Path: filepath.Join(c.TLSDir(), name), Setting: "the cluster's own " + name}
	}
	cfg := certs.Config{
		Identity: file(certs.CertificateFile),
		Key:      file(certs.KeyFile),
		Trust:    file(certs.AuthorityFile),
		ReadFile: os.ReadFile,
	}

	c.https.mu.Lock()
	defer c.https.mu.Unlock()
	if c.https.hasOwnCert {
		return cfg, nil
	}

	hosts := slices.Compact([]string{"localhost", loopback, c.addrs.advertised, c.addrs.ip})
	if !isCertificateUsable(&cfg, hosts) {
		files, err := certs.GenerateTestFiles(hosts, certificateLifetime)
		if err == nil {
			err = os.RemoveAll(c.TLSDir())
		}
		if err == nil {
			err = replaceFilesInDir(c.TLSDir(), nil)
		}
		for name, content := range files {
			perm := os.FileMode(0o644)
			if name == certs.KeyFile || name == certs.KeyStoreFile {
				perm = 0o600
			}
			if err == nil {
				err = os.WriteFile(file(name).Path, content, perm)
			}
		}
		if err != nil {
			return cfg, fmt.Errorf("minicluster: its certificate: %w", err)
		}
	}

	c.https.hasOwnCert = true
	return cfg, nil
}

// isCertificateUsable reports whether the certificate covers all hosts for at least another month.
func isCertificateUsable(cfg *certs.Config, hosts []string) bool {
	own, err := tls.LoadX509KeyPair(cfg.Identity.Path, cfg.Key.Path)
	if err != nil {
		return false
	}

	isUncovered := func(host string) bool { return own.Leaf.VerifyHostname(host) != nil }
	return time.Until(own.Leaf.NotAfter) > certificateLifetime/12 && !slices.ContainsFunc(hosts, isUncovered)
}

// ClientTLS returns a client configuration that trusts and presents the generated certificate.
func (c *Cluster) ClientTLS() (*tls.Config, error) {
	cfg, err := c.Certificate()
	if err != nil {
		return nil, err
	}
	source, err := certs.Open(cfg, nil)
	if err != nil {
		return nil, err
	}
	return source.ClientTLSConfig(), nil
}

// configureHTTPS sets a node's HTTPS address and, if it has no certificate, the generated one. An
// empty port disables HTTPS.
func (c *Cluster) configureHTTPS(web *node.WebConfig, port string) error {
	if c.cfg.Secure && !c.cfg.conf.IsSet("dfs.http.policy") {
		web.Policy = node.HTTPAndHTTPS
	}
	if web.Policy == node.HTTPOnly {
		return nil
	}

	web.HTTPS = "-"
	if port != "" {
		web.HTTPS = net.JoinHostPort(c.addrs.bind, port)
	}

	if web.Certs.Identity.Path == "" {
		own, err := c.Certificate()
		if err != nil {
			return err
		}
		web.Certs.Identity = own.Identity
		web.Certs.Key = own.Key
		web.Certs.ReadFile = own.ReadFile
		if web.Certs.Trust.Path == "" {
			web.Certs.Trust = own.Trust
		}
	}

	c.https.mu.Lock()
	defer c.https.mu.Unlock()
	c.https.web = *web
	return nil
}

// HTTPSAddr returns the first NameNode's HTTPS host:port, or "-" if it has none.
func (c *Cluster) HTTPSAddr() string { return c.httpsAddr(c.nameNodes[0]) }

// HTTPSAddrs returns the HTTPS addresses of all NameNodes in order, with "-" for none.
func (c *Cluster) HTTPSAddrs() (list []string) {
	for _, m := range c.nameNodes {
		list = append(list, c.httpsAddr(m))
	}
	return list
}

func (c *Cluster) httpsAddr(m *nameNode) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.httpsPort == "" {
		return "-"
	}
	return c.addrs.advertisedAddr(m.httpsPort)
}

// WebURL returns the URL of the first NameNode's web UI, preferring HTTPS, or "" if it has none.
func (c *Cluster) WebURL() string {
	if a := c.HTTPSAddr(); a != "-" {
		return "https://" + a
	}
	if a := c.HTTPAddr(); a != "-" {
		return "http://" + a
	}
	return ""
}

// httpsConf returns the client settings for hdfs-site.xml and ssl-client.xml, or nil without HTTPS.
func (c *Cluster) httpsConf() (hdfs, ssl []property) {
	c.https.mu.Lock()
	web, hasOwnCert := c.https.web, c.https.hasOwnCert
	c.https.mu.Unlock()
	if web.Policy == node.HTTPOnly {
		return nil, nil
	}

	policyNames := map[node.Policy]string{node.HTTPSOnly: "HTTPS_ONLY", node.HTTPAndHTTPS: "HTTP_AND_HTTPS"}
	hdfs = []property{{"dfs.http.policy", policyNames[web.Policy]}}
	for _, m := range c.nameNodes {
		key := "dfs.namenode.https-address"
		if len(c.nameNodes) > 1 {
			key += "." + Nameservice + "." + m.id
		}
		if a := c.httpsAddr(m); a != "-" {
			hdfs = append(hdfs, property{key, a})
		}
	}

	dir, err := filepath.Abs(c.TLSDir())
	if !hasOwnCert || err != nil {
		return hdfs, nil
	}

	store := func(key, file string) []property {
		return []property{
			{key + ".location", filepath.Join(dir, file)},
			{key + ".password", certs.StorePassword},
			{key + ".type", "PKCS12"},
		}
	}
	ssl = store("ssl.client.truststore", certs.TrustStoreFile)
	if web.Certs.RequireClientCert {
		hdfs = append(hdfs, property{"hadoop.ssl.require.client.cert", "true"})
		ssl = append(ssl, store("ssl.client.keystore", certs.KeyStoreFile)...)
	}
	return hdfs, ssl
}

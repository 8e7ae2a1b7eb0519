package config

import (
	"time"

	"redoubt/internal/config/site"
)

// Default HTTPS ports.
const (
	DefaultHTTPSPort = "9871"
	dataHTTPSPort    = "9865"
)

// httpsKeys are the settings for HTTPS addresses and certificates.
var httpsKeys = []site.Key{
	{Name: "dfs.http.policy", Default: "HTTP_ONLY", OneOf: allowedValues(httpPolicies),
		Doc: "whether the web console and WebHDFS use HTTP, HTTPS or both; with HTTPS_ONLY, fsck and -fetchImage also use HTTPS",
		To:  allPrograms},
	{Name: "dfs.namenode.https-address", PerNode: true, Default: loopback + DefaultHTTPSPort, Deprecated: []string{"dfs.https.address"},
		Doc: "NameNode's HTTPS address",
		To:  allPrograms},
	{Name: "dfs.namenode.https-bind-host", PerNode: true,
		Doc: "address that the HTTPS server listens on, if it differs from dfs.namenode.https-address; 0.0.0.0: all",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.datanode.https.address", Default: loopback + dataHTTPSPort,
		Doc: "DataNode's HTTPS address",
		To:  to{site.ReadByName[dnConfig]()}},
	{Name: "dfs.journalnode.https-address", Default: loopback + "8481",
		Doc: "JournalNode's HTTPS address",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.journalnode.https-bind-host",
		Doc: "address that a JournalNode's HTTPS server listens on, if it differs from dfs.journalnode.https-address",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.client.https.need-auth", Kind: site.Bool, Default: "false", Deprecated: []string{"dfs.https.need.client.auth"},
		Doc: "HTTPS ports refuse clients without a certificate from a trusted authority",
		To:  allPrograms},
	{Name: "hadoop.ssl.require.client.cert", Kind: site.Bool, Default: "false",
		Doc: "the same as dfs.client.https.need-auth",
		To:  allPrograms},
	{Name: "hadoop.ssl.enabled.protocols", Kind: site.List, Default: "TLSv1.2,TLSv1.3",
		Doc: "enabled TLS versions; versions before TLSv1.2 are never used",
		To:  allPrograms},
	{Name: "httpfs.ssl.enabled", Kind: site.Bool, Default: "false",
		Doc: "make fs httpfs serve HTTPS, as --https does",
		To:  to{site.ReadByName[cl]()}},
	{Name: "redoubt.https.certificate",
		Doc: "PEM file with a server's certificate and its chain, instead of ssl.server.keystore.location",
		To:  allPrograms},
	{Name: "redoubt.https.key",
		Doc: "PEM file with the key of redoubt.https.certificate; empty: the key is in the certificate's file",
		To:  allPrograms},
	{Name: "redoubt.https.authorities",
		Doc: "PEM file with the trusted CA certificates, instead of the trust stores of ssl-server.xml and ssl-client.xml",
		To:  allPrograms},
	{Name: "redoubt.https.client.certificate",
		Doc: "PEM file with the certificate that a client presents, instead of ssl.client.keystore.location",
		To:  allPrograms},
	{Name: "redoubt.https.client.key",
		Doc: "PEM file with the key of redoubt.https.client.certificate; empty: the key is in the certificate's file",
		To:  allPrograms},
	{Name: "dfs.https.server.keystore.resource", Default: "ssl-server.xml", Deprecated: []string{"hadoop.ssl.server.conf"},
		Doc: "file with the ssl.server settings, in the configuration directory",
		To:  allPrograms},
	{Name: "dfs.client.https.keystore.resource", Default: "ssl-client.xml", Deprecated: []string{"dfs.https.client.keystore.resource", "hadoop.ssl.client.conf"},
		Doc: "file with the ssl.client settings, in the configuration directory",
		To:  allPrograms},
	{Name: "ssl.server.keystore.location", Doc: "JKS or PKCS12 store with a server's key and certificate", To: allPrograms},
	{Name: "ssl.server.keystore.password", Doc: "password of ssl.server.keystore.location", To: allPrograms},
	{Name: "ssl.server.keystore.keypassword", Doc: "password of the key in a server's JKS store; empty: the store's", To: allPrograms},
	{Name: "ssl.server.truststore.location", Doc: "JKS or PKCS12 store with the CAs of client certificates", To: allPrograms},
	{Name: "ssl.server.truststore.password", Doc: "password of ssl.server.truststore.location", To: allPrograms},
	{Name: "ssl.server.exclude.cipher.list", Kind: site.List, Doc: "cipher suites of TLS 1.2 that a server doesn't use: names or regular expressions", To: allPrograms},
	{Name: "ssl.server.stores.reload.interval", Kind: site.Duration, Unit: time.Millisecond, Default: "10000",
		Doc: "interval at which a server checks its key stores and PEM files for changes (ms); 0: read them only at startup",
		To:  append(to{site.BindWithZeroSubstitute(-1, func(c *certReloadSettings) *time.Duration { return &c.interval })}, allPrograms...)},
	{Name: "ssl.client.keystore.location", Doc: "JKS or PKCS12 store with the key and certificate that a client presents with dfs.client.https.need-auth", To: to{site.ReadByName[cl]()}},
	{Name: "ssl.client.keystore.password", Doc: "password of ssl.client.keystore.location", To: to{site.ReadByName[cl]()}},
	{Name: "ssl.client.keystore.keypassword", Doc: "password of the key in a client's JKS store; empty: the store's", To: to{site.ReadByName[cl]()}},
	{Name: "ssl.client.truststore.location", Doc: "JKS or PKCS12 store with the CAs of server certificates; empty: those of the system", To: to{site.ReadByName[cl]()}},
	{Name: "ssl.client.truststore.password", Doc: "password of ssl.client.truststore.location", To: to{site.ReadByName[cl]()}},
}

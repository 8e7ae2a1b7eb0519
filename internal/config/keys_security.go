package config

import (
	"time"

	"redoubt/internal/site"
)

// securityKeys are the settings for Kerberos and delegation tokens.
var securityKeys = []site.Key{
	{Name: "hadoop.security.authentication", ReadBy: allPrograms, Default: "simple",
		OneOf: []string{"simple", "kerberos"},
		Doc: "with simple, servers trust the user name that a client sends; " +
			"with kerberos, clients and servers authenticate each other"},
	{Name: "hadoop.rpc.protection", ReadBy: allPrograms, Kind: site.List, Default: "authentication",
		Doc: "allowed protection of RPCs with Kerberos: " +
			"authentication, integrity (signed), privacy (encrypted), or a list of them"},
	{Name: "redoubt.rpc.protection.strict", ReadBy: servers, Kind: site.Bool, Default: "false",
		Doc: "refuse clients that negotiate integrity or privacy and then send unprotected requests, " +
			"as colinmarc/hdfs does"},
	{Name: "redoubt.kerberos.conf", ReadBy: allPrograms,
		Doc: "Kerberos configuration file; empty: the one in KRB5_CONFIG, or else /etc/krb5.conf"},
	{Name: "hadoop.security.auth_to_local", ReadBy: allPrograms, Default: "DEFAULT",
		Doc: "rules that map principals to users; " +
			"DEFAULT takes the first component of the default realm's principals"},
	{Name: "dfs.namenode.kerberos.principal", ReadBy: allPrograms, PerNode: true,
		Doc: "principal of the NameNodes, such as nn/_HOST@EXAMPLE.COM; " +
			"_HOST is each server's own host name. Its user is the superuser"},
	{Name: "dfs.namenode.kerberos.principal.pattern", ReadBy: clients,
		Doc: "principals that a client accepts as NameNodes, with * for any text; " +
			"empty: dfs.namenode.kerberos.principal, or any if that is empty too"},
	{Name: "dfs.namenode.keytab.file", ReadBy: nameNode, PerNode: true,
		Doc: "keytab of the NameNode's principal"},
	{Name: "dfs.datanode.kerberos.principal", ReadBy: allPrograms,
		Doc: "principal of the DataNodes, such as dn/_HOST@EXAMPLE.COM; " +
			"no other principal may act as a DataNode"},
	{Name: "dfs.datanode.keytab.file", ReadBy: dataNode,
		Doc: "keytab of the DataNode's principal"},
	{Name: "dfs.journalnode.kerberos.principal", ReadBy: nameNode,
		Doc: "principal of the JournalNodes; empty: the NameNode principal"},
	{Name: "dfs.journalnode.keytab.file", ReadBy: nameNode,
		Doc: "keytab of the JournalNode's principal"},
	{Name: "hadoop.security.kerberos.ticket.cache.path", ReadBy: clients,
		Doc: "a client's Kerberos ticket cache; empty: the one in KRB5CCNAME, or else kinit's default"},
	{Name: "hadoop.token.files", ReadBy: clients, Kind: site.List,
		Doc: "files with a client's delegation tokens, in addition to those in HADOOP_TOKEN_FILE_LOCATION"},
	{Name: "hadoop.tokens", ReadBy: clients, Kind: site.List,
		Doc: "a client's delegation tokens as URL strings, in addition to those in HADOOP_TOKEN"},
	{Name: "hadoop.security.credential.provider.path", ReadBy: allPrograms, Kind: site.List,
		Doc: "JCEKS stores that are searched for TLS and LDAP passwords before the configuration: " +
			"jceks://file/PATH or localjceks://file/PATH"},
	{Name: "hadoop.security.credential.clear-text-fallback", ReadBy: allPrograms, Kind: site.Bool,
		Default: "true",
		Doc:     "take a password from the configuration if no credential provider has it"},
	{Name: "hadoop.security.credstore.java-keystore-provider.password-file", ReadBy: allPrograms,
		Doc: "file with the password of the JCEKS stores, in the configuration directory; " +
			"HADOOP_CREDSTORE_PASSWORD overrides it; without either, the password is none"},
	{Name: "ipc.client.fallback-to-simple-auth-allowed", ReadBy: clients, Kind: site.Bool,
		StructDefault: "false",
		Doc:           "allow a client with Kerberos to connect to a cluster without Kerberos"},

	{Name: "dfs.namenode.delegation.token.always-use", ReadBy: nameNode, Kind: site.Bool,
		StructDefault: "false",
		Doc:           "issue delegation tokens without Kerberos too, for tests"},
	{Name: "dfs.namenode.delegation.token.renew-interval", ReadBy: nameNode, Kind: site.Duration,
		Unit: time.Millisecond, Min: 1, StructDefault: "86400000",
		Doc: "how long a delegation token is valid after it was issued or renewed (ms)"},
	{Name: "dfs.namenode.delegation.token.max-lifetime", ReadBy: nameNode, Kind: site.Duration,
		Unit: time.Millisecond, Min: 1, StructDefault: "604800000",
		Doc: "maximum lifetime of a delegation token, including renewals (ms)"},
	{Name: "dfs.namenode.delegation.key.update-interval", ReadBy: nameNode, Kind: site.Duration,
		Unit: time.Millisecond, Min: 1, StructDefault: "86400000",
		Doc: "interval at which the master key for delegation tokens is rolled (ms)"},
}

package config

import (
	"time"

	"redoubt/internal/security/kms"
	"redoubt/internal/site"
)

// encryptionZoneKeys are the settings for encryption zones and the KMS.
var encryptionZoneKeys = []site.Key{
	{Name: kms.PathKey, ReadBy: nameNodeAndClients,
		Deprecated: []string{"dfs.encryption.key.provider.uri"},
		Doc: "KMS for encryption zones, as kms://https@HOST:9600/kms " +
			"or kms://https@HOST1;HOST2:9600/kms; clients use the NameNode's value"},
	{Name: "dfs.client.ignore.namenode.default.kms.uri", ReadBy: clients, Kind: site.Bool,
		StructDefault: "false",
		Doc: "use the KMS in the client's own configuration " +
			"instead of the one that the NameNode advertises"},
	{Name: "hadoop.security.kms.client.timeout", ReadBy: nameNodeAndClients, Kind: site.Duration,
		Unit: time.Second, Min: 1, StructDefault: "60",
		Doc: "timeout for requests to the KMS (s)"},
	{Name: "hadoop.security.key.default.bitlength", ReadBy: clients, Kind: site.Int, Min: 1,
		Max: 1 << 16, Default: "128",
		Doc: "default key length in bits for fs key create"},
	{Name: "hadoop.security.key.default.cipher", ReadBy: clients, Default: kms.AES,
		Doc: "default cipher for fs key create"},
}

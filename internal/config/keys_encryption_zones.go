package config

import (
	"time"

	"redoubt/internal/config/site"
	"redoubt/internal/wire/kms"
)

// encryptionZoneKeys are the settings for encryption zones and the KMS.
var encryptionZoneKeys = []site.Key{
	{Name: kms.PathKey, Deprecated: []string{"dfs.encryption.key.provider.uri"},
		Doc: "KMS for encryption zones, as kms://https@HOST:9600/kms or kms://https@HOST1;HOST2:9600/kms; clients use the NameNode's value",
		To:  to{site.Bind(func(c *nnConfig) *string { return &c.Files.Defaults.KeyProvider }), site.Bind(func(c *cl) *string { return &c.Keys.URI })}},
	{Name: "dfs.client.ignore.namenode.default.kms.uri", Kind: site.Bool,
		Doc: "use the KMS in the client's own configuration instead of the one that the NameNode advertises",
		To:  to{site.Bind(func(c *cl) *bool { return &c.Keys.OverrideServer })}},
	{Name: "hadoop.security.kms.client.timeout", Kind: site.Duration, Unit: time.Second, Min: 1,
		Doc: "timeout for requests to the KMS (s)",
		To:  to{site.Bind(func(c *nnConfig) *time.Duration { return &c.Files.KeyServer.Timeout }), site.Bind(func(c *cl) *time.Duration { return &c.Keys.Timeout })}},
	{Name: "hadoop.security.key.default.bitlength", Kind: site.Int, Min: 1, Max: 1 << 16, Default: "128",
		Doc: "default key length in bits for fs key create",
		To:  to{site.Bind(func(c *kms.NewKey) *int { return &c.Length })}},
	{Name: "hadoop.security.key.default.cipher", Default: kms.AES,
		Doc: "default cipher for fs key create",
		To:  to{site.Bind(func(c *kms.NewKey) *string { return &c.Cipher })}},
}

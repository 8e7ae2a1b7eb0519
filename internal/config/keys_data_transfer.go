package config

import (
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/config/site"
	"redoubt/internal/wire/sasl"
)

// dataTransferKeys are the settings for block access tokens and for SASL on data transfers.
var dataTransferKeys = []site.Key{
	{Name: "dfs.block.access.token.enable", Kind: site.Bool,
		Doc: "DataNodes require a block token from the NameNode for every block access; must be the same on all servers",
		To: to{
			site.Bind(func(c *nnConfig) *bool { return &c.Attrs.BlockTokens.Enable }),
			site.Bind(func(c *dnConfig) *bool { return &c.Data.Tokens })}},
	{Name: "dfs.block.access.token.lifetime", Kind: site.Duration, Unit: time.Minute, Min: 0.05, Max: 525600,
		Doc: "lifetime of a block token (minutes)",
		To:  to{site.Bind(func(c *nnConfig) *time.Duration { return &c.Attrs.BlockTokens.Lifetime })}},
	{Name: "dfs.block.access.key.update.interval", Kind: site.Duration, Unit: time.Minute, Min: 0.05, Max: 525600,
		Doc: "interval at which the key that signs block tokens is rolled (minutes)",
		To:  to{site.Bind(func(c *nnConfig) *time.Duration { return &c.Attrs.BlockTokens.Interval })}},
	{Name: "dfs.block.access.token.protobuf.enable", Kind: site.Bool,
		Doc: "write block tokens as protobuf messages, which Hadoop 2 can't read; both formats are always accepted",
		To: to{
			site.Bind(func(c *nnConfig) *bool { return &c.Attrs.BlockTokens.Protobuf }),
			site.Bind(func(c *dnConfig) *bool { return &c.Data.Protobuf })}},

	{Name: "dfs.data.transfer.protection", Kind: site.List,
		Doc: "allowed protection of data transfer with Kerberos: authentication, integrity (signed), privacy (encrypted), or a list of them",
		To: to{
			site.BindFunc(func(c *dnConfig, v []string) (err error) {
				c.Data.Transfer.Levels, err = dfs.ParseProtection(v)
				return err
			}),
			site.BindFunc(func(c *cl, v []string) (err error) {
				c.Security.Data, err = dfs.ParseProtection(v)
				return err
			})}},
	{Name: "dfs.encrypt.data.transfer", Kind: site.Bool,
		Doc: "encrypt all blocks on the network, regardless of dfs.data.transfer.protection; must be the same on all servers. A client with this setting refuses a cluster without it",
		To: to{
			site.Bind(func(c *nnConfig) *bool { return &c.Files.Defaults.EncryptTransfer }),
			site.Bind(func(c *dnConfig) *bool { return &c.Data.Transfer.Encrypt }),
			site.Bind(func(c *cl) *bool { return &c.Security.EncryptData })}},
	{Name: "dfs.encrypt.data.transfer.algorithm", OneOf: []string{sasl.RC4, sasl.TripleDES},
		Doc: "cipher of dfs.encrypt.data.transfer for the AES key exchange, and for blocks if AES is not used; empty: the client chooses. Must be the same on all servers",
		To: to{
			site.BindFunc(func(c *nnConfig, v string) error {
				c.Attrs.BlockTokens.Cipher = strings.ToLower(v)
				return nil
			}),
			site.BindFunc(func(c *dnConfig, v string) error {
				c.Data.Transfer.Cipher = strings.ToLower(v)
				return nil
			})}},
	{Name: "dfs.encrypt.data.transfer.cipher.suites", OneOf: []string{"AES/CTR/NoPadding"},
		Doc: "encrypt blocks with AES if the client supports it; empty: with RC4 or 3DES, which are weak and slow",
		To: to{site.BindFunc(func(c *dnConfig, v string) error {
			c.Data.Transfer.AES = v != ""
			return nil
		})}},
	{Name: "dfs.encrypt.data.transfer.cipher.key.bitlength", Kind: site.Int, Default: "128", Min: 128, Max: 256,
		Doc: "AES key length in bits: 128, 192 or 256",
		To:  to{site.Bind(func(c *dnConfig) *int { return &c.Data.Transfer.AESBits })}},
	{Name: "ignore.secure.ports.for.testing", Kind: site.Bool,
		Doc: "let a DataNode with Kerberos start although it can't authenticate itself on its data port",
		To:  to{site.Bind(func(c *dnConfig) *bool { return &c.Data.AnyPort })}},
}

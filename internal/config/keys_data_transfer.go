package config

import (
	"time"

	"redoubt/internal/security/sasl"
	"redoubt/internal/site"
)

// dataTransferKeys are the settings for block access tokens and for SASL on data transfers.
var dataTransferKeys = []site.Key{
	{Name: "dfs.block.access.token.enable", ReadBy: servers, Kind: site.Bool,
		StructDefault: "false",
		Doc: "DataNodes require a block token from the NameNode for every block access; " +
			"must be the same on all servers"},
	{Name: "dfs.block.access.token.lifetime", ReadBy: nameNode, Kind: site.Duration,
		Unit: time.Minute, Min: 0.05, Max: 525600, StructDefault: "600",
		Doc: "lifetime of a block token (minutes)"},
	{Name: "dfs.block.access.key.update.interval", ReadBy: nameNode, Kind: site.Duration,
		Unit: time.Minute, Min: 0.05, Max: 525600, StructDefault: "600",
		Doc: "interval at which the key that signs block tokens is rolled (minutes)"},
	{Name: "dfs.block.access.token.protobuf.enable", ReadBy: servers, Kind: site.Bool,
		StructDefault: "false",
		Doc: "write block tokens as protobuf messages, which Hadoop 2 can't read; " +
			"both formats are always accepted"},

	{Name: "dfs.data.transfer.protection", ReadBy: dataNodeAndClients, Kind: site.List,
		Doc: "allowed protection of data transfer with Kerberos: " +
			"authentication, integrity (signed), privacy (encrypted), or a list of them"},
	{
		Name:          "dfs.encrypt.data.transfer",
		ReadBy:        allPrograms,
		Kind:          site.Bool,
		StructDefault: "false",
		Doc: "encrypt all blocks on the network, regardless of dfs.data.transfer.protection; " +
			"must be the same on all servers. A client with this setting refuses a cluster without it",
	},
	{
		Name:   "dfs.encrypt.data.transfer.algorithm",
		ReadBy: servers,
		OneOf:  []string{sasl.RC4, sasl.TripleDES},
		Doc: "cipher of dfs.encrypt.data.transfer for the AES key exchange, " +
			"and for blocks if AES is not used; empty: the client chooses. " +
			"Must be the same on all servers",
	},
	{Name: "dfs.encrypt.data.transfer.cipher.suites", ReadBy: dataNode,
		OneOf: []string{"AES/CTR/NoPadding"},
		Doc: "encrypt blocks with AES if the client supports it; " +
			"empty: with RC4 or 3DES, which are weak and slow"},
	{Name: "dfs.encrypt.data.transfer.cipher.key.bitlength", ReadBy: dataNode, Kind: site.Int,
		Default: "128", Min: 128, Max: 256,
		Doc: "AES key length in bits: 128, 192 or 256"},
	{Name: "ignore.secure.ports.for.testing", ReadBy: dataNode, Kind: site.Bool,
		StructDefault: "false",
		Doc:           "let a DataNode with Kerberos start although it can't authenticate itself on its data port"},
}

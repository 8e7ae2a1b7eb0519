package config

import "redoubt/internal/site"

// unsupportedKeys are settings for security or durability features that Redoubt lacks. Enabling one
// is a fatal error, so that a server never runs without protection that was requested.
var unsupportedKeys = []site.Key{
	{Name: "hadoop.security.auth_to_local.mechanism", ReadBy: servers, OneOf: []string{"hadoop"},
		Unsupported: "a user's name can't contain / or @"},
	{Name: "hadoop.security.saslproperties.resolver.class", ReadBy: servers,
		OneOf:       []string{"org.apache.hadoop.security.SaslPropertiesResolver"},
		Unsupported: "hadoop.rpc.protection applies to all clients"},
	{Name: "hadoop.security.impersonation.provider.class", ReadBy: servers,
		OneOf:       []string{"org.apache.hadoop.security.authorize.DefaultImpersonationProvider"},
		Unsupported: "only the hadoop.proxyuser settings authorize proxy users"},
	{Name: "dfs.trustedchannel.resolver.class", ReadBy: allPrograms,
		OneOf:       []string{"org.apache.hadoop.hdfs.protocol.datatransfer.TrustedChannelResolver"},
		Unsupported: "dfs.data.transfer.protection applies to all peers"},
	{Name: "dfs.data.transfer.saslproperties.resolver.class", ReadBy: allPrograms,
		OneOf:       []string{"org.apache.hadoop.security.SaslPropertiesResolver"},
		Unsupported: "dfs.data.transfer.protection applies to all peers"},
	{Name: "dfs.encrypt.data.overwrite.downstream.derived.qop", ReadBy: servers,
		OneOf:       []string{"false"},
		Unsupported: "dfs.data.transfer.protection applies to all peers"},
	{Name: "dfs.encrypt.data.overwrite.downstream.new.qop", ReadBy: servers,
		Unsupported: "dfs.data.transfer.protection applies to all peers"},
	{Name: "dfs.namenode.send.qop.enabled", ReadBy: servers, OneOf: []string{"false"},
		Unsupported: "dfs.data.transfer.protection applies to all peers"},
	{Name: "dfs.namenode.inode.attributes.provider.class", ReadBy: servers,
		Unsupported: "Redoubt can't load a custom authorization provider"},
	{Name: "dfs.namenode.audit.loggers", ReadBy: servers, OneOf: []string{"default"},
		Unsupported: "Redoubt can't load audit loggers: use --audit-log to choose the file"},
	{Name: "dfs.namenode.edits.dir.required", ReadBy: servers,
		Unsupported: "the NameNode writes the edit log to all of its directories, " +
			"and keeps running while one of them works"},
	{Name: "dfs.namenode.edits.dir.minimum", ReadBy: servers, OneOf: []string{"1"},
		Unsupported: "the NameNode keeps running while one edit log directory works"},
	{Name: "dfs.block.replicator.classname", ReadBy: servers,
		OneOf:       []string{"org.apache.hadoop.hdfs.server.blockmanagement.BlockPlacementPolicyDefault"},
		Unsupported: "Redoubt has only HDFS's default placement policy"},
}

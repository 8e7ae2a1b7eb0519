package config

import (
	"errors"
	"regexp"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/config/site"
	"redoubt/internal/usergroups"
	"redoubt/internal/web"
	"redoubt/internal/web/webhdfs"
	"redoubt/internal/wire/datatransfer"
)

// sharedKeys are the settings that several programs read, such as the cluster's address.
var sharedKeys = []site.Key{
	{Name: "fs.defaultFS", Default: DefaultFS, Deprecated: []string{"fs.default.name"},
		Doc: "file system for paths without a scheme: the NameNode's RPC address, or a nameservice",
		To:  allPrograms},
	{Name: "dfs.nameservices", Kind: site.List, Deprecated: []string{"dfs.federation.nameservices"},
		Doc: "names of the nameservices; dfs.ha.namenodes.NAME lists the NameNodes of the nameservice NAME",
		To:  allPrograms},
	{Name: "dfs.internal.nameservices", Kind: site.List,
		Doc: "nameservice of this cluster, if dfs.nameservices also lists other clusters; a DataNode serves only one",
		To:  allPrograms},
	{Name: "dfs.nameservice.id", Deprecated: []string{"dfs.federation.nameservice.id"},
		Doc: "nameservice of this server, if dfs.nameservices lists several",
		To:  servers},
	{Name: "hadoop.tmp.dir", Default: "/tmp/hadoop-${user.name}",
		Doc: "parent of the default directories",
		To:  servers},
	{Name: "hadoop.security.authorization", Kind: site.Bool, Default: "false",
		Doc: "check the ACLs of hadoop-policy.xml for each new connection",
		To:  servers},
	{Name: "hadoop.user.group.static.mapping.overrides", Default: "dr.who=;",
		Doc: "static groups of users, overriding the system's: user=group1,group2;user2=;...",
		To: to{site.BindFunc(func(s *groupSettings, v string) (err error) {
			s.static, err = usergroups.ParseStaticGroups(v)
			return err
		})}},
	{Name: "redoubt.http.hosts", Kind: site.List,
		Doc: "additional host names that HTTP requests may use for this server; *: any name",
		To:  servers},
	{Name: "dfs.webhdfs.enabled", Kind: site.Bool,
		Doc: "serve files over HTTP, at /webhdfs/v1",
		To: to{
			site.BindNegated(func(c *nnServer) *bool { return &c.WebHDFS.Disabled }),
			site.BindNegated(func(c *dnServer) *bool { return &c.WebHDFS.Disabled })}},
	{Name: "dfs.webhdfs.user.provider.user.pattern", Default: webhdfs.DefaultUserPattern,
		Doc: "regular expression that user names in HTTP requests must match",
		To: to{
			site.BindFunc(func(c *nnServer, v string) (err error) {
				c.WebHDFS.Users, err = regexp.Compile(v)
				return err
			}),
			site.BindFunc(func(c *dnServer, v string) (err error) {
				c.WebHDFS.Users, err = regexp.Compile(v)
				return err
			})}},
	{Name: "dfs.webhdfs.rest-csrf.enabled", Kind: site.Bool,
		Doc: "CSRF protection: browsers must send an extra header with requests that modify data",
		To: to{
			site.Bind(func(c *nnServer) *bool { return &c.WebHDFS.CSRF.Enabled }),
			site.Bind(func(c *dnServer) *bool { return &c.WebHDFS.CSRF.Enabled })}},
	{Name: "dfs.webhdfs.rest-csrf.custom-header", Default: web.CSRFHeader,
		Doc: "name of the header that dfs.webhdfs.rest-csrf.enabled requires",
		To: to{
			site.Bind(func(c *nnServer) *string { return &c.WebHDFS.CSRF.Header }),
			site.Bind(func(c *dnServer) *string { return &c.WebHDFS.CSRF.Header })}},
	{Name: "dfs.webhdfs.rest-csrf.methods-to-ignore", Kind: site.List, Default: "GET,OPTIONS,HEAD,TRACE",
		Doc: "HTTP methods that are exempt from CSRF protection",
		To: to{
			site.BindFunc(func(c *nnServer, v []string) error {
				c.WebHDFS.CSRF.IgnoredMethods = v
				return nil
			}),
			site.BindFunc(func(c *dnServer, v []string) error {
				c.WebHDFS.CSRF.IgnoredMethods = v
				return nil
			})}},
	{Name: "dfs.webhdfs.rest-csrf.browser-useragents-regex", Default: webhdfs.DefaultBrowserPattern,
		Doc: "regular expressions that identify browsers by their User-Agent",
		To: to{
			site.BindFunc(func(c *nnServer, v string) (err error) {
				c.WebHDFS.CSRF.Browsers, err = webhdfs.ParseUserAgentPatterns(v)
				return err
			}),
			site.BindFunc(func(c *dnServer, v string) (err error) {
				c.WebHDFS.CSRF.Browsers, err = webhdfs.ParseUserAgentPatterns(v)
				return err
			})}},
	{Name: "redoubt.ipc.maximum.buffered", Kind: site.Size, Min: 1 << 20,
		Doc: "memory for incoming requests and large packets of all connections together (bytes); when it is exhausted, new requests are refused",
		To: to{
			site.Bind(func(c *nnServer) *int64 { return &c.Buffered }),
			site.Bind(func(c *dnServer) *int64 { return &c.Buffered })}},

	{Name: "dfs.replication", Kind: site.Int, Min: 1, Max: 32767,
		Doc: "default number of replicas of new files",
		To: to{
			site.Bind(func(c *nnConfig) *uint16 { return &c.Files.Defaults.Replication }),
			site.Bind(func(c *FileCreationSettings) *uint16 { return &c.Replication })}},
	{Name: "dfs.blocksize", Kind: site.Size, Min: 1, Deprecated: []string{"dfs.block.size"},
		Doc: "default block size of new files",
		To: to{
			site.Bind(func(c *nnConfig) *int64 { return &c.Files.Defaults.BlockSize }),
			site.Bind(func(c *FileCreationSettings) *int64 { return &c.BlockSize })}},
	{Name: "dfs.bytes-per-checksum", Kind: site.Int, Min: 1, Max: datatransfer.MaxBytesPerChecksum, Deprecated: []string{"io.bytes.per.checksum"},
		Doc: "number of bytes that each checksum covers",
		To: to{
			site.Bind(func(c *nnConfig) *uint32 { return &c.Files.Defaults.BytesPerChecksum }),
			site.Bind(func(c *cl) *uint32 { return &c.Write.BytesPerChecksum })}},
	{Name: "dfs.checksum.type", OneOf: allowedValues(checksumTypes),
		Doc: "type of the checksums of new blocks",
		To: to{
			site.BindChoice(checksumTypes, func(c *nnConfig) *dfs.ChecksumType { return &c.Files.Defaults.ChecksumType }),
			site.BindChoice(checksumTypes, func(c *cl) *dfs.ChecksumType { return &c.Write.Checksum })}},
	{Name: "dfs.client-write-packet-size", Kind: site.Int, Min: -1 << 31, Max: dfs.MaxPacket, Deprecated: []string{"dfs.write.packet.size"},
		Doc: "size of the packets in which clients write; if it is too small, the minimum size is used",
		To: to{
			site.BindFunc(func(c *nnConfig, v int) error {
				c.Files.Defaults.WritePacketSize = uint32(max(v, 1))
				return nil
			}),
			site.BindFunc(func(c *cl, v int) error {
				c.Write.PacketSize = max(v, 1)
				return nil
			}),
			site.BindWithZeroSubstitute(1, func(c *nnConfig) *uint32 { return &c.Files.Defaults.WritePacketSize })}},
	{Name: "fs.trash.interval", Kind: site.Duration, Unit: time.Minute,
		Doc: "how long deleted files stay in the trash (minutes); 0: trash is disabled",
		To: to{
			site.Bind(func(c *nnConfig) *time.Duration { return &c.Files.Trash.Interval }),
			site.BindFunc(func(c *nnConfig, v time.Duration) error {
				if v%time.Minute != 0 {
					return errors.New("want whole minutes: clients support no other values, and below one minute they would delete files immediately")
				}
				c.Files.Defaults.TrashInterval = int64(v / time.Minute)
				return nil
			}),
			site.BindRawText(func(c *DeleteSettings, v string) error { return c.parseTrashMinutes(v) })}},
	{Name: "dfs.user.home.dir.prefix",
		Doc: "parent of the home directories",
		To: to{
			site.Bind(func(c *nnConfig) *string { return &c.Files.Trash.Homes }),
			site.ReadByName[cl]()}},

	{Name: "dfs.heartbeat.interval", Kind: site.Duration, Unit: time.Second, Min: 0.001, Max: 1 << 31,
		Doc: "DataNode heartbeat interval (s); DataNodes use the NameNode's value",
		To: to{
			site.Bind(func(c *nnConfig) *time.Duration { return &c.Blocks.Liveness.Heartbeat }),
			site.Bind(func(c *dnConfig) *time.Duration { return &c.Timeouts.Heartbeat }),
			site.Bind(func(c *BalancerSettings) *time.Duration { return &c.Heartbeat })}},
	{Name: "dfs.blockreport.intervalMsec", Kind: site.Duration, Unit: time.Millisecond, Min: 1,
		Doc: "how often a DataNode sends a full block report (ms)",
		To: to{
			site.Bind(func(c *nnConfig) *time.Duration { return &c.ReportInterval }),
			site.Bind(func(c *dnConfig) *time.Duration { return &c.Timeouts.Report })}},
	{Name: "dfs.client.socket-timeout", Kind: site.Duration, Unit: time.Millisecond, Deprecated: []string{"dfs.socket.timeout"},
		Doc: "timeout for reads from a DataNode (ms); 0: none",
		To: to{
			site.BindWithZeroSubstitute(infiniteTimeout, func(c *cl) *time.Duration { return &c.Read.Timeout }),
			// A DataNode's read timeout is 15 s longer than the client's, so that the node closer
			// to a failure detects it first.
			site.BindFunc(func(c *dnConfig, v time.Duration) error {
				c.Timeouts.Read = infiniteTimeoutIfZero(v) + 15*time.Second
				return nil
			})}},
}

// addressKeys are the settings for the NameNode's advertised and bind addresses.
var addressKeys = []site.Key{
	{Name: "dfs.namenode.rpc-address", PerNode: true,
		Doc: "NameNode's RPC address HOST:PORT; empty: the one in fs.defaultFS",
		To:  allPrograms},
	{Name: "dfs.namenode.rpc-bind-host", PerNode: true,
		Doc: "address that the RPC server listens on, if it differs from dfs.namenode.rpc-address; 0.0.0.0: all",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.namenode.servicerpc-address", PerNode: true,
		Doc: "NameNode's RPC address for DataNodes, if it differs from the one for clients",
		To:  servers},
	{Name: "dfs.namenode.servicerpc-bind-host", PerNode: true,
		Doc: "address that the RPC server for DataNodes listens on, if it differs from dfs.namenode.servicerpc-address; 0.0.0.0: all",
		To:  to{site.ReadByName[nnConfig]()}},
	{Name: "dfs.namenode.http-address", PerNode: true, Default: loopback + DefaultHTTPPort, Deprecated: []string{"dfs.http.address"},
		Doc: "NameNode's HTTP address",
		To:  allPrograms},
	{Name: "dfs.namenode.http-bind-host", PerNode: true,
		Doc: "address that the HTTP server listens on, if it differs from dfs.namenode.http-address; 0.0.0.0: all",
		To:  to{site.ReadByName[nnConfig]()}},
}

// clientKeys are the settings that only the shell and its client read.
var clientKeys = []site.Key{
	{Name: "fs.permissions.umask-mode", Default: "022", Deprecated: []string{"dfs.umaskmode"},
		Doc: "umask for new files, octal or symbolic",
		To:  to{site.Bind(func(c *FileCreationSettings) *string { return &c.Umask })}},
	{Name: "dfs.checksum.combine.mode", Default: "MD5MD5CRC",
		Doc: "how block checksums are combined into a file checksum: MD5MD5CRC or COMPOSITE_CRC",
		To:  to{site.Bind(func(c *FileCreationSettings) *string { return &c.CombineMode })}},
	{Name: "hadoop.shell.safely.delete.limit.num.files", Kind: site.Int, Default: "100",
		Doc: "number of files at which rm -safely asks for confirmation",
		To:  to{site.Bind(func(c *DeleteSettings) *int64 { return &c.Ask })}},
	{Name: "dfs.client.use.datanode.hostname", Kind: site.Bool,
		Doc: "connect to DataNodes by host name instead of IP address",
		To:  to{site.Bind(func(c *cl) *bool { return &c.UseHostNames })}},
	{Name: "dfs.client.hedged.read.threadpool.size", Kind: site.Int, Max: 1<<31 - 1, Default: "0",
		Doc: "any value other than 0 enables hedged reads; their number is not limited",
		To:  to{site.Bind(func(c *hedgedReadSettings) *int { return &c.pool })}},
	{Name: "dfs.client.hedged.read.threshold.millis", Kind: site.Int, Max: 1<<31 - 1, Default: "500",
		Doc: "a hedged read tries a second replica after this time (ms)",
		To:  to{site.Bind(func(c *hedgedReadSettings) *int { return &c.millis })}},
	{Name: "dfs.client.block.write.replace-datanode-on-failure.policy", OneOf: allowedValues(replacePolicies),
		Doc: "when to replace a DataNode that failed during a write",
		To:  to{site.BindChoice(replacePolicies, func(c *cl) *client.ReplacePolicy { return &c.Write.Replace })}},
	// Settings are applied in order. This switch must come after
	// replace-datanode-on-failure.policy, because turning it off overrides the policy.
	{Name: "dfs.client.block.write.replace-datanode-on-failure.enable", Kind: site.Bool, Default: "true",
		Doc: "replace DataNodes that fail during a write",
		To: to{site.BindFunc(func(c *cl, on bool) error {
			if !on {
				c.Write.Replace = client.ReplaceNever
			}
			return nil
		})}},
	{Name: "dfs.client.block.write.replace-datanode-on-failure.best-effort", Kind: site.Bool,
		Doc: "continue a write with fewer DataNodes if no replacement can be found",
		To:  to{site.Bind(func(c *cl) *bool { return &c.Write.BestEffort })}},
	{Name: "dfs.client.failover.proxy.provider", PerNode: true,
		Doc: "how a client finds the active NameNode; append .NAMESERVICE to the key. RequestHedgingProxyProvider tries all NameNodes concurrently, and other classes try one at a time. ObserverReadProxyProvider also sends reads to observers",
		To:  to{site.ReadByName[cl]()}},
	{Name: "dfs.client.failover.observer.auto-msync-period", PerNode: true, Kind: site.Duration, Unit: time.Millisecond, Min: -1, Max: 1 << 31,
		Doc: "maximum staleness of reads from an observer (ms); append .NAMESERVICE to the key; 0: never stale; -1: no limit",
		To: to{site.BindFunc(func(c *cl, v time.Duration) error {
			c.Observers.Sync = v
			switch {
			case v < 0:
				c.Observers.Sync = 0
			case v == 0:
				c.Observers.Sync = -1
			}
			return nil
		})}},
	{Name: "dfs.client.failover.random.order", Kind: site.Bool, Default: "false",
		Doc: "try the NameNodes of a nameservice in random order",
		To:  to{site.ReadByName[cl]()}},
}

var replacePolicies = map[string]client.ReplacePolicy{
	"DEFAULT": client.ReplaceDefault, "ALWAYS": client.ReplaceAlways, "NEVER": client.ReplaceNever,
}

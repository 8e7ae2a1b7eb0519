package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"redoubt/internal/config/site"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/raidgroup"
	"redoubt/internal/namenode/server"
	"redoubt/internal/wire/authorize"
	"redoubt/vfs"
)

// NameNodeServerConfig configures a NameNode and its listeners. The error lists all bad settings.
func (c *Conf) NameNodeServerConfig(log *slog.Logger) (server.Config, error) {
	var cfg server.Config
	var nameNodeErr, groupErr, rpcErr, webErr, securityErr, accessErr, invalid error
	fillErr := c.FillStruct(&cfg)
	cfg.NameNode, nameNodeErr = c.NameNodeConfig(log)
	cfg.NameNode.Group, groupErr = c.HAOptions(log)
	cfg.RPC, rpcErr = c.rpcAddress()
	if a := c.String("dfs.namenode.servicerpc-address"); a != "" {
		cfg.Service = applyBindHost(WithDefaultPort(a, DefaultRPCPort), c.String("dfs.namenode.servicerpc-bind-host"))
	}
	cfg.HTTP = applyBindHost(WithDefaultPort(c.String("dfs.namenode.http-address"), DefaultHTTPPort), c.String("dfs.namenode.http-bind-host"))
	cfg.Web, webErr = c.WebServerConfig(applyBindHost(WithDefaultPort(c.String("dfs.namenode.https-address"), DefaultHTTPSPort), c.String("dfs.namenode.https-bind-host")))
	cfg.Hosts, cfg.WebHDFS.KeyServerTLS = c.AllowedHTTPHosts(), c.ClientTLSConfig
	cfg.Peers = c.listNameNodesFunc()
	cfg.Live, cfg.Inside.Settings = c.NameNodeReconfigurer, c.EffectiveSettings
	cfg.Security, securityErr = c.NameNodeSecurity()
	cfg.Access, accessErr = authorize.New(c.Conf, log)
	if nameNodeErr == nil && groupErr == nil { // validate only if no earlier error has left fields unset
		invalid = cfg.Validate()
	}
	return cfg, joinDistinctErrors(fillErr, nameNodeErr, groupErr, rpcErr, webErr, securityErr, accessErr, invalid)
}

// NameNodeConfig returns the configuration of a NameNode without its listeners.
func (c *Conf) NameNodeConfig(log *slog.Logger) (namenode.Config, error) {
	cfg := namenode.Config{Superuser: c.user, Log: log}
	err := c.fillNameNodeConfig(&cfg)
	return cfg, err
}

// NameNodeConfigWithHA is like NameNodeConfig, but also sets the Raft options in an HA cluster.
func (c *Conf) NameNodeConfigWithHA(log *slog.Logger) (namenode.Config, error) {
	cfg, err := c.NameNodeConfig(log)
	if err == nil {
		cfg.Group, err = c.HAOptions(log)
	}
	return cfg, err
}

func (c *Conf) fillNameNodeConfig(cfg *namenode.Config) error {
	if err := c.FillStruct(cfg); err != nil {
		return err
	}
	var err error
	cfg.Groups, cfg.GroupsTTL, err = readUserGroupMappingConfig(c.Conf)
	if err != nil {
		return err
	}
	cfg.Hosts.ReadFile = os.ReadFile
	cfg.Reread = c.reloadNameNodeSettings
	cfg.Files.KeyServer.TLS = c.ClientTLSConfig
	cfg.Hosts.Resolve = namenode.ResolveDNS
	if d := &cfg.Durable; slices.Equal(slices.Sorted(slices.Values(cfg.NameDirs)), slices.Sorted(slices.Values(d.EditsDirs))) {
		d.EditsDirs = nil // no separate edits directories: use the name directories
	}
	if !c.KerberosEnabled() {
		return nil
	}
	id, err := c.nameNodeKerberosIdentity()
	if err == nil {
		cfg.Superuser = id.user
		cfg.Attrs.Delegation.Kerberos = true
		cfg.Attrs.Delegation.ShortName = id.rules.ShortName
	}
	return err
}

// ApplySettingsToNameNode applies the settings to the configuration of a minicluster's NameNode.
// The directories, and all fields whose keys are unset, stay unchanged.
func (c *Conf) ApplySettingsToNameNode(cfg *namenode.Config) error {
	original := *cfg
	err := c.fillNameNodeConfig(cfg)
	cfg.FS = original.FS
	cfg.NameDirs = original.NameDirs
	cfg.Durable.EditsDirs = original.Durable.EditsDirs
	if err == nil && cfg.Group != nil {
		err = c.applyKerberosToRaftPeers(cfg.Group)
	}
	return err
}

// listNameNodesFunc returns a function that lists this nameservice's NameNodes. It returns nil
// for a standalone NameNode, or if the NameNodes' client addresses are not configured.
func (c *Conf) listNameNodesFunc() func() []server.Peer {
	if c.self.isStandalone() {
		return nil
	}
	service := c.self.service
	rpc, rpcErr := c.NameNodeRPCAddresses(service)
	web, webErr := c.NameNodeHTTPAddresses(service, false)
	secure, secureErr := c.NameNodeHTTPAddresses(service, true)
	if rpcErr != nil || webErr != nil || secureErr != nil {
		return nil
	}
	list := make([]server.Peer, len(rpc))
	for i, id := range c.nameNodeIDs(service) {
		list[i] = server.Peer{Name: id, RPC: rpc[i], HTTP: web[i], HTTPS: secure[i]}
	}
	return func() []server.Peer { return list }
}

// rpcAddress returns the NameNode's RPC listen address: dfs.namenode.rpc-address, or else the
// authority of fs.defaultFS.
func (c *Conf) rpcAddress() (string, error) {
	addr := c.String("dfs.namenode.rpc-address")
	if addr == "" {
		list, err := c.defaultFSNameNodeAddresses("dfs.namenode.rpc-address")
		if err != nil {
			return "", err
		}
		if len(list) != 1 {
			return "", fmt.Errorf("fs.defaultFS: %s has %d NameNodes: set dfs.namenode.rpc-address to this one's", c.DefaultFS(), len(list))
		}
		addr = list[0]
	}
	return applyBindHost(WithDefaultPort(addr, DefaultRPCPort), c.String("dfs.namenode.rpc-bind-host")), nil
}

// applyBindHost returns addr with its host replaced by the bind host, if one is set.
func applyBindHost(addr, host string) string {
	_, port, err := net.SplitHostPort(addr)
	if host == "" || err != nil {
		return addr // a malformed address is reported when the server listens
	}
	return net.JoinHostPort(host, port)
}

func parseLocalDirs(items []string) (dirs []string, err error) {
	for _, item := range items {
		_, dir, err := ParseStorageDir(item)
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, filepath.Clean(dir))
	}
	return dirs, nil
}

// newOSFileSystem returns a local file system that creates directories with the given octal mode.
func newOSFileSystem(mode string) (vfs.FS, error) {
	m, err := strconv.ParseUint(mode, 8, 32)
	if err != nil || m > 0o777 || m&0o700 != 0o700 {
		return nil, errors.New("want an octal mode from 700 to 777 that gives the owner full access")
	}
	return vfs.OSPerm(fs.FileMode(m)), nil
}

// bindParityGroupField makes a setting store its value in a field of raidgroup.Config, which
// configures RAID-5 across DataNodes.
func bindParityGroupField[V site.Value](field func(*raidgroup.Config) *V) site.Field {
	return site.Bind(func(c *nnConfig) *V { return field(&c.Blocks.Parity) })
}

// infiniteTimeout stands for "no timeout". It is small enough that sums of it do not overflow.
const infiniteTimeout = 10 * 365 * 24 * time.Hour

func infiniteTimeoutIfZero(d time.Duration) time.Duration { return cmp.Or(d, infiniteTimeout) }

// CheckFormatAllowed returns an error if the configuration forbids formatting the NameNode. If
// force is set, the configuration must also allow overwriting an existing namespace.
func (c *Conf) CheckFormatAllowed(force bool) error {
	if !c.Bool("dfs.namenode.support.allow.format") {
		return errors.New("dfs.namenode.support.allow.format is false: nothing is formatted")
	}
	if force && c.Bool("dfs.reformat.disabled") {
		return errors.New("dfs.reformat.disabled is true: --force is refused, because it deletes a namespace")
	}
	return nil
}

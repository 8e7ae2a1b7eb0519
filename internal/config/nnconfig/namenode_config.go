// Package nnconfig builds the configuration of a NameNode or JournalNode from Hadoop's settings.
package nnconfig

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"redoubt/internal/config"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/server"
	"redoubt/internal/node/authorize"
	"redoubt/internal/site"
)

// Load reads and validates the configuration of a NameNode or JournalNode.
func Load(from site.Sources) (*config.Conf, error) {
	return config.LoadServer(from, config.NameNode, func(c *config.Conf) error {
		_, err := ServerConfig(c, slog.New(slog.DiscardHandler))
		return err
	})
}

// ServerConfig configures a NameNode and its listeners. The error lists all bad settings.
func ServerConfig(c *config.Conf, log *slog.Logger) (server.Config, error) {
	cfg := server.Config{NameNode: namenode.Config{Superuser: c.User(), Log: log}}
	fillErr, nameNodeErr := fillServerConfig(c, &cfg), fillNameNodeConfig(c, &cfg.NameNode)
	var groupErr, rpcErr, invalid error
	cfg.NameNode.Group, groupErr = HAOptions(c, log)
	cfg.RPC, rpcErr = rpcAddress(c)
	if a := c.String("dfs.namenode.servicerpc-address"); a != "" {
		cfg.Service = applyBindHost(config.WithDefaultPort(a, config.DefaultRPCPort), c.String("dfs.namenode.servicerpc-bind-host"))
	}
	cfg.HTTP = applyBindHost(config.WithDefaultPort(c.String("dfs.namenode.http-address"), config.DefaultHTTPPort), c.String("dfs.namenode.http-bind-host"))
	cfg.Peers = listNameNodesFunc(c)
	if nameNodeErr == nil && groupErr == nil { // validate only if no earlier error has left fields unset
		invalid = cfg.Validate()
	}
	return cfg, config.JoinDistinctErrors(fillErr, nameNodeErr, groupErr, rpcErr, invalid)
}

// fillServerConfig stores the settings in cfg, except the RPC and HTTP addresses and cfg.NameNode.
func fillServerConfig(c *config.Conf, cfg *server.Config) error {
	var webErr, securityErr, accessErr error
	fillErr := c.FillServer(Bindings, cfg)
	cfg.Web, webErr = c.WebServerConfig(
		applyBindHost(config.WithDefaultPort(c.String("dfs.namenode.https-address"), config.DefaultHTTPSPort), c.String("dfs.namenode.https-bind-host")),
	)
	cfg.Hosts, cfg.WebHDFS.KeyServerTLS = append(cfg.Hosts, c.AllowedHTTPHosts()...), c.ClientTLSConfig
	cfg.Live = NewReconfigurer(c)
	cfg.Inside.Settings = c.EffectiveSettings
	cfg.Security, securityErr = c.NameNodeSecurity()
	cfg.Access, accessErr = authorize.New(c.Conf, cfg.NameNode.Log)
	return config.JoinDistinctErrors(fillErr, webErr, securityErr, accessErr)
}

// NameNodeConfig returns the configuration of a NameNode without its listeners.
func NameNodeConfig(c *config.Conf, log *slog.Logger) (namenode.Config, error) {
	cfg := namenode.Config{Superuser: c.User(), Log: log}
	err := fillNameNodeConfig(c, &cfg)
	return cfg, err
}

// NameNodeConfigWithHA is like NameNodeConfig, but also sets the Raft options in an HA cluster.
func NameNodeConfigWithHA(c *config.Conf, log *slog.Logger) (namenode.Config, error) {
	cfg, err := NameNodeConfig(c, log)
	if err == nil {
		cfg.Group, err = HAOptions(c, log)
	}
	return cfg, err
}

func fillNameNodeConfig(c *config.Conf, cfg *namenode.Config) error {
	if err := Bindings.Fill(c.Conf, cfg); err != nil {
		return err
	}
	var err error
	cfg.Groups, cfg.GroupsTTL, err = config.ReadGroupMapping(c.Conf)
	if err != nil {
		return err
	}
	cfg.Hosts.ReadFile = os.ReadFile
	cfg.Reread = func(apply func(*namenode.Config) error, names ...string) error {
		return reloadNameNodeSettings(c, apply, names...)
	}
	cfg.Files.KeyServer.TLS = c.ClientTLSConfig
	cfg.Hosts.Resolve = namenode.ResolveDNS
	if d := &cfg.Durable; slices.Equal(slices.Sorted(slices.Values(cfg.NameDirs)), slices.Sorted(slices.Values(d.EditsDirs))) {
		d.EditsDirs = nil // no separate edits directories: use the name directories
	}
	if !c.KerberosEnabled() {
		return nil
	}
	user, rules, err := c.NameNodeKerberosUser()
	if err == nil {
		cfg.Superuser = user
		cfg.Attrs.Delegation.Kerberos = true
		cfg.Attrs.Delegation.ShortName = rules.ShortName
	}
	return err
}

// ApplySettings is ServerConfig for a minicluster's NameNode. The addresses and directories in cfg
// stay unchanged, as do the fields whose keys are unset.
func ApplySettings(c *config.Conf, cfg *server.Config) error {
	own := *cfg
	err := config.JoinDistinctErrors(fillServerConfig(c, cfg), fillNameNodeConfig(c, &cfg.NameNode))
	cfg.Web.HTTPS = own.Web.HTTPS
	nn := &cfg.NameNode
	nn.FS, nn.NameDirs, nn.Durable.EditsDirs = own.NameNode.FS, own.NameNode.NameDirs, own.NameNode.Durable.EditsDirs
	if err == nil && nn.Group != nil {
		err = applyKerberosToRaftPeers(c, nn.Group)
	}
	return err
}

// listNameNodesFunc returns a function that lists this nameservice's NameNodes. It returns nil
// for a standalone NameNode, or if the NameNodes' client addresses are not configured.
func listNameNodesFunc(c *config.Conf) func() []server.Peer {
	if c.HAIdentity().IsStandalone() {
		return nil
	}
	service := c.HAIdentity().Service
	rpc, rpcErr := c.NameNodeRPCAddresses(service)
	web, webErr := c.NameNodeHTTPAddresses(service, false)
	secure, secureErr := c.NameNodeHTTPAddresses(service, true)
	if rpcErr != nil || webErr != nil || secureErr != nil {
		return nil
	}
	list := make([]server.Peer, len(rpc))
	for i, id := range c.NameNodeIDs(service) {
		public, _ := c.Lookup("redoubt.external.public.address." + service + "." + id)
		list[i] = server.Peer{Name: id, RPC: rpc[i], HTTP: web[i], HTTPS: secure[i], Public: strings.TrimSpace(public)}
	}
	return func() []server.Peer { return list }
}

// rpcAddress returns the NameNode's RPC listen address: dfs.namenode.rpc-address, or else the
// authority of fs.defaultFS.
func rpcAddress(c *config.Conf) (string, error) {
	addr := c.String("dfs.namenode.rpc-address")
	if addr == "" {
		list, err := c.DefaultFSNameNodeAddresses("dfs.namenode.rpc-address")
		if err != nil {
			return "", err
		}
		if len(list) != 1 {
			return "", fmt.Errorf("fs.defaultFS: %s has %d NameNodes: set dfs.namenode.rpc-address to this one's", c.DefaultFS(), len(list))
		}
		addr = list[0]
	}
	return applyBindHost(config.WithDefaultPort(addr, config.DefaultRPCPort), c.String("dfs.namenode.rpc-bind-host")), nil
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
		_, dir, err := config.ParseStorageDir(item)
		if err != nil {
			return nil, err
		}
		dirs = append(dirs, filepath.Clean(dir))
	}
	return dirs, nil
}

// CheckFormatAllowed returns an error if the configuration forbids formatting the NameNode. If
// force is set, the configuration must also allow overwriting an existing namespace.
func CheckFormatAllowed(c *config.Conf, force bool) error {
	if !c.Bool("dfs.namenode.support.allow.format") {
		return errors.New("dfs.namenode.support.allow.format is false: nothing is formatted")
	}
	if force && c.Bool("dfs.reformat.disabled") {
		return errors.New("dfs.reformat.disabled is true: --force is refused, because it deletes a namespace")
	}
	return nil
}

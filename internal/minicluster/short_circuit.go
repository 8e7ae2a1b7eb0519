package minicluster

import (
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"syscall"

	"redoubt/client"
	"redoubt/internal/config"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/datanode"
	"redoubt/internal/wire/shortcircuit"
)

// chooseDomainSocket adapts the short-circuit settings, which may be those of a production cluster,
// to several DataNodes that an ordinary user runs on one machine.
func (c *Cluster) chooseDomainSocket() error {
	if c.cfg.conf == nil {
		return nil
	}

	var dataNodeCfg datanode.Config
	err := dnconfig.Bindings.Fill(c.cfg.conf.Conf, &dataNodeCfg)
	if err != nil || !dataNodeCfg.ShortCircuit.UsesSocket() {
		return err
	}
	if c.cfg.InMemory && dataNodeCfg.ShortCircuit.Read {
		return errors.New("minicluster: short-circuit reads need real files: " +
			"set dfs.client.read.shortcircuit=false, or do not keep the disks in memory")
	}

	path := dataNodeCfg.ShortCircuit.SocketPath
	err = shortcircuit.PrepareDir(path)
	switch {
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS),
		errors.Is(err, errors.ErrUnsupported):
		c.log.Warn("short-circuit reads are disabled: dfs.domain.socket.path is unusable",
			"path", path, "err", err)
		return nil
	case err != nil:
		return fmt.Errorf("minicluster: dfs.domain.socket.path %s: %w", path, err)
	}

	if c.cfg.Datanodes > 1 && !strings.Contains(path, shortcircuit.PortVariable) {
		path += "." + shortcircuit.PortVariable
		c.log.Warn("each DataNode needs its own socket: clients must use another "+
			"dfs.domain.socket.path, as in the cluster's client configuration", "path", path)
	}

	var clientCfg client.Config
	if err := config.ClientBindings.Fill(c.cfg.conf.Conf, &clientCfg); err != nil {
		return fmt.Errorf("minicluster: %w", err)
	}
	c.shortCircuit = clientCfg.ShortCircuit
	c.shortCircuit.SocketPath = path
	return nil
}

// shortCircuitConf returns the client settings for the DataNodes' domain sockets.
func (c *Cluster) shortCircuitConf() []property {
	if c.shortCircuit.SocketPath == "" {
		return nil
	}
	return []property{
		{"dfs.domain.socket.path", c.shortCircuit.SocketPath},
		{"dfs.client.read.shortcircuit", strconv.FormatBool(c.shortCircuit.Read)},
		{"dfs.client.domain.socket.data.traffic", strconv.FormatBool(c.shortCircuit.DataTraffic)},
	}
}

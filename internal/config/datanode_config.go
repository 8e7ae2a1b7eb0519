package config

import (
	"errors"
	"fmt"
	"log/slog"
	"path"
	"regexp"
	"strings"
	"sync"

	"redoubt/blockstore"
	"redoubt/blockstore/array"
	"redoubt/dfs"
	"redoubt/internal/datanode"
	"redoubt/internal/datanode/server"
	"redoubt/internal/node"
	"redoubt/internal/wire/authorize"
)

// DataNodeServerConfig returns the configuration of a DataNode server. If nameNodes is empty, the
// configured NameNodes are used. The error lists every invalid setting.
func (c *Conf) DataNodeServerConfig(log *slog.Logger, nameNodes []string) (server.Config, error) {
	cfg := server.Config{DataNode: datanode.Config{Superuser: c.user, Log: log}, Hosts: c.AllowedHTTPHosts()}
	fillErr := errors.Join(c.FillStruct(&cfg), c.FillStruct(&cfg.DataNode), c.applyReservedSpaceSettings(&cfg.DataNode), c.applyKerberosToDataNode(&cfg))
	if cfg.DataNode.Address.Host == "" {
		// Register with a host name, or the NameNode would list this DataNode by IP address.
		cfg.DataNode.Address.Host = canonicalHostname()
	}
	var groupsErr, accessErr, webErr, nameNodesErr, invalid error
	cfg.Groups, groupsErr = c.CachedGroupMapping()
	cfg.Access, accessErr = authorize.New(c.Conf, log)
	cfg.Web, webErr = c.WebServerConfig(WithDefaultPort(c.String("dfs.datanode.https.address"), dataHTTPSPort))
	configured := len(nameNodes) == 0
	if configured {
		nameNodes, nameNodesErr = c.serviceRPCAddresses()
	}
	cfg.Live = func(s *server.Server) *node.LiveSettings {
		return newReconfigurer(c, s, reconfigurableDataNodeKeys, dropFailedVolumesFromDataDirs)
	}
	cfg.Inside.Settings, cfg.WebHDFS.KeyServerTLS = c.EffectiveSettings, c.ClientTLSConfig
	if configured {
		cfg.NameNodes = c.reloadNameNodeAddrs
	}
	for _, a := range nameNodes {
		cfg.DataNode.NameNodes = append(cfg.DataNode.NameNodes, WithDefaultPort(a, DefaultRPCPort))
	}
	if service := c.localNameservice(); service != "" && configured {
		// Ignore errors, because the NameNodes also report their client RPC addresses themselves.
		clientAddrs, _ := c.NameNodeRPCAddresses(service)
		cfg.NameNodeAliases = append(clientAddrs, service)
	}
	cfg.Consoles = c.nameNodeWebAddresses(cfg.DataNode.NameNodes)
	if fillErr == nil && nameNodesErr == nil { // validate only if no earlier error has left fields unset
		invalid = cfg.Validate()
	}
	return cfg, joinDistinctErrors(fillErr, groupsErr, accessErr, webErr, nameNodesErr, invalid)
}

// ApplySettingsToDataNode copies the explicitly configured settings into cfg, the configuration of
// a minicluster's DataNode. Its directories, addresses and superuser stay unchanged.
func (c *Conf) ApplySettingsToDataNode(cfg *server.Config) error {
	mine := *cfg
	if err := errors.Join(c.FillStruct(cfg), c.FillStruct(&cfg.DataNode), c.applyReservedSpaceSettings(&cfg.DataNode), c.applyKerberosToDataNode(cfg)); err != nil {
		return err
	}
	cfg.Transfer = mine.Transfer
	cfg.RPC = mine.RPC
	cfg.HTTP = mine.HTTP
	own := &mine.DataNode
	cfg.DataNode.FS = own.FS
	cfg.DataNode.Volumes = own.Volumes
	cfg.DataNode.Arrays = own.Arrays
	cfg.DataNode.Address = own.Address
	var err error
	if cfg.Web, err = c.WebServerConfig(mine.Web.HTTPS); err != nil {
		return err
	}
	cfg.Groups, err = c.CachedGroupMapping()
	if err != nil {
		return err
	}
	cfg.Access, err = authorize.New(c.Conf, own.Log)
	cfg.Live = func(s *server.Server) *node.LiveSettings {
		return newReconfigurer(c, s, reconfigurableDataNodeKeys[1:], nil)
	} // a minicluster's data directories cannot be reconfigured
	cfg.Inside.Settings, cfg.WebHDFS.KeyServerTLS = c.EffectiveSettings, c.ClientTLSConfig
	return err
}

// DataNodeDataDirs returns the directories in dfs.datanode.data.dir, skipping invalid items.
func (c *Conf) DataNodeDataDirs() (dirs []string) {
	for _, item := range c.List("dfs.datanode.data.dir") {
		if _, dir, err := ParseStorageDir(item); err == nil {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

var storageTypesByName = map[string]dfs.StorageType{
	"": dfs.StorageDisk, "DISK": dfs.StorageDisk, "SSD": dfs.StorageSSD, "ARCHIVE": dfs.StorageArchive,
	"RAM_DISK": dfs.StorageRAMDisk, "NVDIMM": dfs.StorageNVDIMM,
}

// arrayPrefix matches an entry of dfs.datanode.data.dir that starts a RAID-5 array: an optional
// storage type, then "raid5:".
var arrayPrefix = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^(\[[^\]]*\]\s*)?raid5:`) })

// parseDataDirsAndRAIDArrays parses the items of dfs.datanode.data.dir. An item with "raid5:"
// starts an array, and the following directories are its disks, up to the next item that starts
// with "raid5:" or a storage type such as [DISK].
func parseDataDirsAndRAIDArrays(items []string) (dirs []blockstore.VolumeConfig, arrays []datanode.ArrayConfig, err error) {
	var current *datanode.ArrayConfig // the RAID-5 array that the following directories belong to
	for _, item := range items {
		rest, spare := strings.CutPrefix(strings.TrimSpace(item), "spare=")
		begin := arrayPrefix().FindStringSubmatch(rest)
		if begin != nil {
			rest = begin[1] + rest[len(begin[0]):]
		}
		typeName, dir, err := ParseStorageDir(rest)
		if err != nil {
			return nil, nil, err
		}
		typ, ok := storageTypesByName[strings.ToUpper(typeName)]
		if !ok {
			return nil, nil, fmt.Errorf("%s: unknown storage type %s", item, typeName)
		}
		if begin != nil && !spare {
			arrays = append(arrays, datanode.ArrayConfig{Type: typ})
			current = &arrays[len(arrays)-1]
		} else if typeName != "" {
			current = nil
		}
		switch {
		case current != nil && spare:
			current.Spares = append(current.Spares, array.Member{Dir: path.Clean(dir)})
		case current != nil:
			current.Members = append(current.Members, array.Member{Dir: path.Clean(dir)})
		case spare:
			return nil, nil, fmt.Errorf("%s: a spare must follow the members of its array: raid5:DIR,DIR,DIR,spare=DIR", item)
		default:
			dirs = append(dirs, blockstore.VolumeConfig{Dir: dir, Type: typ})
		}
	}
	return dirs, arrays, nil
}

// FormatDataDirValue joins volumes into one value for dfs.datanode.data.dir. A directory without a
// storage type gets the prefix [DISK], or it would be parsed as a disk of a preceding RAID-5 array.
func FormatDataDirValue(volumes []string) string {
	var out []string
	for _, v := range volumes {
		if !strings.HasPrefix(v, "[") && !strings.HasPrefix(v, "spare=") && !arrayPrefix().MatchString(v) {
			v = "[DISK]" + v
		}
		out = append(out, v)
	}
	return strings.Join(out, ",")
}

package config

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"runtime"
	"slices"
	"strings"

	"redoubt/internal/node"
)

// DefaultRPCPort is the NameNode's RPC port for addresses that have none.
const DefaultRPCPort = "8020"

// DefaultFS is the default of fs.defaultFS. The "fs minicluster" command listens on this address.
const DefaultFS = "hdfs://" + loopback + DefaultRPCPort

// loopback is the host part of every default listen address. Unlike in HDFS, other machines cannot
// reach a server unless its address is configured.
const loopback = "127.0.0.1:"

// DefaultHTTPPort is the NameNode's default HTTP port.
const DefaultHTTPPort = "9870"

// NameNodeRPCAddresses returns the RPC addresses for a URI authority. A HOST[:PORT] yields one
// address. A nameservice yields one per NameNode, in the order of dfs.ha.namenodes.NAME.
func (c *Conf) NameNodeRPCAddresses(authority string) ([]string, error) {
	return c.nameNodeAddressesForAuthority(authority, "dfs.namenode.rpc-address")
}

// NameNodeHTTPAddresses returns the HTTP or HTTPS addresses of the NameNodes for a URI authority. A
// missing or wildcard host is replaced by the NameNode's RPC host.
func (c *Conf) NameNodeHTTPAddresses(authority string, useHTTPS bool) ([]string, error) {
	key, defaultPort := httpAddressKeyAndDefaultPort(useHTTPS)
	rpcAddrs, err := c.NameNodeRPCAddresses(authority)
	if err != nil {
		return nil, err
	}

	addrs := []string{c.String(key)}
	if !c.IsSet(key) {
		addrs[0] = ""
	}
	if c.isNameservice(authority) {
		addrs = nil
		for _, suffix := range c.nameNodeKeySuffixes(authority) {
			value, _ := c.Lookup(key + suffix)
			addrs = append(addrs, strings.TrimSpace(value))
		}
	}

	for i, addr := range addrs {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			host, port = addr, defaultPort
		}
		if host == "" || host == "0.0.0.0" || host == "::" {
			if host, _, err = net.SplitHostPort(rpcAddrs[i]); err != nil {
				return nil, err
			}
		}
		addrs[i] = net.JoinHostPort(host, port)
	}
	return addrs, nil
}

// httpAddressKeyAndDefaultPort returns the setting for a NameNode's HTTP or HTTPS address, and its
// default port.
func httpAddressKeyAndDefaultPort(useHTTPS bool) (key, port string) {
	if useHTTPS {
		return "dfs.namenode.https-address", DefaultHTTPSPort
	}
	return "dfs.namenode.http-address", DefaultHTTPPort
}

// WebHDFSAddresses returns the HTTP or HTTPS addresses for the authority of a WebHDFS URI. A
// HOST[:PORT] yields one address, and a nameservice yields one per NameNode.
func (c *Conf) WebHDFSAddresses(authority string, useHTTPS bool) ([]string, error) {
	if c.isNameservice(authority) {
		return c.NameNodeHTTPAddresses(authority, useHTTPS)
	}
	_, defaultPort := httpAddressKeyAndDefaultPort(useHTTPS)
	return []string{WithDefaultPort(authority, defaultPort)}, nil
}

// NameNodeWebAddresses returns the known HTTP and HTTPS addresses of a DataNode's NameNodes.
func (c *Conf) NameNodeWebAddresses(nameNodes []string) (list []string) {
	authorities := nameNodes
	if service := c.DefaultNameservice(); service != "" {
		authorities = []string{service}
	}

	policy := c.HTTPPolicy()
	for _, authority := range authorities {
		if addrs, err := c.NameNodeHTTPAddresses(authority, false); err == nil && policy != node.HTTPSOnly {
			list = append(list, addrs...)
		}
		if addrs, err := c.NameNodeHTTPAddresses(authority, true); err == nil && policy != node.HTTPOnly {
			list = append(list, addrs...)
		}
	}
	return list
}

// ServiceRPCAddresses returns the NameNode addresses that a DataNode registers with. It includes
// all NameNodes of a nameservice, because a standby needs the block locations too.
func (c *Conf) ServiceRPCAddresses() ([]string, error) {
	keys := []string{"dfs.namenode.servicerpc-address", "dfs.namenode.rpc-address"}
	service := c.DefaultNameservice()
	if c.isNameservice(service) {
		addrs, err := c.nameNodeAddressesForAuthority(service, keys...)
		if err == nil || len(c.NameNodeIDs(service)) > 1 {
			return addrs, err
		}
	}

	for _, key := range keys {
		if addr := c.String(key); addr != "" {
			return []string{addr}, nil
		}
	}

	hasDefault := c.IsSet("fs.defaultFS") && strings.HasPrefix(c.DefaultFS(), "hdfs://")
	if services := c.DataNodeNameservices(); len(services) > 1 && service == "" && !hasDefault {
		return nil, fmt.Errorf("the nameservices %s are configured, but a DataNode serves only one: "+
			"name it in dfs.internal.nameservices", strings.Join(services, ", "))
	}
	return c.DefaultFSNameNodeAddresses(keys...)
}

// DefaultFSNameNodeAddresses returns the addresses of the NameNodes of fs.defaultFS. For each
// NameNode of a nameservice, it tries the given configuration keys in order until one is set.
func (c *Conf) DefaultFSNameNodeAddresses(keys ...string) ([]string, error) {
	u, err := url.Parse(c.DefaultFS())
	if err != nil || u.Scheme != "hdfs" || u.Host == "" {
		return nil, fmt.Errorf("fs.defaultFS: %q is not hdfs://HOST[:PORT]", c.DefaultFS())
	}
	return c.nameNodeAddressesForAuthority(u.Host, keys...)
}

func (c *Conf) nameNodeAddressesForAuthority(authority string, keys ...string) ([]string, error) {
	if !c.isNameservice(authority) {
		return []string{WithDefaultPort(authority, DefaultRPCPort)}, nil
	}

	var addrs []string
	for _, suffix := range c.nameNodeKeySuffixes(authority) {
		addr := ""
		for _, key := range keys {
			if value, _ := c.Lookup(key + suffix); addr == "" {
				addr = strings.TrimSpace(value)
			}
		}
		if addr == "" {
			return nil, fmt.Errorf("%s%s is not set, and %s is a nameservice",
				keys[len(keys)-1], suffix, authority)
		}
		addrs = append(addrs, WithDefaultPort(addr, DefaultRPCPort))
	}
	return addrs, nil
}

// IsNameService reports whether the authority of a URI is a configured nameservice.
func (c *Conf) IsNameService(authority string) bool { return c.isNameservice(authority) }

func (c *Conf) isNameservice(name string) bool {
	return slices.Contains(c.List("dfs.nameservices"), name) || c.IsSet("dfs.ha.namenodes."+name)
}

// NameNodeIDs returns the IDs listed in dfs.ha.namenodes.SERVICE, in the order of
// NameNodeRPCAddresses.
func (c *Conf) NameNodeIDs(nameservice string) (list []string) {
	text, _ := c.Lookup("dfs.ha.namenodes." + nameservice)
	for id := range strings.SplitSeq(text, ",") {
		id = strings.TrimSpace(id)
		if id != "" {
			list = append(list, id)
		}
	}
	return list
}

// nameNodeKeySuffixes returns the suffix of each NameNode's own configuration keys:
// .NAMESERVICE.ID, or .NAMESERVICE without HA.
func (c *Conf) nameNodeKeySuffixes(nameservice string) (list []string) {
	for _, id := range c.NameNodeIDs(nameservice) {
		list = append(list, "."+nameservice+"."+id)
	}
	if list == nil {
		return []string{"." + nameservice}
	}
	return list
}

// WithDefaultPort returns addr with port appended if it has none.
func WithDefaultPort(addr, port string) string {
	if _, _, err := net.SplitHostPort(addr); err == nil {
		return addr
	}
	return net.JoinHostPort(strings.Trim(addr, "[]"), port)
}

// ParseStorageDir parses one item of dfs.namenode.name.dir or dfs.datanode.data.dir: a path or a
// file: URI, optionally preceded by a storage type in brackets ("[SSD]file:///d1").
func ParseStorageDir(item string) (storageType, dir string, err error) {
	dir = strings.TrimSpace(item)
	if strings.HasPrefix(dir, "[") {
		end := strings.IndexByte(dir, ']')
		if end < 0 {
			return "", "", fmt.Errorf("directory %q: no ] after the storage type", item)
		}
		storageType = strings.ToUpper(strings.TrimSpace(dir[1:end]))
		dir = strings.TrimSpace(dir[end+1:])
	}

	if prefix := findDirPrefix(dir); prefix != "" && prefix != "file:" {
		return "", "", fmt.Errorf("directory %q has the unsupported prefix %q: want a path, file:///PATH or, "+
			"for an array in dfs.datanode.data.dir, raid5:DIR,DIR,DIR[,spare=DIR]", item, prefix)
	}
	if strings.HasPrefix(dir, "file:") {
		u, err := url.Parse(dir)
		if err != nil || u.Host != "" && u.Host != "localhost" {
			return "", "", fmt.Errorf("directory %q is not file:///PATH", item)
		}
		if strings.ContainsAny(dir, "#?") {
			return "", "", fmt.Errorf("directory %q: # and ? end the path of a URI: "+
				"write %%23 and %%3F, or give a plain path", item)
		}
		dir = cmp.Or(u.Path, u.Opaque)
	}
	if runtime.GOOS == "windows" {
		dir = normalizeWindowsPath(dir)
	}

	if strings.Contains(dir, "://") {
		return "", "", fmt.Errorf("directory %q is not on this machine: want a path or file:///PATH", item)
	}
	if strings.HasPrefix(dir, "~") { // a shell expands it only at the start of a word
		return "", "", fmt.Errorf("directory %q: ~ is not expanded here: write the full path, or ./%s "+
			"if the name really begins with ~", item, dir)
	}
	if dir == "" {
		return "", "", fmt.Errorf("directory %q is empty", item)
	}
	return storageType, dir, nil
}

// findDirPrefix returns the start of dir if it looks like "raid5:" or "spare=", and otherwise "".
// Taken for a path, a misspelled one would put the data below the working directory. Drive letters
// and the schemes of remote URIs are not prefixes.
func findDirPrefix(dir string) string {
	end := strings.IndexAny(dir, `:=/\`)
	if end < 2 || dir[end] != ':' && dir[end] != '=' || strings.HasPrefix(dir[end:], "://") {
		return ""
	}
	return dir[:end+1]
}

// normalizeWindowsPath converts a path with a drive letter to the slash-separated form that Redoubt
// uses: both C:\data and the URI path /C:/data become C:/data.
func normalizeWindowsPath(dir string) string {
	drive := strings.TrimPrefix(dir, "/")
	if len(drive) < 3 || drive[1] != ':' {
		return dir
	}

	letter := drive[0] | 0x20 // in lower case
	isAbsolute := drive[2] == '/' || drive[2] == '\\'
	if letter < 'a' || letter > 'z' || !isAbsolute {
		return dir
	}
	return strings.ReplaceAll(drive, `\`, "/")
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

// DataNodeNameservices returns the name services that Hadoop's DataNode would register with.
func (c *Conf) DataNodeNameservices() []string {
	if internal := c.List("dfs.internal.nameservices"); len(internal) > 0 {
		return internal
	}
	return c.List("dfs.nameservices")
}

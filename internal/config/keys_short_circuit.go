package config

import (
	"slices"
	"strings"
	"time"

	"redoubt/internal/config/site"
)

const (
	shortCircuitKey  = "dfs.client.read.shortcircuit"
	socketTrafficKey = "dfs.client.domain.socket.data.traffic"
	socketPathKey    = "dfs.domain.socket.path"
)

// shortCircuitKeys are the settings for reads from a DataNode on the client's machine.
var shortCircuitKeys = []site.Key{
	{Name: shortCircuitKey, Kind: site.Bool,
		Doc: "clients on a DataNode's machine read its replica files directly; set it for both, with dfs.domain.socket.path",
		To: to{
			site.Bind(func(c *dnConfig) *bool { return &c.ShortCircuit.Read }),
			site.Bind(func(c *cl) *bool { return &c.ShortCircuit.Read })}},
	{Name: socketPathKey,
		Doc: "the DataNode's Unix domain socket; _PORT stands for its data transfer port",
		To: to{
			site.Bind(func(c *dnConfig) *string { return &c.ShortCircuit.SocketPath }),
			site.Bind(func(c *cl) *string { return &c.ShortCircuit.SocketPath })}},
	{Name: socketTrafficKey, Kind: site.Bool,
		Doc: "local reads that are not short-circuit use the domain socket instead of TCP",
		To: to{
			site.Bind(func(c *dnConfig) *bool { return &c.ShortCircuit.DataTraffic }),
			site.Bind(func(c *cl) *bool { return &c.ShortCircuit.DataTraffic })}},
	{Name: "dfs.datanode.shared.file.descriptor.paths", Kind: site.List,
		Doc: "directories for the memory shared with short-circuit readers, if the system " +
			"lacks memfd_create; the first usable one is chosen",
		To: to{site.Bind(func(c *dnConfig) *[]string { return &c.ShortCircuit.SharedMemoryDirs })}},
	{Name: "dfs.domain.socket.disable.interval.seconds", Kind: site.Duration, Unit: time.Second,
		Doc: "how long a client avoids a domain socket after an error (seconds)",
		To: to{site.BindWithZeroSubstitute(-1,
			func(c *cl) *time.Duration { return &c.ShortCircuit.DisableInterval })}},
	{Name: "dfs.client.read.shortcircuit.streams.cache.size", Kind: site.Int,
		Doc: "number of replicas whose files a client keeps open between short-circuit reads",
		To: to{site.BindWithZeroSubstitute(-1,
			func(c *cl) *int { return &c.ShortCircuit.CacheSize })}},
	{Name: "dfs.client.read.shortcircuit.streams.cache.expiry.ms",
		Kind: site.Duration, Unit: time.Millisecond,
		Doc: "how long a client keeps the files of a replica cached (ms)",
		To: to{site.BindWithZeroSubstitute(time.Nanosecond,
			func(c *cl) *time.Duration { return &c.ShortCircuit.CacheExpiry })}},
}

// unusedShortCircuitKeyWarning returns a warning if key is a domain socket setting that depends on
// another one that is missing, and "" otherwise.
func (c *Conf) unusedShortCircuitKeyWarning(key string) string {
	if !slices.Contains(c.programs, DataNode) && !slices.Contains(c.programs, Shell) {
		return ""
	}
	// Unlike Bool and String, Lookup accepts invalid values, which are reported elsewhere.
	value := func(key string) string {
		text, _ := c.Lookup(key)
		return strings.ToLower(strings.TrimSpace(text))
	}
	switch key {
	case shortCircuitKey, socketTrafficKey:
		if value(key) == "true" && value(socketPathKey) == "" {
			return "has no effect without " + socketPathKey
		}
	case socketPathKey:
		isUsed := value(shortCircuitKey) == "true" || value(socketTrafficKey) == "true"
		if value(key) != "" && !isUsed {
			return "has no effect without " + shortCircuitKey + " or " + socketTrafficKey
		}
	}
	return ""
}

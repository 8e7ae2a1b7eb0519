package config

import (
	"slices"
	"strings"
	"time"

	"redoubt/internal/site"
)

const (
	shortCircuitKey  = "dfs.client.read.shortcircuit"
	socketTrafficKey = "dfs.client.domain.socket.data.traffic"
	socketPathKey    = "dfs.domain.socket.path"
)

// shortCircuitKeys are the settings for reads from a DataNode on the client's machine.
var shortCircuitKeys = []site.Key{
	{Name: shortCircuitKey, ReadBy: dataNodeAndClients, Kind: site.Bool, StructDefault: "false",
		Doc: "clients on a DataNode's machine read its replica files directly; " +
			"set it for both, with dfs.domain.socket.path"},
	{Name: socketPathKey, ReadBy: dataNodeAndClients,
		Doc: "the DataNode's Unix domain socket; _PORT stands for its data transfer port"},
	{Name: socketTrafficKey, ReadBy: dataNodeAndClients, Kind: site.Bool, StructDefault: "false",
		Doc: "local reads that are not short-circuit use the domain socket instead of TCP"},
	{Name: "dfs.datanode.shared.file.descriptor.paths", ReadBy: dataNode, Kind: site.List,
		StructDefault: "/dev/shm,/tmp",
		Doc: "directories for the memory shared with short-circuit readers, if the system " +
			"lacks memfd_create; the first usable one is chosen"},
	{Name: "dfs.domain.socket.disable.interval.seconds", ReadBy: clients, Kind: site.Duration,
		Unit: time.Second, StructDefault: "600",
		Doc: "how long a client avoids a domain socket after an error (seconds)"},
	{Name: "dfs.client.read.shortcircuit.streams.cache.size", ReadBy: clients, Kind: site.Int,
		StructDefault: "256",
		Doc:           "number of replicas whose files a client keeps open between short-circuit reads"},
	{Name: "dfs.client.read.shortcircuit.streams.cache.expiry.ms", ReadBy: clients,
		Kind: site.Duration, Unit: time.Millisecond, StructDefault: "300000",
		Doc: "how long a client keeps the files of a replica cached (ms)"},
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

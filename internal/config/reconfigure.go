package config

import (
	"errors"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/node"
)

// reconfigurableKey is a setting that can be changed on a running server of type S. Its apply
// function receives a config struct C with the new value, or with the default if the setting was
// removed.
type reconfigurableKey[S, C any] struct {
	name  string
	apply func(s S, c *C) error
}

// withNilError wraps a function that has no result in one that always returns a nil error.
func withNilError[S, C any](apply func(S, *C)) func(S, *C) error {
	return func(s S, c *C) error {
		apply(s, c)
		return nil
	}
}

// reconfigurableDataNodeKeys are the DataNode settings that dfsadmin -reconfig can change.
var reconfigurableDataNodeKeys = []reconfigurableKey[*dataserver.Server, dnConfig]{
	{"dfs.datanode.data.dir", func(s *dataserver.Server, c *dnConfig) error {
		if !s.HasSameRAIDArrays(c.Arrays) {
			return errors.New("arrays can't be added or removed while the DataNode runs; dfsadmin -raidReplace replaces their disks")
		}
		return s.DataNode().SetVolumes(c.Volumes)
	}},
	{"dfs.datanode.balance.max.concurrent.moves", withNilError(func(s *dataserver.Server, c *dnConfig) { s.DataNode().SetMaxBalancerMoves(c.Limits.BalanceMoves) })},
	{"dfs.blockreport.intervalMsec", withNilError(func(s *dataserver.Server, c *dnConfig) { s.DataNode().SetReportInterval(c.Timeouts.Report) })},
	{"dfs.blockreport.split.threshold", withNilError(func(s *dataserver.Server, c *dnConfig) { s.DataNode().SetBlockReportPartSize(c.Limits.ReportReplicas) })},
	{"dfs.datanode.max.transfer.threads", withNilError(func(s *dataserver.Server, c *dnConfig) { s.SetMaxStreams(c.Limits.Streams) })},
	{"dfs.datanode.data.transfer.bandwidthPerSec", withNilError(func(s *dataserver.Server, c *dnConfig) { s.DataNode().SetTransferBandwidth(c.Limits.TransferBandwidth) })},
}

// dropFailedVolumesFromDataDirs removes failed volumes from a running DataNode's value of
// dfs.datanode.data.dir, as HDFS does. The next reconfiguration then tries to add them again.
func dropFailedVolumesFromDataDirs(s *dataserver.Server, current map[string]string) {
	broken := s.DataNode().FailedVolumeDirs()
	if len(broken) == 0 {
		return
	}
	left := slices.DeleteFunc(strings.Split(current["dfs.datanode.data.dir"], ","), func(item string) bool {
		_, dir, err := ParseStorageDir(item)
		return err == nil && slices.Contains(broken, path.Clean(dir))
	})
	current["dfs.datanode.data.dir"] = strings.Join(left, ",")
}

// reconfigurableNameNodeKeys are the NameNode settings that dfsadmin -reconfig can change.
var reconfigurableNameNodeKeys = []reconfigurableKey[*namenode.NameNode, nnConfig]{
	{"dfs.block.invalidate.limit", reconfigureBlockManagerFunc(func(c, to *blockmanager.Config) { c.Repair.InvalidateLimit = to.Repair.InvalidateLimit })},
	// DataNodes learn a new heartbeat interval when they next register.
	{"dfs.heartbeat.interval", reconfigureBlockManagerFunc(func(c, to *blockmanager.Config) { c.Liveness.Heartbeat = to.Liveness.Heartbeat })},
	{"dfs.namenode.block-placement.min-blocks-for.write", reconfigureBlockManagerFunc(func(c, to *blockmanager.Config) { c.Place.MinBlocks = to.Place.MinBlocks })},
	{"dfs.namenode.heartbeat.recheck-interval", reconfigureBlockManagerFunc(func(c, to *blockmanager.Config) { c.Liveness.Recheck = to.Liveness.Recheck })},
	{"dfs.namenode.reconstruction.pending.timeout-sec", reconfigureBlockManagerFunc(func(c, to *blockmanager.Config) { c.Repair.PendingTimeout = to.Repair.PendingTimeout })},
	{"dfs.namenode.replication.max-streams", reconfigureBlockManagerFunc(func(c, to *blockmanager.Config) { c.Repair.MaxStreams = to.Repair.MaxStreams })},
	{"dfs.namenode.replication.max-streams-hard-limit", reconfigureBlockManagerFunc(func(c, to *blockmanager.Config) { c.Repair.MaxStreamsHard = to.Repair.MaxStreamsHard })},
	{"dfs.namenode.replication.work.multiplier.per.iteration", reconfigureBlockManagerFunc(func(c, to *blockmanager.Config) { c.Repair.WorkMultiplier = to.Repair.WorkMultiplier })},
	{"fs.protected.directories", withNilError(func(n *namenode.NameNode, c *nnConfig) { n.SetProtectedDirs(c.Files.Guards.Protected) })},
}

// reconfigureBlockManagerFunc returns a function that changes one block manager setting on a
// running NameNode.
func reconfigureBlockManagerFunc(set func(c, to *blockmanager.Config)) func(*namenode.NameNode, *nnConfig) error {
	return func(n *namenode.NameNode, c *nnConfig) error {
		to := c.Blocks.WithDefaults()
		return n.ReconfigureBlockManager(func(c *blockmanager.Config) { set(c, &to) })
	}
}

// NameNodeReconfigurer returns the hook through which dfsadmin -reconfig changes n's settings.
func (c *Conf) NameNodeReconfigurer(n *namenode.NameNode) *node.LiveSettings {
	return newReconfigurer(c, n, reconfigurableNameNodeKeys, nil)
}

// newReconfigurer returns the handler for dfsadmin -reconfig, which rereads the given settings and
// applies them to server s. Values from the command line stay in force. beforeReload, if not nil,
// may adjust the current values before they are compared with the new ones.
func newReconfigurer[S any, C interface{ WithDefaults() C }](c *Conf, s S, keys []reconfigurableKey[S, C], beforeReload func(s S, current map[string]string)) *node.LiveSettings {
	l := &node.LiveSettings{}
	current := map[string]string{}
	for _, k := range keys {
		l.Names = append(l.Names, k.name)
		current[k.name], _ = c.Lookup(k.name)
	}
	var mu sync.Mutex // mu guards the current settings
	l.Reload = func() (changes []node.SettingChange) {
		mu.Lock()
		defer mu.Unlock()
		if beforeReload != nil {
			beforeReload(s, current)
		}
		fresh, err := c.ReloadUnchecked()
		for _, k := range keys {
			// The configuration files could not be read. Errors are reported per setting, so
			// attribute this one to the first setting.
			if err != nil {
				return append(changes, node.SettingChange{Name: k.name, Old: current[k.name], New: current[k.name], Err: err})
			}
			text, _ := fresh.Lookup(k.name)
			if text == current[k.name] {
				continue
			}
			var cfg C
			failed := fresh.FillStructFromOneKey(k.name, &cfg)
			if failed == nil {
				cfg = cfg.WithDefaults()
				failed = k.apply(s, &cfg)
			}
			changes = append(changes, node.SettingChange{Name: k.name, Old: current[k.name], New: text, Err: failed})
			if failed == nil {
				current[k.name] = text
				c.changed.Store(k.name, fresh.DescribeSetting(k.name))
			}
		}
		return changes
	}
	return l
}

// reloadNameNodeSettings rereads the named settings for a dfsadmin refresh command and passes them
// to the callback. Errors in other settings are ignored.
func (c *Conf) reloadNameNodeSettings(apply func(*nnConfig) error, names ...string) error {
	fresh, err := c.ReloadUnchecked()
	if err != nil {
		return err
	}
	cfg := nnConfig{Hosts: namenode.HostsConfig{ReadFile: os.ReadFile, Resolve: namenode.ResolveDNS}}
	for _, name := range names {
		if err := fresh.FillStructFromOneKey(name, &cfg); err != nil {
			return err
		}
	}
	if slices.Contains(names, staticMappingKey) {
		cfg.Groups, _, err = readUserGroupMappingConfig(fresh)
		if err != nil {
			return err
		}
		names = append(names, fresh.NamesWithPrefix(mappingKey)...)
	}
	if err := apply(&cfg); err != nil {
		return err
	}
	for _, name := range names {
		c.changed.Store(name, fresh.DescribeSetting(name))
	}
	return nil
}

// reloadNameNodeAddrs rereads the addresses of the NameNodes that a DataNode should register with.
func (c *Conf) reloadNameNodeAddrs() ([]string, error) {
	fresh, err := c.Reload()
	if err != nil {
		return nil, err
	}
	list, err := (&Conf{Conf: fresh, programs: c.programs, user: c.user}).serviceRPCAddresses()
	for i := range list {
		list[i] = WithDefaultPort(list[i], DefaultRPCPort)
	}
	return list, err
}

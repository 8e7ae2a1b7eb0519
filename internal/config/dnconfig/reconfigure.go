package dnconfig

import (
	"errors"
	"path"
	"slices"
	"strings"

	"redoubt/internal/config"
	"redoubt/internal/datanode"
	"redoubt/internal/datanode/server"
)

// reconfigurableDataNodeKeys are the DataNode settings that dfsadmin -reconfig can change.
var reconfigurableDataNodeKeys = []config.ReconfigurableKey[*server.Server, datanode.Config]{
	{Name: "dfs.datanode.data.dir",
		Apply: func(s *server.Server, c *datanode.Config) error {
			if !s.HasSameRAIDArrays(c.Arrays) {
				return errors.New("arrays can't be added or removed while the DataNode runs; " +
					"dfsadmin -raidReplace replaces their disks")
			}
			return s.DataNode().SetVolumes(c.Volumes)
		}},
	{Name: "dfs.datanode.balance.max.concurrent.moves",
		Apply: config.WithNilError(func(s *server.Server, c *datanode.Config) {
			s.DataNode().SetMaxBalancerMoves(c.Limits.BalanceMoves)
		})},
	{Name: "dfs.blockreport.intervalMsec",
		Apply: config.WithNilError(func(s *server.Server, c *datanode.Config) {
			s.DataNode().SetReportInterval(c.Timeouts.Report)
		})},
	{Name: "dfs.blockreport.split.threshold",
		Apply: config.WithNilError(func(s *server.Server, c *datanode.Config) {
			s.DataNode().SetBlockReportPartSize(c.Limits.ReportReplicas)
		})},
	{Name: "dfs.datanode.max.transfer.threads",
		Apply: config.WithNilError(func(s *server.Server, c *datanode.Config) {
			s.SetMaxStreams(c.Limits.Streams)
		})},
	{Name: "dfs.datanode.data.transfer.bandwidthPerSec",
		Apply: config.WithNilError(func(s *server.Server, c *datanode.Config) {
			s.DataNode().SetTransferBandwidth(c.Limits.TransferBandwidth)
		})},
}

// dropFailedVolumesFromDataDirs removes failed volumes from a running DataNode's value of
// dfs.datanode.data.dir, as HDFS does. The next reconfiguration then tries to add them again.
func dropFailedVolumesFromDataDirs(s *server.Server, current map[string]string) {
	failed := s.DataNode().FailedVolumeDirs()
	if len(failed) == 0 {
		return
	}

	remaining := slices.DeleteFunc(strings.Split(current["dfs.datanode.data.dir"], ","), func(item string) bool {
		_, dir, err := config.ParseStorageDir(item)
		return err == nil && slices.Contains(failed, path.Clean(dir))
	})
	current["dfs.datanode.data.dir"] = strings.Join(remaining, ",")
}

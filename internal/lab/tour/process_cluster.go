package tour

import (
	"path/filepath"
	"strings"

	"redoubt/internal/config/dnconfig"
	"redoubt/internal/lab/process"
)

// numNonArrayNodes is the number of DataNodes without a RAID array: enough for four data blocks,
// their parity block, and one spare node for reconstruction.
const numNonArrayNodes = 6

// cluster is a NameNode and DataNodes that run as separate processes.
type cluster struct {
	*process.Cluster
	dir       string
	nameNode  *process.Server
	arrayNode *process.Server // the DataNode with the RAID-5 volume
}

// newCluster configures the tour's cluster in dir, but starts no server.
func newCluster(dir string) (*cluster, error) {
	servers, err := process.NewCluster(process.ClusterConfig{
		Dir:       dir,
		NameNodes: 1,
		DataNodes: numNonArrayNodes + 1,
		Settings:  process.FastTimingSettings(),
	})
	if err != nil {
		return nil, err
	}
	c := &cluster{
		Cluster:   servers,
		dir:       dir,
		nameNode:  servers.NameNodes[0],
		arrayNode: servers.DataNodes[numNonArrayNodes],
	}

	var disks []string
	for _, name := range []string{"disk1", "disk2", "disk3", "disk4"} {
		disks = append(disks, c.raidArrayDiskDir(name))
	}
	volume := "[SSD]raid5:" + strings.Join(disks, ",") + ",spare=" + c.raidArrayDiskDir("spare")
	c.arrayNode.Settings = append(c.arrayNode.Settings,
		"dfs.datanode.data.dir="+dnconfig.FormatDataDirValue([]string{volume}))
	return c, nil
}

// raidArrayDiskDir returns the directory of the named disk of the RAID-5 volume.
func (c *cluster) raidArrayDiskDir(name string) string { return filepath.Join(c.arrayNode.Dir, name) }

// findDataNode returns the running DataNode with the given data transfer address, or nil.
func (c *cluster) findDataNode(addr string) *process.Server {
	for _, s := range c.DataNodes {
		if s.IsRunning() && s.TransferAddr == addr {
			return s
		}
	}
	return nil
}

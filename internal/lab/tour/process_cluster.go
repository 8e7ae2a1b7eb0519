package tour

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"redoubt/internal/config/dnconfig"
	"redoubt/internal/lab/process"
	"redoubt/internal/node"
)

// server is a NameNode or DataNode that the tour can kill and restart.
type server struct {
	process.Process
	addr []string // addresses that the server printed when it last started
}

func newServer(dir, name string, args []string) *server {
	args = append(args, process.SettingsToFlags(process.FastTimingSettings()...)...)
	log := filepath.Join(dir, name+".log")
	return &server{Process: process.Process{Name: name, Args: args, Log: log}}
}

// start starts the server and waits until it is ready.
func (s *server) start(ctx context.Context) (err error) {
	if err := s.Start(); err != nil {
		return err
	}
	s.addr, err = s.WaitForAddrs(ctx)
	return err
}

// cluster is a NameNode and DataNodes that run as separate processes.
type cluster struct {
	dir       string
	rpc       string
	nameNode  *server
	dataNodes []*server // the last DataNode has the RAID-5 volume
}

// numNonArrayNodes is the number of DataNodes without a RAID array: enough for four data blocks,
// their parity block, and one spare node for reconstruction.
const numNonArrayNodes = 6

// raidArrayDiskDir returns the directory of the named disk in the last DataNode's array.
func (c *cluster) raidArrayDiskDir(name string) string {
	return filepath.Join(c.dir, "datanode"+strconv.Itoa(numNonArrayNodes+1), name)
}

// startCluster starts the NameNode and all DataNodes.
func startCluster(ctx context.Context, dir string) (*cluster, error) {
	rpc, err := node.FreeAddr() // a fixed RPC address survives a NameNode restart
	if err != nil {
		return nil, err
	}
	c := &cluster{dir: dir, rpc: rpc}
	_, port, err := net.SplitHostPort(rpc)
	if err != nil {
		return nil, err
	}
	args := []string{"minicluster", "--datanodes", "0", "--dir", filepath.Join(dir, "namenode"), "--rpc-port", port, "--http-port", "0"}
	c.nameNode = newServer(dir, "namenode", args)
	if err := c.nameNode.start(ctx); err != nil {
		return c, err
	}
	for i := 1; i <= numNonArrayNodes+1; i++ {
		id := "datanode" + strconv.Itoa(i)
		volume := filepath.Join(dir, id, "disk")
		if i == numNonArrayNodes+1 {
			volume = "[SSD]raid5:" + strings.Join(
				[]string{c.raidArrayDiskDir("disk1"), c.raidArrayDiskDir("disk2"), c.raidArrayDiskDir("disk3"), c.raidArrayDiskDir("disk4")},
				",",
			) +
				",spare=" + c.raidArrayDiskDir(
				"spare",
			)
		}
		flags := process.SettingsToFlags(
			"fs.defaultFS=hdfs://"+c.rpc,
			"dfs.datanode.address=127.0.0.1:0",
			"dfs.datanode.ipc.address=127.0.0.1:0",
			"dfs.datanode.http.address=127.0.0.1:0",
			"dfs.datanode.hostname=localhost",
			"dfs.datanode.data.dir="+dnconfig.FormatDataDirValue([]string{volume}),
		)
		args := append([]string{process.ServerCommand}, flags...)
		c.dataNodes = append(c.dataNodes, newServer(dir, id, args))
	}
	errs := make(chan error)
	for _, p := range c.dataNodes {
		go func() { errs <- p.start(ctx) }()
	}
	for range c.dataNodes {
		err = errors.Join(err, <-errs)
	}
	return c, err
}

// stop kills all processes.
func (c *cluster) stop() {
	for _, p := range c.dataNodes {
		p.Kill()
	}
	if c.nameNode != nil {
		c.nameNode.Kill()
	}
}

// httpAddr returns the NameNode's HTTP address.
func (c *cluster) httpAddr() string { return c.nameNode.addr[len(c.nameNode.addr)-1] }

// findDataNode returns the running DataNode with the given data transfer address, or nil.
func (c *cluster) findDataNode(addr string) *server {
	for _, p := range c.dataNodes {
		if p.IsRunning() && len(p.addr) > 0 && p.addr[0] == addr {
			return p
		}
	}
	return nil
}

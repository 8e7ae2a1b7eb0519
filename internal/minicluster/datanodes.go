package minicluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	dataserver "redoubt/internal/datanode/server"
)

// DataNodeCount returns the number of DataNodes, including stopped ones.
func (c *Cluster) DataNodeCount() int { return len(c.listDataNodes()) }

// listDataNodes returns the current DataNodes. The caller must not modify the slice.
func (c *Cluster) listDataNodes() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dataNodes
}

// AddDataNode starts another DataNode with the settings and disks of the others, waits until it is
// ready, and returns its index. If rack is empty, the configuration determines it. Like Node.Start,
// it leaves a node running that cannot become ready. It is safe for concurrent use.
func (c *Cluster) AddDataNode(ctx context.Context, rack string) (int, error) {
	i, err := c.extendDataNodes(ctx, rack)
	if err != nil {
		return 0, err
	}
	return i, c.waitForDataNode(ctx, i)
}

// extendDataNodes launches another DataNode and records it in the cluster's directory.
func (c *Cluster) extendDataNodes(ctx context.Context, rack string) (int, error) {
	c.addMu.Lock()
	defer c.addMu.Unlock()
	if c.isClosed {
		return 0, errors.New("minicluster: the cluster is closed")
	}

	i := c.DataNodeCount()
	extended := c.cfg
	extended.Datanodes, extended.RackNames = i+1, []string{rack}
	if err := extended.Validate(); err != nil {
		return 0, err
	}

	if err := c.launchNextDataNode(ctx, rack); err != nil {
		return 0, err
	}
	return i, c.storeNodes()
}

// launchNextDataNode creates a DataNode and starts it without waiting. A node that fails to start
// does not join the cluster. Calls must not overlap.
func (c *Cluster) launchNextDataNode(ctx context.Context, rack string) error {
	i := c.DataNodeCount()
	n := c.newDataNode(i)
	n.rack = rack
	if rack == "" && i < len(c.cfg.RackNames) {
		n.rack = c.cfg.RackNames[i]
	}
	if err := n.startAsync(ctx); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.dataNodes = append(c.dataNodes, n)
	return nil
}

// refuseNewDataNodes waits for a DataNode that is being launched, and makes later additions fail.
func (c *Cluster) refuseNewDataNodes() {
	c.addMu.Lock()
	defer c.addMu.Unlock()
	c.isClosed = true
}

// listRackNames returns the value of Config.RackNames that describes the current DataNodes.
func (c *Cluster) listRackNames() (names []string) {
	for _, n := range c.listDataNodes() {
		names = append(names, n.rack)
	}
	if !slices.ContainsFunc(names, func(name string) bool { return name != "" }) {
		return nil
	}
	return names
}

// isValidRackName reports whether name may be an element of Config.RackNames.
func isValidRackName(name string) bool { return name == "" || strings.HasPrefix(name, "/") }

// StartOnSamePorts is like Start, but a DataNode keeps its data transfer and RPC ports. It fails if
// another program has taken one of them. A NameNode always keeps its ports.
func (n *Node) StartOnSamePorts(ctx context.Context) error {
	n.keepsPorts.Store(true)
	defer n.keepsPorts.Store(false)
	return n.Start(ctx)
}

// dataNodeAddrs holds the addresses on which a DataNode has listened.
type dataNodeAddrs struct{ transfer, rpc net.Addr }

// startDataServer starts the server of DataNode n, and remembers its ports for StartOnSamePorts.
func (n *Node) startDataServer(ctx context.Context, cfg dataserver.Config) (server, error) {
	if last := n.lastAddrs.Load(); last != nil && n.keepsPorts.Load() {
		cfg.Transfer, cfg.RPC = last.transfer.String(), last.rpc.String()
	}

	s, err := dataserver.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	n.lastAddrs.Store(&dataNodeAddrs{transfer: s.TransferAddr(), rpc: s.RPCAddr()})
	return s, nil
}

// chooseRack returns the rack of n, which is DataNode i, or "" for the default rack.
func (c *Cluster) chooseRack(i int, n *Node) string {
	if n.rack == "" && c.cfg.Racks > 0 {
		return "/rack" + strconv.Itoa(i%c.cfg.Racks+1)
	}
	return n.rack
}

// DescribeDataNode returns the identity and the ports of a registered DataNode as KEY=VALUE words.
func (n *Node) DescribeDataNode() (string, error) {
	s, ok := n.runningServer().(*dataserver.Server)
	if !ok {
		return "", fmt.Errorf("minicluster: %s is not a running DataNode", n.name)
	}

	id := s.DataNode().ID()
	if id.UUID == "" {
		return "", fmt.Errorf("minicluster: %s has not registered with a NameNode yet", n.name)
	}
	return fmt.Sprintf("uuid=%s ip=%s host=%s data=%d rpc=%d http=%d https=%d reachable=%t",
		id.UUID, id.IP, id.Host, id.XferPort, id.IPCPort, id.InfoPort, id.SecurePort, n.isReachable()), nil
}

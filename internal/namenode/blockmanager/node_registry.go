package blockmanager

import (
	"net"
	"net/netip"
	"slices"
	"sort"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/planner"
)

// nodeRegistry indexes the DataNodes and racks, like the maps of HDFS's DatanodeManager.
type nodeRegistry struct {
	nodes map[string]*node // all DataNodes by UUID, including dead ones
	// byAddr indexes nodes by ip:port, which is how HDFS clients name a DataNode. A node that takes
	// over an address replaces the previous one.
	byAddr map[string]*node
	byHost map[netip.Addr][]*node
	byName map[string][]*node // by hostNameKey of the host name
	live   []*node            // live DataNodes, in the order of planner.Cluster.Nodes
	totals nodeTotals
	racks  map[string]*rack // racks that have at least one live DataNode
	// oldestHeartbeat is a lower bound for silentSince of every live node.
	oldestHeartbeat time.Time
	// expected is the number of nodes once all that were live before the start have registered.
	expected int
}

// hostNameKey returns the first label of a host name, in lower case.
func hostNameKey(host string) string {
	label, _, _ := strings.Cut(host, ".")
	return strings.ToLower(label)
}

func (r *nodeRegistry) addToAddrIndexes(n *node) {
	r.byAddr[n.addressKey()] = n
	r.byHost[n.addr] = append(r.byHost[n.addr], n)
	if name := hostNameKey(n.ID.Host); n.ID.Host != n.ID.IP {
		r.byName[name] = append(r.byName[name], n)
	}
}

func (r *nodeRegistry) removeFromAddrIndexes(n *node) {
	delete(r.byAddr, n.addressKey())
	removeFromIndex(r.byHost, n.addr, n)
	removeFromIndex(r.byName, hostNameKey(n.ID.Host), n)
}

func removeFromIndex[K comparable](index map[K][]*node, key K, n *node) {
	index[key] = slices.DeleteFunc(index[key], func(other *node) bool { return other == n })
	if len(index[key]) == 0 {
		delete(index, key)
	}
}

// lookupNode returns the DataNode with id's UUID or, failing that, its address, or nil.
func (r *nodeRegistry) lookupNode(id dfs.DataNodeID) *node {
	if n := r.nodes[id.UUID]; n != nil {
		return n
	}
	return r.byAddr[dataNodeAddressKey(id)]
}

// liveNodeByName returns the live node that matches a host, ip, host:port or ip:port, or nil.
func (r *nodeRegistry) liveNodeByName(name string) *node {
	host, _, err := net.SplitHostPort(name)
	if err != nil {
		host = name
	}

	addr, _ := netip.ParseAddr(host)
	for _, n := range slices.Concat(r.byHost[addr], r.byName[hostNameKey(host)]) {
		if n.Alive && n.ID.MatchesHostName(name) {
			return n
		}
	}
	return nil
}

// lookupStorage returns the storage with the given node and storage UUIDs, or nil. An empty storage
// UUID selects the node's first storage.
func (r *nodeRegistry) lookupStorage(node, uuid string) *storage {
	n := r.nodes[node]
	if n == nil {
		return nil
	}
	if s := n.storageByUUID(uuid); s != nil || uuid != "" || len(n.storages) == 0 {
		return s
	}
	return n.storages[0]
}

// liveNode returns the live DataNode with the given UUID. An unknown or dead node yields
// dfs.UnregisteredDataNode: it must register and send a full block report first.
func (r *nodeRegistry) liveNode(uuid string) (*node, error) {
	n := r.nodes[uuid]
	if n == nil || !n.Alive {
		return nil, dfs.Errorf(dfs.UnregisteredDataNode, "DataNode %s is not registered", uuid)
	}
	return n, nil
}

func (r *nodeRegistry) storageForBlockReport(uuid, volume string) (*storage, error) {
	n, err := r.liveNode(uuid)
	if err != nil {
		return nil, err
	}

	s := n.storageByUUID(volume)
	if s == nil {
		return nil, dfs.Errorf(dfs.UnregisteredDataNode, "DataNode %s has no volume %s", uuid, volume)
	}
	return s, nil
}

// haveAllNodesSentBlockReports reports whether every live DataNode has sent all its full block
// reports. Until then a missing replica may just be unreported, so no replica is deleted or moved
// because of it.
func (r *nodeRegistry) haveAllNodesSentBlockReports() bool { return r.totals.reporting == 0 }

// nodesOfReportType returns the DataNodes of the given report type, sorted by address.
func (r *nodeRegistry) nodesOfReportType(typ dfs.DataNodeReportType) []*node {
	var list []*node
	for _, n := range r.nodes {
		isSelected := true
		switch typ {
		case dfs.ReportLive:
			isSelected = n.Alive
		case dfs.ReportDead:
			isSelected = !n.Alive
		case dfs.ReportDecommissioning:
			isSelected = n.Admin == dfs.AdminDecommissioning
		case dfs.ReportEnteringMaintenance:
			isSelected = n.Admin == dfs.AdminEnteringMaintenance
		case dfs.ReportInMaintenance:
			isSelected = n.Admin == dfs.AdminInMaintenance
		}
		if isSelected {
			list = append(list, n)
		}
	}

	sort.Slice(list, func(i, j int) bool {
		a, b := list[i], list[j]
		if c := a.addr.Compare(b.addr); c != 0 {
			return c < 0
		}
		return a.ID.XferPort < b.ID.XferPort
	})
	return list
}

// nodeOf returns the DataNode record that embeds p, or nil if it was replaced.
func (r *nodeRegistry) nodeOf(p *planner.Node) *node {
	if n := r.nodes[p.ID.UUID]; n != nil && &n.Node == p {
		return n
	}
	return nil
}

// storageOf returns the storage that embeds v, or nil if it has been removed.
func (r *nodeRegistry) storageOf(v *planner.Volume) *storage {
	if n := r.nodeOf(v.Node); n != nil {
		if s := n.storageByUUID(v.Report.UUID); s != nil && &s.Volume == v {
			return s
		}
	}
	return nil
}

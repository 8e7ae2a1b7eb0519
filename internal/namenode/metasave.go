package namenode

import (
	"redoubt/dfs"
	"redoubt/internal/namenode/blockmanager"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/protocol"
)

// MetaSaveReport holds the data of HDFS's metaSave: the block manager's pending work and the
// DataNodes. Formatting is left to the caller.
type MetaSaveReport struct {
	Counts  namespace.Counts
	Blocks  blockmanager.Stats
	Missing []MissingBlock // missing blocks, up to the requested limit
	Nodes   []*dfs.DataNodeInfo
	Live    int
	Dead    int
}

// MetaSaveReport returns the metaSave data, listing at most the given number of missing blocks. It
// requires superuser privilege.
func (n *NameNode) MetaSaveReport(c *protocol.Caller, maxMissingBlocks int) (*MetaSaveReport, error) {
	r, err := n.beginSuperuserRequest(c, "metaSave")
	if err != nil {
		return nil, err
	}
	defer n.endRequest(r)

	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	report := &MetaSaveReport{
		Counts: n.ns.Counts(),
		Blocks: n.blocks.Stats(r.now),
		Nodes:  n.blocks.Nodes(dfs.ReportAll),
		Live:   len(n.blocks.Nodes(dfs.ReportLive)),
		Dead:   len(n.blocks.Nodes(dfs.ReportDead)),
	}
	report.Missing = n.health.missingBlocksLocked(maxMissingBlocks)

	r.addAuditEntry(nil, "metaSave", "", "", nil)
	return report, nil
}

package external

import (
	"context"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/clientrpc"
)

// WrapNameNode returns nn as external clients see it: all block locations are at the public address.
// Requests may name DataNodes by that address, because the NameNode identifies them by UUID.
func (l *Listener) WrapNameNode(nn clientrpc.NameNode) clientrpc.NameNode {
	return &publicNameNode{nn, l}
}

// publicNameNode overrides the methods whose requests or responses contain block locations.
type publicNameNode struct {
	clientrpc.NameNode
	l *Listener
}

// readLocations converts the block locations of one response for a reader.
type readLocations struct {
	public Address
	nodes  map[*dfs.DataNodeInfo]*dfs.DataNodeInfo // the DataNodes converted so far
}

func (l *Listener) newReadLocations() readLocations {
	return readLocations{l.PublicAddress(), map[*dfs.DataNodeInfo]*dfs.DataNodeInfo{}}
}

func (r readLocations) convertBlock(b dfs.LocatedBlock) dfs.LocatedBlock {
	b.Locs = slices.Clone(b.Locs)
	for i, loc := range b.Locs {
		if r.nodes[loc.Node] == nil {
			r.nodes[loc.Node] = r.public.relocate(loc.Node)
		}
		b.Locs[i].Node = r.nodes[loc.Node]
	}
	return b
}

// convertFile returns a converted copy of file, which may be nil.
func (r readLocations) convertFile(file *dfs.LocatedBlocks) *dfs.LocatedBlocks {
	if file == nil {
		return nil
	}

	public := *file
	public.Blocks = make([]dfs.LocatedBlock, len(file.Blocks))
	for i, b := range file.Blocks {
		public.Blocks[i] = r.convertBlock(b)
	}
	if file.Last != nil {
		public.Last = new(r.convertBlock(*file.Last))
	}
	return &public
}

func (n *publicNameNode) BlockLocations(
	c *protocol.Caller, path string, offset, length int64,
) (*dfs.LocatedBlocks, error) {
	file, err := n.NameNode.BlockLocations(c, path, offset, length)
	return n.l.newReadLocations().convertFile(file), err
}

func (n *publicNameNode) LocatedFileInfo(c *protocol.Caller, path string, open bool) (*dfs.ListEntry, error) {
	entry, err := n.NameNode.LocatedFileInfo(c, path, open)
	if entry != nil {
		entry.Blocks = n.l.newReadLocations().convertFile(entry.Blocks)
	}
	return entry, err
}

func (n *publicNameNode) Listing(
	c *protocol.Caller, path, startAfter string, located bool,
) (*dfs.Listing, error) {
	page, err := n.NameNode.Listing(c, path, startAfter, located)
	if page != nil && located {
		locations := n.l.newReadLocations()
		for i, entry := range page.Entries {
			page.Entries[i].Blocks = locations.convertFile(entry.Blocks)
		}
	}
	return page, err
}

func (n *publicNameNode) VisitListing(
	c *protocol.Caller, path, startAfter string, located bool, visit func(protocol.ListingView),
) error {
	if !located {
		return n.NameNode.VisitListing(c, path, startAfter, located, visit)
	}
	return n.NameNode.VisitListing(c, path, startAfter, located, func(page protocol.ListingView) {
		visit(publicListing{page, n.l.newReadLocations()})
	})
}

type publicListing struct {
	protocol.ListingView
	locations readLocations
}

func (p publicListing) Entry(e *dfs.ListEntry, i int) {
	p.ListingView.Entry(e, i)
	e.Blocks = p.locations.convertFile(e.Blocks)
}

// convertPipeline returns a copy of block, which may be nil, for a writer. existing lists the
// members that the writer already has. They keep their addresses, or the writer would take them for
// new members. A new member has the address of no existing or failed member, since hdfs-native
// recognizes it by that.
//
// With HA, the members are at different NameNodes' addresses. If a NameNode dies, its writers thus
// lose one member, and continue through the next. The internal blocks of a block group are written
// all at once, so they have only this NameNode's address, which is known to work.
func (l *Listener) convertPipeline(
	block *dfs.LocatedBlock, existing, failed []dfs.DataNodeID,
) *dfs.LocatedBlock {
	if block == nil {
		return nil
	}

	listeners := []Address{l.PublicAddress()}
	if l.cfg.Peers != nil {
		listeners = append(listeners, l.cfg.Peers()...)
	}

	// Find an address for each new member, alternating between the NameNodes.
	used := map[Address]bool{}
	for _, id := range slices.Concat(existing, failed) {
		used[transferAddress(&id)] = true
	}
	var unused []Address
	for i := range len(block.Locs) + len(used) {
		if addr := listeners[i%len(listeners)].respell(i / len(listeners)); !used[addr] {
			unused = append(unused, addr)
		}
	}

	public := *block
	public.Locs = slices.Clone(block.Locs)
	for i, loc := range block.Locs {
		addr := listeners[0]
		uuids := []string{loc.Node.UUID}
		if j := slices.IndexFunc(existing, hasUUID(loc.Node.UUID)); j >= 0 {
			addr = transferAddress(&existing[j])
		} else if !block.ID.IsStriped() && len(unused) > 0 {
			addr, unused = unused[0], unused[1:]
			for _, source := range existing {
				uuids = append(uuids, source.UUID)
			}
		}
		public.Locs[i].Node = addr.relocate(loc.Node)
		public.Locs[i].Storage = strings.Join(uuids, ",") + "/" + loc.Storage
	}
	return &public
}

// hasUUID returns a predicate for the DataNode with the given UUID.
func hasUUID(uuid string) func(dfs.DataNodeID) bool {
	return func(id dfs.DataNodeID) bool { return id.UUID == uuid }
}

// splitStorageID returns the parts of an external writer's storage ID, UUID[,SOURCE...]/STORAGE. A
// member that joins a pipeline has the UUIDs of the other members as its sources. uuid is "" for an
// ID of any other form.
func splitStorageID(id string) (uuid string, sources []string, storage string) {
	prefix, storage, ok := strings.Cut(id, "/")
	if !ok {
		return "", nil, id
	}
	uuids := strings.Split(prefix, ",")
	return uuids[0], uuids[1:], storage
}

func restoreStorageIDs(ids []string) {
	for i, id := range ids {
		_, _, ids[i] = splitStorageID(id)
	}
}

func (n *publicNameNode) AddBlock(
	ctx context.Context, c *protocol.Caller, req *protocol.AddBlockRequest,
) (*dfs.LocatedBlock, error) {
	b, err := n.NameNode.AddBlock(ctx, c, req)
	return n.l.convertPipeline(b, nil, nil), err
}

func (n *publicNameNode) ReserveSmallFile(
	ctx context.Context, c *protocol.Caller, req *protocol.SmallFileRequest,
) (*dfs.LocatedBlock, error) {
	b, err := n.NameNode.ReserveSmallFile(ctx, c, req)
	return n.l.convertPipeline(b, nil, nil), err
}

func (n *publicNameNode) Append(
	ctx context.Context, c *protocol.Caller, path, holder string, flags uint32,
) (*dfs.LocatedBlock, *dfs.FileStatus, error) {
	b, status, err := n.NameNode.Append(ctx, c, path, holder, flags)
	return n.l.convertPipeline(b, nil, nil), status, err
}

// AdditionalDatanode offers a dropped member again if there is no spare DataNode. A writer that
// loses its connection blames the first member, although the tunnel or the relaying NameNode may
// have failed. For a writer that can wait, the NameNode has made that offer already.
func (n *publicNameNode) AdditionalDatanode(
	ctx context.Context, c *protocol.Caller, req *protocol.AdditionalDatanodeRequest,
) (*dfs.LocatedBlock, error) {
	restoreStorageIDs(req.Storages)
	block, err := n.NameNode.AdditionalDatanode(ctx, c, req)

	if err == nil && req.NoWait && req.Count > 0 && len(block.Locs) <= len(req.Existing) {
		if uuid, ok := n.l.findWronglyBlamed(ctx, req.Exclude, block); ok {
			again := *req
			again.Exclude = slices.DeleteFunc(slices.Clone(req.Exclude), hasUUID(uuid))
			block, err = n.NameNode.AdditionalDatanode(ctx, c, &again)
		}
	}
	return n.l.convertPipeline(block, req.Existing, req.Exclude), err
}

// findWronglyBlamed returns the last of a writer's failed DataNodes, if it has failed only once and
// still responds with its replica of block. The setup of the pipeline then checks that replica like
// the others.
func (l *Listener) findWronglyBlamed(
	ctx context.Context, failed []dfs.DataNodeID, block *dfs.LocatedBlock,
) (uuid string, ok bool) {
	last := len(failed) - 1
	if last < 0 || slices.IndexFunc(failed, hasUUID(failed[last].UUID)) != last {
		return "", false
	}

	fairqueue.StepAside(ctx)
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	anyLength := dfs.Block{ID: block.ID, GenStamp: block.GenStamp}
	_, err := l.findVisibleReplica(ctx, failed[last:], l.cfg.Superuser, block.PoolID, anyLength)
	return failed[last].UUID, err == nil
}

func (n *publicNameNode) UpdatePipeline(
	ctx context.Context, c *protocol.Caller, req *protocol.UpdatePipelineRequest,
) error {
	restoreStorageIDs(req.Storages)
	return n.NameNode.UpdatePipeline(ctx, c, req)
}

// ReportBadBlocks drops the reports about replicated blocks, because the client cannot tell which
// replica the relay has read. The relay reports that one when the client reads again.
func (n *publicNameNode) ReportBadBlocks(
	ctx context.Context, c *protocol.Caller, blocks []protocol.BadBlock,
) error {
	blocks = slices.DeleteFunc(blocks, func(b protocol.BadBlock) bool { return !b.Block.ID.IsStriped() })
	return n.NameNode.ReportBadBlocks(ctx, c, blocks)
}

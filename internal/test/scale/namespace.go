package main

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/protocol/blockrecovery"
	"redoubt/internal/protocol/feature"
	"redoubt/vfs"
)

// The generated namespace belongs to the user alice:
//
//	/data/tN/pN/FILE   ten tables of closed files, 100 in each directory
//	/open/pN/FILE      open files
//
// Tables 0 and 1 use RAID-5, table 2 erasure coding, and the others three replicas. The last table
// is newer than the snapshot "before" of /data.
const (
	tables      = 10
	filesPerDir = 100
	raidTables  = 2
	groupSize   = 4 // data blocks per parity group
	blockLength = 1000
	owner       = "alice"
)

// Every block holds zeros, and so does every parity block.
var (
	zeroCRC    = crc32.Checksum(make([]byte, blockLength), protocol.Castagnoli)
	zeroDigest = protocol.BlockDigest(sha256.Sum256(make([]byte, blockLength)))
	ecPolicy   = dfs.SystemECPolicy(1)
)

func describeParityMember(b dfs.Block) protocol.ParityMember {
	return protocol.ParityMember{Block: b, CRC: zeroCRC, Checksum: dfs.ChecksumCRC32C, BytesPer: dfs.BytesPerChecksum, Digest: zeroDigest}
}

func fileName(i int) string { return fmt.Sprintf("part-%012x", uint64(i)*0x9e3779b97f4a7c15>>16) }

func openFilePath(i int) string { return fmt.Sprint("/open/p", i/filesPerDir, "/", fileName(i)) }

// generator builds a namespace, and gives its replicas to the DataNodes. It panics if an edit
// fails.
type generator struct {
	*cluster
	state     *namespace.State
	rng       *rand.Rand
	head      op.Head
	record    []byte
	lastInode dfs.InodeID
	members   []protocol.ParityMember // the data blocks of the next parity group
}

// formatNameDir writes the namespace to dir as an fsimage.
func (c *cluster) formatNameDir(dir string) error {
	g := &generator{cluster: c, rng: rand.New(rand.NewPCG(1, 2)), head: op.Head{Time: time.Now().UnixMilli()}, lastInode: dfs.RootInodeID}
	g.state = namespace.New(namespace.Options{Owner: c.superuser, Group: "supergroup", Mode: 0o777, Time: 1, FeatureLevel: feature.Latest})
	data := g.mkdir(dfs.RootInodeID, "data")
	for t := range tables {
		if t == tables-1 {
			g.apply(&op.DirSnapshot{Head: g.head, Action: op.SnapshotAllow, Dir: data})
			g.apply(&op.DirSnapshot{Head: g.head, Action: op.SnapshotCreate, Dir: data, Name: "before"})
		}
		table, add := g.mkdir(data, fmt.Sprint("t", t)), g.addReplicatedFile
		if t < raidTables {
			policy, _ := dfs.ParityPolicy(groupSize)
			g.apply(&op.SetAttr{Head: g.head, Target: table, Mask: op.AttrPolicy, Policy: policy.ID})
			add = g.addRAIDFile
		} else if t == raidTables {
			add = g.addStripedFile
		}
		g.fillTree(table, c.files/tables, add)
	}
	g.fillTree(g.mkdir(dfs.RootInodeID, "open"), c.openFiles, g.addOpenFile)
	return namenode.FormatWithState(vfs.OS(), []string{dir}, nil, c.identity, g.state)
}

func (g *generator) apply(o op.Op) any {
	g.record = op.Encode(g.record[:0], o)
	result, err := g.state.Apply(g.state.LastAppliedTxID()+1, g.record)
	if err != nil {
		panic(fmt.Sprintf("scale: generating %s: %v", o.Kind(), err))
	}
	return result
}

func (g *generator) mkdir(parent dfs.InodeID, name string) dfs.InodeID {
	g.apply(&op.Mkdirs{Head: g.head, Parent: parent, Names: []string{name}, Mode: 0o755, Owner: owner})
	g.lastInode++
	return g.lastInode
}

func (g *generator) fillTree(root dfs.InodeID, files int, add func(*op.Create)) {
	var dir dfs.InodeID
	for i := range files {
		if i%filesPerDir == 0 {
			dir = g.mkdir(root, fmt.Sprint("p", i/filesPerDir))
		}
		add(&op.Create{Head: g.head, Parent: dir, Names: []string{fileName(i)}, Mode: 0o644, Owner: owner, Holder: fmt.Sprint("writer", dir),
			Flags: protocol.CreateFlagCreate, Replication: 3, BlockSize: dfs.DefaultBlockSize})
	}
}

func (g *generator) createFile(create *op.Create, pipeline []blockrecovery.Member) dfs.Block {
	g.apply(create)
	g.lastInode++
	b := g.apply(&op.AddBlock{Head: g.head, File: g.lastInode, Holder: create.Holder, Pipeline: pipeline}).(*op.AddBlockResult).Block
	b.Length = blockLength
	return b
}

func (g *generator) createClosedFile(create *op.Create) dfs.Block {
	b := g.createFile(create, nil)
	g.apply(&op.Close{Head: g.head, File: g.lastInode, Holder: create.Holder, Last: b})
	return b
}

// chooseNodes returns a random DataNode in each of count racks.
func (g *generator) chooseNodes(count int) (nodes []*dataNode) {
	racks := g.rackCount()
	first := g.rng.IntN(racks)
	for i := range count {
		nodes = append(nodes, g.dataNodes[(first+i)%racks+g.rng.IntN(g.nodes/racks)*racks])
	}
	return nodes
}

func (g *generator) addReplicatedFile(create *op.Create) {
	b := g.createClosedFile(create)
	for _, n := range g.chooseNodes(3) {
		n.addInitialReplica(b, false)
	}
}

func (g *generator) addOpenFile(create *op.Create) {
	nodes, next := g.chooseNodes(3), g.state.Counts().NextBlock
	var pipeline []blockrecovery.Member
	for _, n := range nodes {
		pipeline = append(pipeline, blockrecovery.Member{Node: n.id.UUID, Storage: n.storages[n.volumeOf(next)].UUID, Addr: n.id.TransferAddr()})
	}
	b := g.createFile(create, pipeline)
	for _, n := range nodes {
		n.addInitialReplica(b, true)
	}
}

func (g *generator) addStripedFile(create *op.Create) {
	create.ECPolicy = ecPolicy.ID
	group := g.createClosedFile(create)
	for i, n := range g.chooseNodes(ecPolicy.TotalUnits()) {
		if b := ecPolicy.InternalBlock(group, i); b.Length > 0 {
			n.addInitialReplica(b, false)
		}
	}
}

func (g *generator) addRAIDFile(create *op.Create) {
	if g.members = append(g.members, describeParityMember(g.createClosedFile(create))); len(g.members) < groupSize {
		return
	}
	parity := g.apply(&op.ParityGroup{Head: g.head, Action: op.GroupAllocate}).(*protocol.GroupChange).Parity
	parity.Length = blockLength
	g.apply(&op.ParityGroup{Head: g.head, Action: op.GroupCommit, Parity: parity, CRC: zeroCRC, Data: groupSize, Members: g.members, Digest: zeroDigest})
	nodes := g.chooseNodes(groupSize + 1)
	for i, m := range g.members {
		nodes[i].addInitialReplica(m.Block, false)
	}
	nodes[groupSize].addInitialReplica(parity, false)
	g.members = g.members[:0]
}

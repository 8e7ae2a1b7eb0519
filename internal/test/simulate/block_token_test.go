package simulate

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/datanode"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/security/datasasl"
	"redoubt/internal/security/token"
	"redoubt/internal/test/deterministic"
	_ "redoubt/internal/test/hermetic"
	"redoubt/internal/test/simnet"
	"redoubt/internal/wire/control"
	"redoubt/internal/wire/datatransfer"
)

// tokenCluster is a cluster with block tokens and a superuser client. Its keys roll every three
// seconds.
type tokenCluster struct {
	*Cluster
	t    *testing.T
	ctx  context.Context
	host *simnet.Host
	cl   *client.Client
}

const tokenLifetime = 4 * time.Second

func runWithBlockTokens(t *testing.T, cfg Config, encrypt bool, test func(g *tokenCluster)) {
	deterministic.Run(t, 1, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		change := cfg.NameNode
		cfg.NameNode = func(nn *namenode.Config) {
			if change != nil {
				change(nn)
			}
			nn.Attrs.BlockTokens = token.BlockConfig{Enable: true, Lifetime: tokenLifetime, Interval: 3 * time.Second, Protobuf: encrypt}
			nn.Files.Defaults.EncryptTransfer = encrypt
		}
		cfg.DataNode = func(i int, dn *dataserver.Config) {
			dn.DataNode.Data = datanode.SecurityConfig{Tokens: true, Transfer: datasasl.Config{Encrypt: encrypt, AES: i > 0}}
		}
		c, err := Start(ctx, cfg)
		require.NoError(t, err)
		defer func() { require.NoError(t, c.Close()) }()
		g := &tokenCluster{Cluster: c, t: t, ctx: ctx, host: c.Net.NewHost("10.0.1.1")}
		g.cl, err = c.NewClient(g.host)
		require.NoError(t, err)
		defer g.cl.Close()
		test(g)
	})
}

// runWithAndWithoutEncryption runs a test with block tokens, once with and once without data
// transfer encryption.
func runWithAndWithoutEncryption(t *testing.T, cfg Config, test func(g *tokenCluster)) {
	t.Run("tokens", func(t *testing.T) { runWithBlockTokens(t, cfg, false, test) })
	t.Run("encrypted", func(t *testing.T) { runWithBlockTokens(t, cfg, true, test) })
}

func pseudoRandomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(b)
	return b
}

func (c *tokenCluster) writeFile(path string, data []byte, opt client.CreateOptions) {
	w, err := c.cl.Create(c.ctx, path, opt)
	require.NoError(c.t, err)
	_, err = w.Write(data)
	require.NoError(c.t, err)
	require.NoError(c.t, w.Close())
}

func (c *tokenCluster) requireContents(path string, want []byte) {
	got, err := readFile(c.ctx, c.cl, path)
	require.NoError(c.t, err)
	require.True(c.t, bytes.Equal(want, got), path)
}

func (c *tokenCluster) lastBlock(path string) *dfs.LocatedBlock {
	l, err := c.cl.BlockLocations(c.ctx, path, 0, 1<<40)
	require.NoError(c.t, err)
	return l.Last
}

func (c *tokenCluster) dataNodeHoldingReplica(l dfs.ReplicaLoc) *Node {
	return c.DataNodes[slices.IndexFunc(c.DataNodes, func(p *Node) bool { return p.IP == l.Node.IP })]
}

func (c *tokenCluster) requireEventually(what string, holds func() bool) {
	require.NoError(c.t, c.waitUntil(c.ctx, what, holds))
}

func (c *tokenCluster) liveDataNodes() (list []*dataserver.Server) {
	for _, p := range c.DataNodes {
		if p.IsAlive() {
			list = append(list, p.currentIncarnation().dataServer.Load())
		}
	}
	return list
}

// tokenRejectionCounts sums the requests that live DataNodes have rejected, by cause.
func (c *tokenCluster) tokenRejectionCounts() map[string]int64 {
	sum := map[string]int64{}
	for _, s := range c.liveDataNodes() {
		for cause, n := range s.DataNode().TokenChecker().Rejections() {
			sum[cause] += n
		}
	}
	return sum
}

// A reader and a writer continue while their tokens expire, the keys roll, the NameNode fails over
// and a DataNode in the pipeline is replaced.
func TestReadsAndWritesSurviveBlockTokenExpiry(t *testing.T) {
	runWithAndWithoutEncryption(t, Config{NameNodes: 3, Datanodes: 4}, func(g *tokenCluster) {
		t, data := g.t, pseudoRandomBytes(3*BlockSize+100)
		g.writeFile("/read", data, client.CreateOptions{})
		r, err := g.cl.Open(g.ctx, "/read")
		require.NoError(t, err)
		defer r.Close()
		first := make([]byte, 10)
		_, err = io.ReadFull(r, first)
		require.NoError(t, err)
		w, err := g.cl.Create(g.ctx, "/written", client.CreateOptions{})
		require.NoError(t, err)
		_, err = w.Write(data[:1000])
		require.NoError(t, err)
		require.NoError(t, w.Flush())
		g.requireContents("/written", data[:1000])
		victim := g.dataNodeHoldingReplica(g.lastBlock("/written").Locs[1])

		time.Sleep(3 * tokenLifetime)
		g.Kill(g.Leader(), simnet.Reset)
		g.Kill(victim, simnet.Reset)
		_, err = w.Write(data[1000:])
		require.NoError(t, err)
		require.NoError(t, w.Close())
		rest, err := io.ReadAll(r)
		require.NoError(t, err)
		assert.Equal(t, data, append(first, rest...))

		w, err = g.cl.Append(g.ctx, "/written", client.AppendOptions{})
		require.NoError(t, err)
		_, err = w.Write(first)
		require.NoError(t, err)
		require.NoError(t, w.Close())
		g.requireContents("/written", append(data, first...))
		_, err = g.cl.Checksum(g.ctx, "/written")
		require.NoError(t, err)
		g.requireEventually("the lost replicas are not copied", func() bool {
			l, err := g.cl.BlockLocations(g.ctx, "/read", 0, 1<<40)
			return err == nil && !slices.ContainsFunc(l.Blocks, func(b dfs.LocatedBlock) bool {
				return len(b.Locs) < 3 || slices.ContainsFunc(b.Locs, func(l dfs.ReplicaLoc) bool { return g.dataNodeHoldingReplica(l) == victim })
			})
		})
		assert.Equal(t, map[string]int64{"expired": 1}, g.tokenRejectionCounts(), "only the reader has shown an old token, once")
	})
}

// DataNodes sign their own block tokens when they access each other's blocks: to compute or verify
// RAID-5 parity, to serve a degraded read, to reconstruct a block and to move one for the balancer.
func TestDatanodesSignTheirOwnTokens(t *testing.T) {
	const size = 300 << 10
	cfg := Config{Datanodes: 6, Racks: 6}
	cfg.NameNode = func(nn *namenode.Config) {
		shortenParityTimers(nn)
		nn.Files.Parity.ScrubPeriod, nn.Files.Defaults.WritePacketSize = 5*time.Second, 64<<10
	}
	runWithAndWithoutEncryption(t, cfg, func(g *tokenCluster) {
		t, data := g.t, pseudoRandomBytes(3*size)
		g.writeFile("/short", data[:100], client.CreateOptions{Replication: 2})
		b := g.lastBlock("/short")
		free := slices.IndexFunc(g.DataNodes, func(p *Node) bool {
			return p != g.dataNodeHoldingReplica(b.Locs[0]) && p != g.dataNodeHoldingReplica(b.Locs[1])
		})
		to, from := g.DataNodes[free].currentIncarnation().dataServer.Load().DataNode().ID(), b.Locs[0].Node
		require.NoError(
			t,
			g.cl.Admin().MoveReplica(
				g.ctx,
				&client.Move{PoolID: b.PoolID, Block: b.Block, From: from.UUID, Copy: &from.DataNodeID, To: &to, Type: dfs.StorageDisk},
			),
		)

		g.writeFile("/raid", data, client.CreateOptions{BlockSize: size, StoragePolicy: "RAID5"})
		g.requireEventually("no group is made", func() bool {
			return g.NameNode().NamespaceCounts().Members == 3 && g.NameNode().BlockStats().Blocks.Replicas == 2+4
		})
		time.Sleep(12 * time.Second) // wait for a DataNode to scrub a parity group
		g.Kill(g.dataNodeHoldingReplica(g.lastBlock("/raid").Locs[0]), simnet.Reset)
		g.requireContents("/raid", data)
		sum := func(of func(*dataserver.Server) int64) (n int64) {
			for _, s := range g.liveDataNodes() {
				n += of(s)
			}
			return n
		}
		assert.NotZero(t, sum(func(s *dataserver.Server) int64 { return s.DataNode().ParityCounters().ChainLinks.Load() }))
		assert.NotZero(t, sum(func(s *dataserver.Server) int64 { return s.DataNode().ParityCounters().Scrubs.Load() }))
		g.requireEventually("the block is not rebuilt", func() bool {
			return sum(func(s *dataserver.Server) int64 { return s.DataNode().ParityCounters().Reconstructions.Load() }) > 0
		})
		assert.Empty(t, g.tokenRejectionCounts())
	})
}

// TestEveryDataNodeOperationRequiresBlockToken tries each operation with no token, another block's
// token, and every wrong access mode.
func TestEveryDataNodeOperationRequiresBlockToken(t *testing.T) {
	runWithBlockTokens(t, Config{Datanodes: 1}, false, func(g *tokenCluster) {
		t := g.t
		g.writeFile("/secret", pseudoRandomBytes(100), client.CreateOptions{})
		b := g.lastBlock("/secret")
		node := b.Locs[0].Node.DataNodeID
		sign := func(id dfs.BlockID, modes token.Modes) *dfs.Token {
			return g.NameNode().BlockTokenIssuer().Keys(time.Now()).Sign(token.Block{Pool: b.PoolID, ID: id, Modes: modes}, time.Now(), false)
		}
		type ref = datatransfer.BlockRef
		write := func(whole bool) func(ref) datatransfer.Request {
			return func(r ref) datatransfer.Request {
				return &datatransfer.WriteRequest{Block: r, Stage: datatransfer.StageSetupAppend, Checksum: datatransfer.DefaultChecksum, SmallBlock: whole}
			}
		}
		for _, op := range []struct {
			needs token.Modes
			make  func(ref) datatransfer.Request
		}{
			{token.ModeRead, func(r ref) datatransfer.Request { return &datatransfer.ReadRequest{Block: r, Length: 1} }},
			{token.ModeRead, func(r ref) datatransfer.Request { return &datatransfer.ChecksumRequest{Block: r} }},
			{token.ModeWrite, write(false)},
			{token.ModeWrite, write(true)},
			{token.ModeCopy, func(r ref) datatransfer.Request { return &datatransfer.CopyRequest{Block: r} }},
			{token.ModeCopy, func(r ref) datatransfer.Request { return &datatransfer.TransferRequest{Block: r} }},
			{token.ModeReplace, func(r ref) datatransfer.Request { return &datatransfer.ReplaceRequest{Block: r, Source: node} }},
			// A request to XOR blocks from several DataNodes needs a copy token for every block.
			{token.ModeCopy, func(r ref) datatransfer.Request {
				body, err := control.AppendXORChainRequest(nil, &control.ChainRequest{PoolID: r.PoolID, End: 1,
					Sources: []protocol.BlockSource{{Block: dfs.Block{ID: 1}}, {Block: r.Block}}, Tokens: []*dfs.Token{sign(1, control.ChainModes), r.Token}})
				require.NoError(t, err)
				return &datatransfer.CustomRequest{Body: body}
			}},
		} {
			const all = token.ModeRead | token.ModeWrite | token.ModeCopy | token.ModeReplace
			for _, shown := range []*dfs.Token{nil, sign(b.ID+1, all), sign(b.ID, all&^op.needs)} {
				nc, err := g.host.Dial(g.ctx, node.TransferAddr())
				require.NoError(t, err)
				q := op.make(ref{PoolID: b.PoolID, Block: b.Block, Token: shown})
				resp, err := datatransfer.NewConn(nc).Call(q)
				require.NoError(t, err)
				assert.Equal(t, datatransfer.StatusErrorToken, resp.Status, q.Op())
				require.NoError(t, nc.Close())
			}
		}
		assert.Equal(t, map[string]int64{"missing": 8, "other_block": 8, "other_mode": 8}, g.tokenRejectionCounts())
		g.requireContents("/secret", pseudoRandomBytes(100))
	})
}

// An unauthorized user who can list a file under construction, and who knows its lease holder's
// name, must still not get a block token for it.
func TestBlockTokensRequirePermission(t *testing.T) {
	runWithBlockTokens(t, Config{Datanodes: 1}, false, func(g *tokenCluster) {
		nn := g.NameNode()
		t := g.t
		mallory := &protocol.Caller{User: "mallory"}
		w, err := g.cl.Create(g.ctx, "/f", client.CreateOptions{Mode: new(dfs.Mode(0o600))})
		require.NoError(t, err)
		_, err = w.Write(pseudoRandomBytes(100))
		require.NoError(t, err)
		require.NoError(t, w.Flush())
		b, holder := g.lastBlock("/f"), g.cl.LeaseHolder()
		require.NotNil(t, b.Token)

		for _, path := range []string{"/", "/f"} {
			l, err := nn.Listing(mallory, path, "", true)
			require.NoError(t, err)
			assert.Nil(t, l.Entries[0].Blocks.Last.Token)
		}
		e, err := nn.LocatedFileInfo(mallory, "/f", false)
		require.NoError(t, err)
		assert.Nil(t, e.Blocks.Last.Token)
		asks := func() (errs [8]error) {
			_, errs[0] = nn.BlockLocations(mallory, "/f", 0, 1)
			_, errs[1] = nn.UpdateBlockForPipeline(g.ctx, mallory, b.Block, holder)
			_, errs[2] = nn.AdditionalDatanode(g.ctx, mallory, &protocol.AdditionalDatanodeRequest{Path: "/f", Block: b.Block, Holder: holder})
			_, errs[3] = nn.AddBlock(g.ctx, mallory, &protocol.AddBlockRequest{Path: "/f", Holder: holder, Previous: &b.Block})
			errs[4] = nn.AbandonBlock(g.ctx, mallory, b.Block, "/", holder, e.ID)
			errs[5] = nn.Fsync(g.ctx, mallory, "/", "", -1, e.ID)
			_, errs[6] = nn.Complete(g.ctx, mallory, "/", "", &b.Block, e.ID)
			_, errs[7] = nn.LocatedFileInfo(mallory, "/f", true)
			return errs
		}
		for i, err := range asks() {
			assert.Equal(t, dfs.Permission, dfs.ErrorKind(err), "call %d: %v", i, err)
		}
		// The file is now world-writable, but Mallory cannot traverse its parent directory.
		// Addressing the file by inode ID must not bypass that check.
		err = g.cl.Mkdirs(g.ctx, "/secret", client.MkdirsOptions{Mode: new(dfs.Mode(0o700)), NoParents: true})
		require.NoError(t, err)
		require.NoError(t, g.cl.SetPermission(g.ctx, "/f", 0o666))
		require.NoError(t, g.cl.Rename(g.ctx, "/f", "/secret/f", client.RenameOptions{}))
		hidden := asks()
		for _, err := range hidden[4:7] {
			require.Equal(t, dfs.Permission, dfs.ErrorKind(err))
			assert.NotContains(t, err.Error(), "secret")
		}
		require.NoError(t, g.cl.Rename(g.ctx, "/secret/f", "/f", client.RenameOptions{}))
		// The owner may recover the pipeline of a read-only file.
		require.NoError(t, g.cl.SetOwner(g.ctx, "/f", "mallory", ""))
		require.NoError(t, g.cl.SetPermission(g.ctx, "/f", 0o400))
		again, err := nn.UpdateBlockForPipeline(g.ctx, mallory, b.Block, holder)
		require.NoError(t, err)
		id, err := token.ParseBlockIdentifier(again.Token.Identifier)
		require.NoError(t, err)
		assert.Equal(t, token.ModeWrite, id.Modes)
		require.NoError(t, w.Close())
	})
}

func TestMismatchedTokenSettingsFailStartup(t *testing.T) {
	for want, c := range map[string]struct{ name, data, encrypt bool }{
		"dfs.block.access.token.enable is true on the NameNode and false on the DataNode": {name: true},
		"dfs.block.access.token.enable is false on the NameNode and true on the DataNode": {data: true},
		"dfs.encrypt.data.transfer is true on the NameNode and false on the DataNode":     {true, true, true},
	} {
		deterministic.Run(t, 1, func(t *testing.T) {
			_, err := Start(t.Context(), Config{Datanodes: 1,
				NameNode: func(nn *namenode.Config) {
					nn.Attrs.BlockTokens.Enable = c.name
					nn.Files.Defaults.EncryptTransfer = c.encrypt
				},
				DataNode: func(_ int, dn *dataserver.Config) { dn.DataNode.Data.Tokens = c.data }})
			assert.ErrorContains(t, err, want)
		})
	}
}

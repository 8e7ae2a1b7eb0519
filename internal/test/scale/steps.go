package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// step is one part of the benchmark.
type step struct {
	name string
	run  func(*measurement, context.Context) error
}

var restartStep = step{"restart", (*measurement).reportAllBlocks}

// steps lists the other steps, in the order in which they run.
var steps = []step{
	{"idle", (*measurement).idle},
	{"count", (*measurement).countFiles},
	{"diff", (*measurement).diffSnapshot},
	{"flood-counts", flood(16, "getContentSummary", &hdfspb.PathRequest{Src: new("/data/t3/p0")})},
	{"flood-listings", flood(16, "getListing", &hdfspb.GetListingRequest{Src: new("/data/t3/p0"), StartAfter: []byte{}, NeedLocation: new(true)})},
	{"flood-changes", flood(16, "setTimes", &hdfspb.SetTimesRequest{Src: new("/open"), Mtime: new(uint64(1)), Atime: new(uint64(1))})},
	{"flood-stats", flood(500, "getFileInfo", &hdfspb.PathRequest{Src: new("/data/t3/p0")})},
	{"write", (*measurement).writeFiles},
	{"recover", (*measurement).recoverLeases},
	{"datanode-restart", (*measurement).restartDataNode},
	{"decommission", (*measurement).decommissionDataNode},
	{"rack-loss", (*measurement).loseRack},
	{"delete", (*measurement).deleteTables},
	{"soak", (*measurement).soak},
}

func listStepNames() (names []string) {
	for _, s := range steps {
		names = append(names, s.name)
	}
	return names
}

func (c *cluster) runSteps(ctx context.Context) error {
	begun := time.Now()
	for range c.nameNodes {
		if err := c.startNameNode(ctx); err != nil {
			return err
		}
	}
	c.figures["restart.load_seconds"] = time.Since(begun).Seconds()
	if err := c.measure(ctx, restartStep); err != nil {
		return err
	}
	if err := c.bob.Mkdirs(ctx, "/"+bystander, client.MkdirsOptions{}); err != nil {
		return err
	}
	for _, s := range steps {
		if !slices.Contains(c.steps, s.name) {
			continue
		}
		if err := errors.Join(c.waitForScans(ctx), c.measure(ctx, s)); err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) waitForScans(ctx context.Context) error {
	return c.waitUntil(ctx, "the block scans have ended", func() bool {
		scans, ok := c.fetchMetrics(ctx, 0)["block_scans"]
		return ok && scans == 0
	})
}

// reportAllBlocks starts the DataNodes, and waits until safe mode has ended.
func (m *measurement) reportAllBlocks(ctx context.Context) error {
	for _, n := range m.dataNodes {
		for _, nn := range n.sessions {
			m.tasks.Go(func() { n.serve(ctx, nn) })
		}
	}
	err := m.waitUntil(ctx, "safe mode has ended", func() bool {
		if m.reportedVolumes.Load() < int64(m.nodes*volumesPerNode*m.nameNodes) {
			return false
		}
		on, err := m.admin.Admin().SetSafeMode(ctx, dfs.SafeModeGet)
		return err == nil && !on
	})
	m.recordCPUPer("replica", m.replicas)
	m.record("bytes_per_file", m.residentBytes()/float64(m.files+m.openFiles))
	return err
}

func (m *measurement) idle(ctx context.Context) error {
	err := backoff.Sleep(ctx, 2*m.heartbeat)
	m.record("cores", m.usedCPU(0)/time.Since(m.begun).Seconds())
	return err
}

// countFiles counts /data as its owner, often enough to visit ten million files.
func (m *measurement) countFiles(ctx context.Context) error {
	counts := max(1, 10_000_000/m.files)
	for range counts {
		sum, err := m.alice.ContentSummary(ctx, "/data")
		if err != nil {
			return err
		}
		if sum.Files != int64(m.files) {
			return fmt.Errorf("counted %d of %d files", sum.Files, m.files)
		}
	}
	m.recordCPUPer("file", counts*m.files)
	return nil
}

// diffSnapshot reads a snapshot diff of /data in pages. Most of its cost is the permission check.
func (m *measurement) diffSnapshot(ctx context.Context) (err error) {
	changes := 0
	for p := (&dfs.SnapshotDiffPage{Index: -1}); changes == 0 || p.Index >= 0; {
		if p, err = m.alice.SnapshotDiffPage(ctx, "/data", "before", "", p.Path, p.Index); err != nil {
			return err
		}
		changes += len(p.Created) + len(p.Modified)
	}
	m.recordCPUPer("file", m.files)
	return nil
}

// dial opens a connection of the data's owner that, unlike a client, never retries a call.
func (c *cluster) dial(ctx context.Context) (*hadooprpc.Conn, error) {
	return hadooprpc.Dial(ctx, c.NameNodes[0].RPCAddr, hadooprpc.Options{User: owner, Protocol: hdfspb.ClientProtocol})
}

type ignoredResponse struct{}

func (ignoredResponse) UnmarshalVT([]byte) error { return nil }

func clientMethod(name string) hadooprpc.Target {
	return hadooprpc.Target{Protocol: hdfspb.ClientProtocol, Version: 1, Method: name}
}

func call(ctx context.Context, c *hadooprpc.Conn, method string, req hadooprpc.Marshaler) error {
	return c.Call(ctx, clientMethod(method), req, ignoredResponse{})
}

// flood returns a step in which one user keeps 8,000 calls in flight on the given number of
// connections. They are pipelined, so that sending them leaves the processors to the NameNode.
func flood(conns int, method string, req hadooprpc.Marshaler) func(*measurement, context.Context) error {
	return func(m *measurement, ctx context.Context) error {
		target, body := clientMethod(method), make([]byte, req.SizeVT())
		if _, err := req.MarshalToSizedBufferVT(body); err != nil {
			return err
		}
		var calls atomic.Int64
		load := hadooprpc.Load{
			Depth: 8000 / conns,
			Next: func(_ int, b []byte) (*hadooprpc.Target, []byte) {
				if time.Since(m.begun) > 2*m.heartbeat {
					return nil, b
				}
				return &target, append(b, body...)
			},
			Done: func(_ int, _ []byte, err *hadooprpc.RemoteError, _ time.Duration) error {
				if calls.Add(1); err != nil {
					return err
				}
				return nil
			},
		}
		err := forEach(conns, conns, func(int) error {
			nc, err := new(net.Dialer).DialContext(ctx, "tcp", m.NameNodes[0].RPCAddr)
			if err != nil {
				return err
			}
			p, err := hadooprpc.NewPipeline(nc, hadooprpc.Options{User: owner, Protocol: hdfspb.ClientProtocol})
			if err != nil {
				return err
			}
			defer p.Close()
			return p.Run(load)
		})
		m.record("per_second", float64(calls.Load())/time.Since(m.begun).Seconds())
		return err
	}
}

// writeFile makes the calls of a client and of its DataNodes for a file of one block.
func (c *cluster) writeFile(ctx context.Context, conn *hadooprpc.Conn) (path string, err error) {
	i := c.written.Add(1)
	path, holder := fmt.Sprint("/written/", i%100, "/", i), new("scale")
	var added hdfspb.BlockResponse
	err = call(ctx, conn, "create", &hdfspb.CreateRequest{Src: &path, Masked: hdfsconv.ModeToProto(0o644), ClientName: holder,
		CreateFlag: new(uint32(protocol.CreateFlagCreate)), CreateParent: new(true), Replication: new(uint32(3)), BlockSize: new(uint64(dfs.DefaultBlockSize))})
	if err == nil {
		err = conn.Call(ctx, clientMethod("addBlock"), &hdfspb.AddBlockRequest{Src: &path, ClientName: holder}, &added)
	}
	if err != nil {
		return "", err
	}
	b := hdfsconv.LocatedBlockFromProto(added.Block)
	for _, l := range b.Locs {
		c.byUUID[l.Node.UUID].reportChange(ctx, protocol.EventReceived, l.Storage, b.Block)
	}
	b.Length = blockLength
	return path, call(
		ctx,
		conn,
		"complete",
		&hdfspb.CompleteRequest{Src: &path, ClientName: holder, Last: hdfsconv.ExtendedBlockToProto(c.identity.PoolID, b.Block)},
	)
}

func (m *measurement) writeFiles(ctx context.Context) error {
	const files = 10_000
	conn, err := m.dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	err = forEach(files, 64, func(int) error {
		_, err := m.writeFile(ctx, conn)
		return err
	})
	m.recordCPUPer("file", files)
	if m.nameNodes > 1 {
		m.record("standby_share", m.usedCPU(1)/m.usedCPU(0))
	}
	return err
}

// recoverLeases starts the recovery of 1,000 files at most, and waits until they are closed.
func (m *measurement) recoverLeases(ctx context.Context) error {
	files := min(m.openFiles, 1000)
	err := forEach(files, 64, func(i int) error {
		_, err := m.alice.RecoverLease(ctx, openFilePath(i))
		return err
	})
	if err != nil {
		return err
	}
	m.recordCPUPer("file", files)
	return m.waitUntil(ctx, "the files are closed", func() bool { return m.recovered.Load() >= int64(files) })
}

// restartDataNode counts the blocks that the NameNode evaluates when one DataNode restarts.
func (m *measurement) restartDataNode(ctx context.Context) error {
	const scanned = "scanned_blocks_total"
	before, reported := m.fetchMetrics(ctx, 0)[scanned], m.reportedVolumes.Load()
	m.dataNodes[0].mustRegister.Store(true)
	err := m.waitUntil(ctx, "the DataNode has reported", func() bool { return m.reportedVolumes.Load() >= reported+volumesPerNode })
	err = errors.Join(err, m.waitForScans(ctx))
	m.record("scanned_blocks", float64(m.fetchMetrics(ctx, 0)[scanned]-before))
	return err
}

// decommissionDataNode measures the rate at which one DataNode's blocks are copied.
func (m *measurement) decommissionDataNode(ctx context.Context) error {
	before := m.repaired.Load()
	if err := errors.Join(os.WriteFile(m.path("exclude"), []byte(m.dataNodes[1].id.IP), 0o600), m.admin.Admin().RefreshNodes(ctx)); err != nil {
		return err
	}
	err := m.waitUntil(ctx, "the blocks are copied", func() bool { return m.repaired.Load() > before && m.isRepairDone(m.fetchMetrics(ctx, 0)) })
	m.record("per_second", float64(m.repaired.Load()-before)/time.Since(m.begun).Seconds())
	return err
}

func (*cluster) isRepairDone(metrics map[string]int64) bool {
	return metrics != nil && metrics["block_scans"]+metrics[`blocks{state="low_redundancy"}`]+metrics[`blocks{state="pending_repair"}`] == 0
}

// loseRack stops a rack's DataNodes, and waits until their blocks are repaired.
func (m *measurement) loseRack(ctx context.Context) error {
	var lost, extraStale int64
	for i := 2; i < m.nodes; i += m.rackCount() {
		m.dataNodes[i].isDown.Store(true)
		lost++
	}
	before := m.repaired.Load()
	var firstDeath time.Time
	err := m.waitUntil(ctx, "the rack's blocks are repaired", func() bool {
		metrics := m.fetchMetrics(ctx, 0)
		dead := metrics[`datanodes{state="dead"}`]
		extraStale = max(extraStale, dead+metrics[`datanodes{state="stale"}`]-lost)
		if dead > 0 && firstDeath.IsZero() {
			firstDeath = time.Now()
		}
		return dead >= lost && m.isRepairDone(metrics)
	})
	m.record("repair_seconds", time.Since(firstDeath).Seconds())
	m.record("repaired_blocks", float64(m.repaired.Load()-before))
	m.record("live_nodes_stale", float64(extraStale))
	return err
}

// deleteTables deletes tables while the bystander renames its own directories.
func (m *measurement) deleteTables(ctx context.Context) error {
	conn, err := m.dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	var renamers []func(context.Context) error
	for t := range 16 {
		dir := fmt.Sprint("/", bystander, "/", t, "/")
		if err := m.bob.Mkdirs(ctx, dir+"0", client.MkdirsOptions{}); err != nil {
			return err
		}
		renamers = append(renamers, repeat(time.Millisecond, nil, func(i int) error {
			err := m.bob.Rename(ctx, fmt.Sprint(dir, i), fmt.Sprint(dir, i+1), client.RenameOptions{IntoDirectory: true})
			return err
		}))
	}
	return runBeside(ctx, func() error {
		failures := 0
		for t := tables / 2; t < tables; t++ {
			if err := backoff.Sleep(ctx, 200*time.Millisecond); err != nil {
				return err
			}
			if call(ctx, conn, "delete", &hdfspb.DeleteRequest{Src: new(fmt.Sprint("/data/t", t)), Recursive: new(true)}) != nil {
				failures++
			}
		}
		m.record("failures", float64(failures))
		return nil
	}, renamers...)
}

// soak makes a million mixed calls on changing connections, and compares the NameNode's resources
// after each half. By the middle, the retry cache is full.
func (m *measurement) soak(ctx context.Context) error {
	const calls, callsPerCycle, cyclesPerConn = 1_000_000, 8, 25
	var halves [2][3]float64
	for half := range halves {
		err := forEach(calls/2/callsPerCycle/cyclesPerConn, 64, func(int) error {
			conn, err := m.dial(ctx)
			if err != nil {
				return err
			}
			defer conn.Close()
			for i := 0; i < cyclesPerConn && err == nil; i++ {
				err = m.useFileOnce(ctx, conn)
			}
			return err
		})
		if err := errors.Join(err, backoff.Sleep(ctx, 2*m.heartbeat)); err != nil {
			return err
		}
		if halves[half], err = m.readResources(ctx); err != nil {
			return err
		}
	}
	for i, name := range []string{"heap", "descriptors", "goroutines"} {
		m.record(name+"_growth", halves[1][i]/halves[0][i])
	}
	return nil
}

// useFileOnce writes, reads, renames and deletes a file, in eight calls.
func (c *cluster) useFileOnce(ctx context.Context, conn *hadooprpc.Conn) error {
	path, err := c.writeFile(ctx, conn)
	if err != nil {
		return err
	}
	return errors.Join(
		call(ctx, conn, "getFileInfo", &hdfspb.PathRequest{Src: &path}),
		call(ctx, conn, "getBlockLocations", &hdfspb.GetBlockLocationsRequest{Src: &path, Offset: new(uint64(0)), Length: new(uint64(blockLength))}),
		call(ctx, conn, "getContentSummary", &hdfspb.PathRequest{Src: &path}),
		call(ctx, conn, "rename", &hdfspb.RenameRequest{Src: &path, Dst: new(path + ".old")}),
		call(ctx, conn, "delete", &hdfspb.DeleteRequest{Src: new(path + ".old"), Recursive: new(false)}))
}

// readResources returns the active NameNode's live heap, descriptors and goroutines.
func (c *cluster) readResources(ctx context.Context) (used [3]float64, err error) {
	if _, err := c.fetchPage(ctx, "/debug/pprof/heap?gc=1"); err != nil {
		return used, err
	}
	page, err := c.fetchPage(ctx, "/metrics")
	for i, name := range []string{"go_memstats_heap_alloc_bytes", "process_open_fds", "go_goroutines"} {
		_, value, _ := strings.Cut(string(page), "\n"+name+" ")
		if _, scanErr := fmt.Sscan(value, &used[i]); scanErr != nil {
			err = errors.Join(err, fmt.Errorf("the metric %s: %w", name, scanErr))
		}
	}
	return used, err
}

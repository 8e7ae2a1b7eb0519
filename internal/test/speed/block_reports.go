package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/bench/cputime"
	"redoubt/internal/feature"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/server"
	"redoubt/internal/wire/control"
	"redoubt/vfs"
)

const (
	heartbeatInterval = 3 * time.Second
	concurrentReports = 4
)

// serveNameNode runs the NameNode under test until its standard input closes. The arguments are a
// name directory and a profile file.
func serveNameNode(ctx context.Context, args []string) error {
	stop, err := startCPUProfile(args[1])
	if err != nil {
		return err
	}
	defer stop()
	s, err := server.Start(ctx, server.Config{RPC: "127.0.0.1:0", HTTP: "-",
		NameNode: namenode.Config{FS: vfs.OS(), NameDirs: args[:1], Superuser: "root", Durable: namenode.DurableConfig{CheckpointTxns: 1 << 40}}})
	if err != nil {
		return err
	}
	fmt.Printf("%q\n", s.RPCAddr())
	_, _ = io.Copy(io.Discard, os.Stdin) // block until the parent process exits and closes stdin
	return nil                           // exit without a checkpoint, as the name directory is discarded
}

// measureBlockReports starts a NameNode process and has simulated DataNodes report all blocks to
// it, each over its own connection.
func (s *scaleBenchmark) measureBlockReports(ctx context.Context) error {
	profile := s.profile
	if profile != "" {
		profile += ".server"
	}
	cmd, err := selfExecCommand("serve", s.nameDir(), profile)
	if err != nil {
		return err
	}
	if s.files > 10_000_000 {
		cmd.Env = append(os.Environ(), "GOGC=25")
	}
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}
	defer func() { _ = cmd.Wait() }() // the NameNode process's exit code does not affect the results
	defer in.Close()
	f := &dataNodeFleet{s: s, pid: cmd.Process.Pid}
	if err := json.NewDecoder(out).Decode(&f.addr); err != nil {
		return fmt.Errorf("the NameNode did not start: %w", err)
	}
	defer f.close()
	return f.measureHeartbeatsAndBlockReports(ctx)
}

type dataNodeFleet struct {
	s          *scaleBenchmark
	pid        int
	addr       string
	cluster    dfs.ClusterInfo
	nodes      []*simulatedDataNode
	maxLatency maxDuration // highest latency of heartbeats and client calls
}

type simulatedDataNode struct {
	*control.NameNodeClient
	index    int
	id       dfs.DatanodeID
	storages []dfs.StorageReport
}

func (f *dataNodeFleet) close() {
	for _, d := range f.nodes {
		_ = d.Close()
	}
}

// forEachNode calls fn for every DataNode with bounded concurrency. It scatters the order, so that
// consecutive calls do not report consecutive blocks.
func (f *dataNodeFleet) forEachNode(concurrency int, fn func(*simulatedDataNode) error) error {
	errs := make([]error, concurrency)
	var next atomic.Int64
	var group sync.WaitGroup
	for w := range concurrency {
		group.Go(func() {
			for errs[w] == nil {
				i := int(next.Add(1)) - 1
				if i >= len(f.nodes) {
					return
				}
				errs[w] = fn(f.nodes[i*7919%len(f.nodes)])
			}
		})
	}
	group.Wait()
	return errors.Join(errs...)
}

func (f *dataNodeFleet) measureHeartbeatsAndBlockReports(ctx context.Context) error {
	for i := range f.s.nodes {
		name := fmt.Sprintf("dn-%d", i)
		f.nodes = append(f.nodes, &simulatedDataNode{NameNodeClient: control.NewNameNodeClient(control.ClientConfig{Addr: f.addr}), index: i,
			id:       dfs.DatanodeID{UUID: name, IP: fmt.Sprintf("10.%d.%d.%d", i>>16, i>>8&255, i&255), Host: name, XferPort: 9866, IPCPort: 9867, InfoPort: 9864},
			storages: []dfs.StorageReport{{UUID: "disk-" + name, Type: dfs.StorageDisk, Capacity: 1 << 44, Remaining: 1 << 43}}})
	}
	h, err := f.nodes[0].Handshake(ctx, &control.HandshakeRequest{})
	if err != nil {
		return err
	}
	f.cluster = h.Cluster
	if err := f.forEachNode(64, func(d *simulatedDataNode) error {
		_, err := d.Register(ctx, &control.RegisterRequest{
			MaxLevel: feature.Latest,
			Node:     d.id, Cluster: f.cluster, Storages: d.storages})
		return err
	}); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var beating sync.WaitGroup
	defer beating.Wait()
	defer stop()
	for _, d := range f.nodes {
		beating.Go(func() { f.sendHeartbeats(ctx, d) })
	}
	time.Sleep(heartbeatInterval) // wait until all heartbeat loops have started
	f.maxLatency.Store(0)
	// Ignore the error: if the process has exited, the second CPU time reading fails too.
	before, _ := cputime.Process(f.pid)
	begun := time.Now()
	time.Sleep(5 * heartbeatInterval)
	after, err := cputime.Process(f.pid)
	if err != nil {
		return err
	}
	f.s.record(heartbeatCPUShare, (after-before).Seconds()/time.Since(begun).Seconds())
	f.s.record(maxHeartbeatLatency, f.maxLatency.millis())
	return f.sendBlockReports(ctx)
}

// sendHeartbeats sends heartbeats for d until ctx is done.
func (f *dataNodeFleet) sendHeartbeats(ctx context.Context, d *simulatedDataNode) {
	first := time.NewTimer(heartbeatInterval * time.Duration(d.index) / time.Duration(len(f.nodes)))
	select {
	case <-first.C:
	case <-ctx.Done():
		return
	}
	for t := time.NewTicker(heartbeatInterval); ; {
		f.measureCallLatency(func() error {
			_, err := d.Heartbeat(ctx, &control.HeartbeatRequest{UUID: d.id.UUID, Storages: d.storages})
			return err
		})
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// measureCallLatency runs the given RPC and records its latency if it succeeds.
func (f *dataNodeFleet) measureCallLatency(call func() error) {
	begun := time.Now()
	if call() != nil {
		return // a call fails only when the benchmark has ended
	}
	f.maxLatency.observe(time.Since(begun))
}

// encodeBlockReport returns a simulated DataNode's encoded block list. Each block has replicas on
// three evenly spaced DataNodes.
func (f *dataNodeFleet) encodeBlockReport(d *simulatedDataNode) (list []byte, count int) {
	n := len(f.nodes)
	var rest []int
	for k := range 3 {
		rest = append(rest, (d.index+k*n/3)%n)
	}
	slices.Sort(rest)
	last := dfs.BlockID(0)
	for first := 0; first < f.s.files; first += n {
		for _, r := range rest {
			if i := first + r; i < f.s.files {
				b := dfs.Block{ID: dfs.FirstBlockID + dfs.BlockID(i), GenStamp: dfs.FirstGenStamp + dfs.GenStamp(i), Length: blockLength}
				list, last = control.AppendReplica(list, last, dfs.Replica{Block: b}), b.ID
				count++
			}
		}
	}
	return list, count
}

// sendBlockReports measures two rounds of full block reports from all DataNodes. In the first, the
// NameNode knows no replicas.
func (f *dataNodeFleet) sendBlockReports(ctx context.Context) error {
	c, err := client.Open(client.Config{NameNodes: []string{f.addr}, User: "root"})
	if err != nil {
		return err
	}
	defer c.Close()
	asking, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		for i := 0; asking.Err() == nil; i = (i + 7919) % f.s.files {
			f.measureCallLatency(func() error {
				_, err := c.Stat(asking, "/"+generatedDirName(parentDirIndexOfFile(i))+"/"+generatedFileName(i))
				return err
			})
			time.Sleep(time.Millisecond)
		}
	})
	rounds := []string{reportedRate, repeatReportRate}
	if f.s.files > 10_000_000 {
		rounds = rounds[:1]
	}
	for id, figure := range rounds {
		f.maxLatency.Store(0)
		// Ignore the error: if the process has exited, the second CPU time reading fails too.
		before, _ := cputime.Process(f.pid)
		begun := time.Now()
		var sum atomic.Int64
		if err := f.forEachNode(concurrentReports, func(d *simulatedDataNode) error {
			list, count := f.encodeBlockReport(d)
			sum.Add(int64(count))
			_, err := d.BlockReport(ctx, &control.BlockReportRequest{UUID: d.id.UUID, PoolID: f.cluster.PoolID, Storage: d.storages[0].UUID,
				ReportID: uint64(id + 1), Parts: 1, Count: count, Blocks: list})
			return err
		}); err != nil {
			return err
		}
		took := time.Since(begun)
		after, err := cputime.Process(f.pid)
		if err != nil {
			return err
		}
		f.s.record(figure, float64(sum.Load())/took.Seconds())
		if id == 0 {
			f.s.record(reportedCPU, float64(after-before)/float64(sum.Load()))
			f.s.record(maxLatencyDuringReports, f.maxLatency.millis())
		}
	}
	return f.recordResidentMemory()
}

// recordResidentMemory records the NameNode's resident memory per file.
func (f *dataNodeFleet) recordResidentMemory() error {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", f.pid))
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(status)) {
		if words := strings.Fields(line); words[0] == "VmRSS:" {
			kib, err := strconv.Atoi(words[1])
			f.s.record(residentBytes, float64(kib)*1024/float64(f.s.files))
			return err
		}
	}
	return errors.New("/proc does not report the NameNode's memory")
}

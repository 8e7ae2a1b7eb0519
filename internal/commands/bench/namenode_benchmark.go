// Package bench implements fs bench, which benchmarks any HDFS cluster as a client. The NameNode
// benchmark, similar to Hadoop's NNThroughputBenchmark, uses raw Hadoop RPC and almost no client
// CPU time, so its results reflect the server.
package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/wire/hadooprpc"
)

// Ops lists the operations that the NameNode benchmark can measure, in execution order. Later
// operations use the files that earlier operations create. If an earlier operation is skipped, its
// files are created before the measurement starts.
var Ops = []string{"mkdirs", "create", "stat", "open", "list", "chmod", "rename", "delete"}

// Clients lists the benchmark's client modes. "batch" uses little CPU: one goroutine per connection
// writes many calls with each system call. "call" resembles typical programs: each in-flight call
// has its own goroutine and its own write.
var Clients = []string{"batch", "call"}

// FilesPerDir is how many entries the benchmark puts in one directory.
const FilesPerDir = 1000

// NameNodeOptions configures the NameNode benchmark.
type NameNodeOptions struct {
	Addr  string                 // host:port of the NameNode's RPC
	User  string                 // user name of the caller
	Auth  *hadooprpc.Credentials // credentials for User; nil means simple authentication
	Dir   string                 // working directory; "" picks a random name below /
	Conns int                    // number of connections; 0 means 1
	Depth int                    // in-flight calls per connection; 0 means 1
	N     int                    // operations of each kind, over all connections; 0 means 10000
	Ops   []string               // operations to measure; nil means all
	Keep  bool                   // do not remove Dir afterwards
	// Client selects how RPCs are sent: "batch" (many per write, the default) or "call" (one per
	// write).
	Client string
	// Readers lists the NameNodes to send reads to; nil means Addr. Each gets Conns connections.
	// They can be observers, because each call carries the client's last seen state ID.
	Readers []string
	// CPU, if set, returns the server's cumulative CPU time.
	CPU func() (time.Duration, error)
}

// Validate fills in the defaults and returns an error for invalid options.
func (o *NameNodeOptions) Validate() error {
	o.Conns = cmp.Or(o.Conns, 1)
	o.Depth = cmp.Or(o.Depth, 1)
	o.N = cmp.Or(o.N, 10_000)
	if o.Ops == nil {
		o.Ops = Ops
	}

	var errs []error
	o.Client = cmp.Or(o.Client, Clients[0])
	if !slices.Contains(Clients, o.Client) {
		errs = append(errs, fmt.Errorf("bench: unknown client %q; want one of %s",
			o.Client, strings.Join(Clients, " ")))
	}
	if o.Conns < 0 || o.Depth < 0 || o.N < 0 {
		errs = append(errs, errors.New("bench: connections, depth and number of operations must be positive"))
	}
	if o.Conns > o.N {
		errs = append(errs, fmt.Errorf("bench: %d connections for %d operations", o.Conns, o.N))
	}
	for _, op := range o.Ops {
		if !slices.Contains(Ops, op) {
			errs = append(errs, fmt.Errorf("bench: unknown operation %q; want one of %s",
				op, strings.Join(Ops, " ")))
		}
	}

	if o.Dir == "" {
		var b [4]byte
		_, _ = rand.Read(b[:]) // crypto/rand.Read never fails
		o.Dir = "/redoubt-bench-" + hex.EncodeToString(b[:])
	}
	if o.Dir[0] != '/' || strings.Trim(o.Dir, "/") == "" {
		errs = append(errs, fmt.Errorf("bench: --dir is %q: want an absolute path other than /", o.Dir))
	}

	return errors.Join(errs...)
}

// Result holds the benchmark results for one kind of NameNode operation. Creating a file counts as
// one operation, although it takes two RPCs ("create" and "complete").
type Result struct {
	Client     string        `json:"client"`
	Op         string        `json:"op"`
	N          int           `json:"n"`
	Errors     int           `json:"errors"`
	FirstError string        `json:"firstError,omitempty"`
	Elapsed    time.Duration `json:"elapsedNanos"`
	PerSecond  float64       `json:"perSecond"`
	P50        time.Duration `json:"p50Nanos"`
	P99        time.Duration `json:"p99Nanos"`
	Max        time.Duration `json:"maxNanos"`
	// CPU is the server's CPU time per operation, or -1 if that is unknown.
	CPU time.Duration `json:"serverCPUNanosPerOp,omitempty"`
}

// RunNameNodeBenchmark measures each selected NameNode operation in turn and reports its result.
func RunNameNodeBenchmark(ctx context.Context, o NameNodeOptions, report func(Result)) (err error) {
	if err := o.Validate(); err != nil {
		return err
	}

	bench := &nameNodeBench{o: o}
	defer bench.close()
	if err := bench.connect(ctx); err != nil {
		return err
	}

	defer func() {
		if !o.Keep {
			err = errors.Join(err, bench.sendSingleRPC(methodDelete, appendDeleteRequest(nil, o.Dir, true)))
		}
	}()
	if err := bench.sendSingleRPC(methodMkdirs, appendMkdirsRequest(nil, o.Dir)); err != nil {
		return err
	}

	for _, op := range Ops {
		if !slices.Contains(o.Ops, op) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return err
		}

		if err := bench.createPrerequisiteFiles(op); err != nil {
			return fmt.Errorf("bench: prepare %s: %w", op, err)
		}
		res, err := bench.measureOperation(op)
		if err != nil {
			return fmt.Errorf("bench: %s: %w", op, err)
		}
		report(res)
	}
	return nil
}

// nameNodeBench is the state of a running NameNode benchmark.
type nameNodeBench struct {
	o            NameNodeOptions
	all          []*hadooprpc.Pipeline
	conns        []*hadooprpc.Pipeline // connections to the active NameNode
	readers      []*hadooprpc.Pipeline // connections that serve the read operations
	stop         func() bool           // unregisters the context cancellation callback
	filesCreated bool
	renamed      bool // true once the rename benchmark has renamed the files
}

func (n *nameNodeBench) connect(ctx context.Context) error {
	opts := hadooprpc.Options{User: n.o.User, Auth: n.o.Auth, Protocol: clientProtocol}
	if n.o.Readers != nil {
		opts.Seen = new(hadooprpc.LastSeenTxID)
	}

	var sockets []net.Conn
	dial := func(addr string) error {
		for range n.o.Conns {
			socket, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			if err != nil {
				return fmt.Errorf("bench: %w", err)
			}
			pipeline, err := hadooprpc.NewPipeline(socket, opts)
			if err != nil {
				return err
			}
			sockets = append(sockets, socket)
			n.all = append(n.all, pipeline)
		}
		return nil
	}
	for _, addr := range append([]string{n.o.Addr}, n.o.Readers...) {
		if err := dial(addr); err != nil {
			return err
		}
	}

	// The connections to the active NameNode were dialed first.
	n.conns, n.readers = n.all[:n.o.Conns], n.all[n.o.Conns:]
	if n.o.Readers == nil {
		n.readers = n.conns
	}

	n.stop = context.AfterFunc(ctx, func() {
		for _, socket := range sockets {
			_ = socket.Close() // closing the connections aborts the benchmark's calls
		}
	})
	return nil
}

func (n *nameNodeBench) close() {
	if n.stop != nil {
		n.stop()
	}
	for _, p := range n.all {
		_ = p.Close() // all calls have finished, so a close error is harmless
	}
}

// sendSingleRPC makes one RPC on the first connection.
func (n *nameNodeBench) sendSingleRPC(method string, body []byte) error {
	target, sent := newClientProtocolMethod(method), false
	return n.conns[0].Run(hadooprpc.Load{
		Depth: 1,
		Next: func(_ int, b []byte) (*hadooprpc.Target, []byte) {
			if sent {
				return nil, b
			}
			sent = true
			return target, append(b, body...)
		},
		Done: func(_ int, _ []byte, remoteErr *hadooprpc.RemoteError, _ time.Duration) error {
			if remoteErr != nil {
				return remoteErr
			}
			return nil
		},
	})
}

// createPrerequisiteFiles creates the directories and files that op needs.
func (n *nameNodeBench) createPrerequisiteFiles(op string) error {
	switch op {
	case "mkdirs":
		return nil
	case "create":
		return n.makeDirs()
	}
	if n.filesCreated {
		return nil
	}

	if err := n.makeDirs(); err != nil {
		return err
	}
	res, err := n.measureOperation("create")
	if err == nil && res.Errors > 0 {
		err = fmt.Errorf("%d of %d files could not be created: %s", res.Errors, res.N, res.FirstError)
	}
	return err
}

func (n *nameNodeBench) makeDirs() error {
	for d := 0; d*FilesPerDir < n.o.N; d++ {
		if err := n.sendSingleRPC(methodMkdirs, appendMkdirsRequest(nil, n.dirPath(d))); err != nil {
			return err
		}
	}
	return nil
}

func (n *nameNodeBench) dirPath(dirIndex int) string { return fmt.Sprintf("%s/d%d", n.o.Dir, dirIndex) }

// measureOperation runs op the configured number of times and summarizes the latencies. Each
// connection keeps as many RPCs in flight as it is allowed to.
func (n *nameNodeBench) measureOperation(op string) (Result, error) {
	conns := n.conns
	if slices.Contains([]string{"stat", "open", "list"}, op) {
		conns = n.readers
	}

	cpuBefore := n.serverCPUTime()
	start := time.Now()
	workers, err := n.runLoadWorkers(conns, op)
	elapsed := time.Since(start)
	cpuAfter := n.serverCPUTime()
	if err != nil {
		return Result{}, err
	}

	// Record which files exist now, for the operations that follow.
	switch op {
	case "create":
		n.filesCreated = true
	case "rename":
		n.renamed = true
	case "delete":
		n.filesCreated, n.renamed = false, false
	}

	res := summarizeLatencies(op, elapsed, workers)
	res.Client, res.CPU = n.o.Client, -1
	if cpuBefore >= 0 && cpuAfter >= 0 {
		res.CPU = (cpuAfter - cpuBefore) / time.Duration(max(res.N, 1))
	}
	return res, nil
}

// runLoadWorkers runs op on all connections concurrently and returns the finished workers.
func (n *nameNodeBench) runLoadWorkers(
	conns []*hadooprpc.Pipeline, op string,
) (workers []*loadWorker, err error) {
	errs := make([]error, len(conns))
	var wg sync.WaitGroup
	var opsStarted atomic.Int64
	for i, conn := range conns {
		if n.o.Client == "batch" {
			worker := newLoadWorker(n, op, &opsStarted, n.o.Depth)
			workers = append(workers, worker)
			wg.Go(func() { errs[i] = conn.Run(worker.loadGeneratorConfig()) })
			continue
		}

		// In "call" mode, each call in flight has its own worker.
		loads := make([]hadooprpc.Load, n.o.Depth)
		for k := range loads {
			worker := newLoadWorker(n, op, &opsStarted, 1)
			workers = append(workers, worker)
			loads[k] = worker.loadGeneratorConfig()
		}
		wg.Go(func() { errs[i] = conn.RunUnbatched(loads) })
	}

	wg.Wait()
	return workers, errors.Join(errs...)
}

func (n *nameNodeBench) serverCPUTime() time.Duration {
	if n.o.CPU == nil {
		return -1
	}
	d, err := n.o.CPU()
	if err != nil {
		return -1
	}
	return d
}

func summarizeLatencies(op string, elapsed time.Duration, workers []*loadWorker) Result {
	res := Result{Op: op, Elapsed: elapsed}
	var latencies []time.Duration
	for _, w := range workers {
		latencies = append(latencies, w.latencies...)
		res.Errors += w.errors
		if res.FirstError == "" && w.firstErr != nil {
			res.FirstError = w.firstErr.Error()
		}
	}
	res.N = len(latencies)
	if res.N == 0 {
		return res
	}

	slices.Sort(latencies)
	res.PerSecond = float64(res.N) / elapsed.Seconds()
	res.P50 = latencies[res.N/2]
	res.P99 = latencies[res.N*99/100]
	res.Max = latencies[res.N-1]
	return res
}

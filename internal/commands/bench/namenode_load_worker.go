package bench

import (
	"strconv"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

const (
	clientProtocol = hdfspb.ClientProtocol
	holder         = "redoubt-bench"

	methodMkdirs = "mkdirs"
	methodDelete = "delete"
)

func newClientProtocolMethod(method string) *hadooprpc.Target {
	return &hadooprpc.Target{Protocol: clientProtocol, Version: 1, Method: method}
}

// loadWorker issues one kind of benchmark operation on one NameNode connection.
type loadWorker struct {
	op           string
	claimed      *atomic.Int64 // shared count of the operations started by all workers
	end          int
	slots        []inFlightCall
	path         []byte // reusable buffer for building paths
	base         string
	renamed      bool
	depth        int
	call         *hadooprpc.Target
	completeCall *hadooprpc.Target // the "complete" RPC, which follows each "create" RPC

	latencies []time.Duration
	errors    int
	firstErr  *hadooprpc.RemoteError
}

// inFlightCall is the state of one in-flight call.
type inFlightCall struct {
	item          int
	needsComplete bool          // the file was created; the next RPC is "complete", to close it
	firstLatency  time.Duration // latency of the create call
}

var rpcMethods = map[string]string{
	"mkdirs": methodMkdirs, "create": "create", "stat": "getFileInfo", "open": "getBlockLocations",
	"list": "getListing", "chmod": "setPermission", "rename": "rename", "delete": methodDelete,
}

func newLoadWorker(bench *nameNodeBench, op string, opsStarted *atomic.Int64, maxInFlight int) *loadWorker {
	return &loadWorker{
		op:           op,
		claimed:      opsStarted,
		end:          bench.o.N,
		base:         bench.o.Dir,
		renamed:      bench.renamed,
		depth:        maxInFlight,
		slots:        make([]inFlightCall, maxInFlight),
		call:         newClientProtocolMethod(rpcMethods[op]),
		completeCall: newClientProtocolMethod("complete"),
		latencies:    make([]time.Duration, 0, bench.o.N*maxInFlight/(bench.o.Conns*bench.o.Depth)),
	}
}

func (w *loadWorker) loadGeneratorConfig() hadooprpc.Load {
	return hadooprpc.Load{Depth: w.depth, Next: w.appendNextRequest, Done: w.recordResponse}
}

// appendNextRequest appends to b the next RPC request for slot i. Each slot has one call in flight
// at a time.
func (w *loadWorker) appendNextRequest(i int, b []byte) (*hadooprpc.Target, []byte) {
	slot := &w.slots[i]
	if slot.needsComplete {
		b = appendBytesField(b, 1, w.filePath(slot.item, false))
		return w.completeCall, appendStringField(b, 2, holder)
	}

	item := int(w.claimed.Add(1)) - 1
	if item >= w.end {
		return nil, b
	}
	*slot = inFlightCall{item: item}
	return w.call, w.appendRequest(b, slot.item)
}

func (w *loadWorker) appendRequest(b []byte, fileIndex int) []byte {
	switch w.op {
	case "mkdirs":
		return appendMkdirsRequest(b, w.buildPath('m', 'd', fileIndex))
	case "create":
		return appendCreateRequest(b, w.filePath(fileIndex, false))
	case "open":
		b = appendBytesField(b, 1, w.filePath(fileIndex, w.renamed))
		b = appendVarintField(b, 2, 0)
		return appendVarintField(b, 3, 1<<20)
	case "list":
		b = appendBytesField(b, 1, w.dirPath(fileIndex))
		b = appendStringField(b, 2, "")
		return appendVarintField(b, 3, 0)
	case "chmod":
		b = appendBytesField(b, 1, w.filePath(fileIndex, w.renamed))
		return appendPermissionField(b, 2, 0o640)
	case "rename":
		b = appendBytesField(b, 1, w.filePath(fileIndex, w.renamed))
		return appendBytesField(b, 2, w.filePath(fileIndex, !w.renamed))
	case "delete":
		return appendDeleteRequest(b, w.filePath(fileIndex, w.renamed), false)
	}
	// GetFileInfo request, for the stat benchmark.
	return appendBytesField(b, 1, w.filePath(fileIndex, w.renamed))
}

// recordResponse records the latency and any error of a response.
func (w *loadWorker) recordResponse(
	slotIndex int, response []byte, remoteErr *hadooprpc.RemoteError, latency time.Duration,
) error {
	slot := &w.slots[slotIndex]
	if remoteErr == nil && !slot.needsComplete && w.op == "create" {
		// The operation continues with the "complete" RPC.
		slot.needsComplete, slot.firstLatency = true, latency
		return nil
	}

	if remoteErr == nil && isFailureResponse(w.op, response) {
		remoteErr = &hadooprpc.RemoteError{Class: "result", Message: w.op + " returned false or no result"}
	}
	if remoteErr != nil {
		w.errors++
		if w.firstErr == nil {
			w.firstErr = remoteErr
		}
	}

	w.latencies = append(w.latencies, latency+slot.firstLatency)
	*slot = inFlightCall{}
	return nil
}

// isFailureResponse reports whether an RPC failed without an exception, by returning false or by
// omitting the file status, block locations or listing.
func isFailureResponse(op string, response []byte) bool {
	switch op {
	case "mkdirs", "create", "rename", "delete":
		return len(response) == 2 && response[1] == 0
	case "stat", "open", "list":
		return len(response) == 0
	}
	return false
}

// dirPath returns the directory of a benchmark file, in a buffer that is reused.
func (w *loadWorker) dirPath(fileIndex int) []byte {
	b := append(w.path[:0], w.base...)
	b = append(b, "/d"...)
	w.path = strconv.AppendInt(b, int64(fileIndex/FilesPerDir), 10)
	return w.path
}

// filePath returns the path of a benchmark file, before or after the rename benchmark.
func (w *loadWorker) filePath(fileIndex int, renamed bool) []byte {
	kind := byte('f')
	if renamed {
		kind = 'r'
	}
	return w.buildPath('d', kind, fileIndex)
}

func (w *loadWorker) buildPath(dirPrefix, namePrefix byte, fileIndex int) []byte {
	b := append(w.path[:0], w.base...)
	b = append(b, '/', dirPrefix)
	b = strconv.AppendInt(b, int64(fileIndex/FilesPerDir), 10)
	b = append(b, '/', namePrefix)
	w.path = strconv.AppendInt(b, int64(fileIndex), 10)
	return w.path
}

func appendBytesField(b []byte, num protowire.Number, v []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, num, protowire.BytesType), v)
}

func appendStringField(b []byte, num protowire.Number, v string) []byte {
	return protowire.AppendString(protowire.AppendTag(b, num, protowire.BytesType), v)
}

func appendVarintField(b []byte, num protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, num, protowire.VarintType), v)
}

func appendPermissionField(b []byte, num protowire.Number, mode uint64) []byte {
	b = protowire.AppendTag(b, num, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(1+protowire.SizeVarint(mode)))
	return appendVarintField(b, 1, mode)
}

func appendMkdirsRequest[P string | []byte](b []byte, path P) []byte {
	b = appendBytesField(b, 1, []byte(path))
	b = appendPermissionField(b, 2, 0o755)
	return appendVarintField(b, 3, 1)
}

func appendDeleteRequest[P string | []byte](b []byte, path P, recursive bool) []byte {
	b = appendBytesField(b, 1, []byte(path))
	if recursive {
		return appendVarintField(b, 2, 1)
	}
	return appendVarintField(b, 2, 0)
}

func appendCreateRequest(b []byte, path []byte) []byte {
	b = appendBytesField(b, 1, path)
	b = appendPermissionField(b, 2, 0o644)
	b = appendStringField(b, 3, holder)
	b = appendVarintField(b, 4, uint64(protocol.CreateFlagCreate|protocol.CreateFlagOverwrite))
	b = appendVarintField(b, 5, 1)
	b = appendVarintField(b, 6, 1)
	return appendVarintField(b, 7, dfs.DefaultBlockSize)
}

//go:build linux

package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"redoubt/internal/node"
)

// The floor is a system that makes only the system calls of an operation. A request is a header
// (the kind of step in one byte, and the sizes of the record and the response in four each) and a
// record. As in HDFS, the data servers form a pipeline and keep each replica in two files.
const (
	floorCommand     = "serve-floor" // the argument that makes this program such a server
	floorLogSize     = 16 << 20
	floorHeaderSize  = 9
	floorPacketSize  = 64 << 10
	floorWriteback   = 8 << 20 // the bytes of a large replica after which its writeback starts
	floorDirReplicas = 256     // the replicas in each directory, which share a checkpoint
)

// floorLog is a preallocated circular file with group commit. It is safe for concurrent use.
type floorLog struct {
	file *os.File

	writeMu sync.Mutex // guards offset, and is held while a batch is written and synced
	offset  int64

	mu   sync.Mutex // guards open and its data
	open *floorBatch
}

// floorBatch is a group of records that share a write and a sync.
type floorBatch struct {
	data []byte
	done chan struct{} // closed when err is set
	err  error
}

// createFloorLog creates a log in dir. The file has no name, so closing it frees its space.
func createFloorLog(dir string) (*floorLog, error) {
	f, err := os.CreateTemp(dir, "floor")
	if err != nil {
		return nil, err
	}
	err = os.Remove(f.Name())
	// One large write would create large folios, which make every later small write expensive.
	page := make([]byte, os.Getpagesize())
	for n := 0; n < floorLogSize && err == nil; n += len(page) {
		_, err = f.Write(page)
	}
	if err := errors.Join(err, f.Sync()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &floorLog{file: f}, nil
}

// commit returns when record is durable. The first caller of a batch writes it for all.
func (l *floorLog) commit(record []byte) error {
	l.mu.Lock()
	first := l.open == nil
	if first {
		l.open = &floorBatch{done: make(chan struct{})}
	}
	batch := l.open
	batch.data = append(batch.data, record...)
	l.mu.Unlock()
	if !first {
		<-batch.done
		return batch.err
	}

	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	l.mu.Lock()
	l.open = nil
	l.mu.Unlock()
	if l.offset+int64(len(batch.data)) > floorLogSize {
		l.offset = 0
	}
	n, err := l.file.WriteAt(batch.data, l.offset)
	l.offset += int64(n)
	batch.err = errors.Join(err, syscall.Fdatasync(int(l.file.Fd())))
	close(batch.done)
	return batch.err
}

// floorServer stands in for a NameNode or a DataNode.
type floorServer struct {
	log      *floorLog
	dir      string
	next     string // the address of the next server of the pipeline, if any
	replicas atomic.Int64
}

// serveFloor runs a server until the process is killed.
func serveFloor(addr, next, dir string) error {
	log, err := createFloorLog(dir)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	s := &floorServer{log: log, dir: dir + "/" + addr, next: next}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			if err := s.serveConn(conn); !errors.Is(err, io.EOF) {
				fmt.Fprintln(os.Stderr, err)
			}
		}()
	}
}

func (s *floorServer) serveConn(conn net.Conn) (err error) {
	var next net.Conn
	if s.next != "" {
		if next, err = net.Dial("tcp", s.next); err != nil {
			return err
		}
		defer next.Close()
	}
	in := bufio.NewReaderSize(conn, 2*smallSize) // a large record is read without a copy
	buf := make([]byte, floorHeaderSize+floorPacketSize)
	var response []byte
	var replica floorReplica
	defer replica.close()
	for err == nil {
		if _, err := io.ReadFull(in, buf[:floorHeaderSize]); err != nil {
			return err
		}
		request := buf[:floorHeaderSize+binary.BigEndian.Uint32(buf[1:])]
		size := int(binary.BigEndian.Uint32(buf[5:]))
		response = slices.Grow(response[:0], size)[:size]
		_, err = io.ReadFull(in, request[floorHeaderSize:])
		if err == nil && next != nil {
			_, err = next.Write(request)
		}
		if err == nil {
			err = s.storeRecord(stepKind(request[0]), request[floorHeaderSize:], &replica)
		}
		if err == nil && next != nil {
			_, err = io.ReadFull(next, response)
		}
		if err == nil && size > 0 {
			_, err = conn.Write(response)
		}
	}
	return err
}

// floorReplica holds the descriptors of an open replica's data file and meta file.
type floorReplica struct {
	fds    []int
	name   string // of the data file
	length int64
}

func (r *floorReplica) close() {
	for _, fd := range r.fds {
		_ = unix.Close(fd) // nothing reads the files
	}
	r.fds, r.length = r.fds[:0], 0
}

// finalize syncs a large replica and its directory. It then deletes the replica in the background,
// as the next overwrite of the file would.
func (r *floorReplica) finalize() error {
	defer r.close()
	dir, err := os.Open(filepath.Dir(r.name))
	if err != nil {
		return err
	}
	err = errors.Join(unix.Fdatasync(r.fds[0]), unix.Fdatasync(r.fds[1]), dir.Sync(), dir.Close())
	go func(name string) { _, _ = os.Remove(name), os.Remove(name+".meta") }(r.name) // only the cost matters
	return err
}

// storeRecord does the disk I/O of a step. r is the connection's current replica.
func (s *floorServer) storeRecord(kind stepKind, record []byte, r *floorReplica) error {
	switch kind {
	case stepListing:
		return nil
	case stepFinalize:
		return r.finalize()
	case stepEdit, stepBlock, stepPacket:
		if err := s.log.commit(record); err != nil || kind == stepEdit {
			return err
		}
	case stepStream:
	}
	if kind == stepBlock {
		defer r.close()
	}
	if len(r.fds) == 0 {
		if err := s.createReplica(r); err != nil {
			return err
		}
	}
	_, dataErr := unix.Write(r.fds[0], record)
	_, metaErr := unix.Write(r.fds[1], record[:len(record)/128]) // as long as the checksums
	if r.length += int64(len(record)); kind == stepStream && r.length%floorWriteback == 0 {
		_ = unix.SyncFileRange(r.fds[0], r.length-floorWriteback, floorWriteback, unix.SYNC_FILE_RANGE_WRITE) // only a hint
	}
	return errors.Join(dataErr, metaErr)
}

// createReplica creates a replica's files. If that fills a directory, it starts a checkpoint.
func (s *floorServer) createReplica(r *floorReplica) error {
	n := s.replicas.Add(1)
	dir := fmt.Sprint(s.dir, "/", n/floorDirReplicas)
	r.name = fmt.Sprint(dir, "/blk_", n)
	for _, name := range []string{r.name, r.name + ".meta"} {
		fd, err := unix.Creat(name, 0o600)
		if errors.Is(err, unix.ENOENT) && os.MkdirAll(dir, 0o700) == nil {
			fd, err = unix.Creat(name, 0o600)
		}
		if err != nil {
			return err
		}
		r.fds = append(r.fds, fd)
	}
	if n%floorDirReplicas == 0 {
		// This is the cheapest checkpoint. Redoubt syncs each file instead, so that it never waits
		// for another program's data.
		go func() { _ = unix.Syncfs(int(s.log.file.Fd())) }() // only its cost matters
	}
	return nil
}

// startFloor starts one server in place of the NameNode, and one for each DataNode.
func (r *runner) startFloor(ctx context.Context, s *system) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	addrs := make([]string, 1+r.replicas)
	for i := range addrs {
		if addrs[i], err = node.FreeAddr(); err != nil {
			return err
		}
		next := ""
		if i > 1 {
			next = addrs[i-1]
		}
		if err := r.startServer(s, nil, self, floorCommand, addrs[i], next, s.dir); err != nil {
			return err
		}
		err := s.waitUntilReady(ctx, func() error {
			conn, err := net.Dial("tcp", addrs[i])
			if err != nil {
				return err
			}
			return conn.Close()
		})
		if err != nil {
			return err
		}
	}
	s.addr, s.dataAddr = addrs[0], addrs[r.replicas]
	return nil
}

// floorStep is one round trip, or a stream of packets.
type floorStep struct {
	kind stepKind
	size uint32 // of the record, in bytes
}

type stepKind byte

const (
	stepEdit     stepKind = iota // the name server commits the record
	stepListing                  // it sends a prepared response as large as Redoubt's
	stepBlock                    // each data server commits the record, and writes it to a new replica
	stepPacket                   // like stepBlock, but appends to the connection's replica
	stepStream                   // each data server appends a large file's packets to a replica, without responses
	stepFinalize                 // each data server syncs that replica
)

var (
	editStep    = floorStep{stepEdit, 100}
	listingStep = floorStep{stepListing, 100}
	blockStep   = floorStep{stepBlock, smallSize}
	packetStep  = floorStep{stepPacket, 1000}

	largeWriteSteps = []floorStep{editStep, editStep, {stepStream, floorPacketSize}, {stepFinalize, 0}, editStep}
)

// takeSteps returns a workload for the floor whose operation takes the steps in sequence.
func takeSteps(steps []floorStep) workload {
	return func(_ context.Context, j *job) error {
		responseSize := 1
		if steps[0] == listingStep {
			page := j.runner.listingPage
			responseSize, j.units = page.bytes, float64(page.files)
		}
		return j.addClients(func(int) (operation, error) {
			var conns []net.Conn
			for _, addr := range []string{j.system.addr, j.system.dataAddr} {
				conn, err := net.Dial("tcp", addr)
				if err != nil {
					return nil, err
				}
				j.closers = append(j.closers, conn.Close)
				conns = append(conns, conn)
			}
			buf := slices.Clone(testData()[:floorHeaderSize+floorPacketSize])
			response := make([]byte, responseSize)
			return func(int) (err error) {
				for _, step := range steps {
					conn := conns[0]
					if step.kind >= stepBlock {
						conn = conns[1]
					}
					if step.kind != stepStream {
						err = errors.Join(err, step.roundTrip(conn, buf, response))
						continue
					}
					for sent := 0; sent < j.largeSize() && err == nil; sent += floorPacketSize {
						err = step.roundTrip(conn, buf, nil)
					}
				}
				return err
			}, nil
		})
	}
}

// roundTrip sends the step's request, which it builds in buf, and fills response.
func (s floorStep) roundTrip(conn net.Conn, buf, response []byte) error {
	buf[0] = byte(s.kind)
	binary.BigEndian.PutUint32(buf[1:], s.size)
	binary.BigEndian.PutUint32(buf[5:], uint32(len(response)))
	if _, err := conn.Write(buf[:floorHeaderSize+s.size]); err != nil {
		return err
	}
	_, err := io.ReadFull(conn, response)
	return err
}

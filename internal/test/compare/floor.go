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
	"sync"
	"syscall"

	"redoubt/internal/node"
)

// The floor is a system that makes only the system calls of a durable operation. Its servers read a
// length-prefixed record from a TCP connection, commit it to a log and respond with one byte.
const (
	floorCommand = "serve-floor" // the argument that makes this program such a server
	floorLogSize = 16 << 20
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

// serveFloor runs a server until the process is killed.
func serveFloor(addr, dir string) error {
	log, err := createFloorLog(dir)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			if err := log.serveConn(conn); !errors.Is(err, io.EOF) {
				fmt.Fprintln(os.Stderr, err)
			}
		}()
	}
}

func (l *floorLog) serveConn(conn net.Conn) error {
	in := bufio.NewReaderSize(conn, 1<<16)
	buf := make([]byte, 1<<16)
	for {
		if _, err := io.ReadFull(in, buf[:2]); err != nil {
			return err
		}
		record := buf[:binary.BigEndian.Uint16(buf)]
		if _, err := io.ReadFull(in, record); err != nil {
			return err
		}
		if err := l.commit(record); err != nil {
			return err
		}
		if _, err := conn.Write(buf[:1]); err != nil {
			return err
		}
	}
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
		if err := r.startServer(s, nil, self, floorCommand, addrs[i], s.dir); err != nil {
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
	s.addr, s.dataAddrs = addrs[0], addrs[1:]
	return nil
}

// floorStep is one durable round trip.
type floorStep struct {
	size   uint16
	isData bool // sent to all data servers in parallel, instead of to the name server
}

var (
	editStep   = floorStep{size: 100}
	blockStep  = floorStep{size: smallSize, isData: true}
	packetStep = floorStep{size: 1000, isData: true}
)

// commitSteps returns a workload for the floor whose operation takes the steps in sequence.
func commitSteps(steps []floorStep) workload {
	return func(_ context.Context, j *job) error {
		return j.addClients(func(int) (operation, error) {
			var conns []net.Conn
			for _, addr := range append([]string{j.system.addr}, j.system.dataAddrs...) {
				conn, err := net.Dial("tcp", addr)
				if err != nil {
					return nil, err
				}
				j.closers = append(j.closers, conn.Close)
				conns = append(conns, conn)
			}
			buf := append([]byte{0, 0}, testData()[:smallSize]...)
			return func(int) (err error) {
				for _, step := range steps {
					targets := conns[:1]
					if step.isData {
						targets = conns[1:]
					}
					binary.BigEndian.PutUint16(buf, step.size)
					err = errors.Join(err, sendRecord(targets, buf[:2+step.size]))
				}
				return err
			}, nil
		})
	}
}

// sendRecord sends buf on all connections, and then reads their responses into it.
func sendRecord(conns []net.Conn, buf []byte) error {
	for _, conn := range conns {
		if _, err := conn.Write(buf); err != nil {
			return err
		}
	}
	for _, conn := range conns {
		if _, err := conn.Read(buf[:1]); err != nil {
			return err
		}
	}
	return nil
}

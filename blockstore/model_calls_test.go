package blockstore_test

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing/synctest"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// This file has the calls of the model in model_test.go. Each uses the store as a DataNode would.
// It first gives up the promises that its command cancels, and adds those that its success makes.

const (
	blockID = 1
	// packetSize makes every write cross a chunk boundary, and end inside a chunk.
	packetSize = 700
	// cutSize is the number of bytes by which a recovery or a copy shortens the block.
	cutSize = 300
)

// blockData holds the block's bytes. Every replica has a prefix of them.
var blockData = func() []byte {
	data := make([]byte, 8*packetSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}()

var errNotApplicable = errors.New("a DataNode would not make this call now")

func (m *machine) newGenStamp() dfs.GenStamp {
	m.lastGenStamp++
	return m.lastGenStamp
}

func (m *machine) closeWriter() error {
	w := m.writer
	if w == nil {
		return errNotApplicable
	}
	m.writer = nil
	return w.Close()
}

// useWriter continues with the writer that a call has returned.
func (m *machine) useWriter(w *blockstore.Writer, err error) error {
	if err == nil {
		_ = m.closeWriter() // there may be none
		m.writer = w
	}
	return err
}

// writeUpTo sends a writer the bytes that it lacks, starting with its last chunk, as clients do.
func writeUpTo(w *blockstore.Writer, length int64) error {
	offset := w.Block().Length / dfs.BytesPerChecksum * dfs.BytesPerChecksum
	data := blockData[offset:length]
	var sums []byte
	for chunk := range slices.Chunk(data, dfs.BytesPerChecksum) {
		sums = binary.BigEndian.AppendUint32(sums, crc32.Checksum(chunk, protocol.Castagnoli))
	}
	return w.Write(offset, data, sums, false)
}

// prepareCreation returns the options of a replica with a new generation stamp.
func (m *machine) prepareCreation(disk int) blockstore.CreateOptions {
	m.isGone = false
	m.allowReplacement()
	b := dfs.Block{ID: blockID, GenStamp: m.newGenStamp()}
	return blockstore.CreateOptions{Block: b, Storage: m.storages[disk]}
}

func (m *machine) create() error { return m.useWriter(m.store.Create(m.prepareCreation(m.home))) }

func (m *machine) writeWhole() error {
	return m.promiseReplica(m.store.WriteReplica(m.prepareCreation(m.home), blockData[:packetSize], nil))
}

// write adds bytes that the rest of the pipeline does not acknowledge.
func (m *machine) write() error {
	if m.writer == nil {
		return errNotApplicable
	}
	return writeUpTo(m.writer, m.writer.Block().Length+packetSize)
}

func (m *machine) hflush() error {
	if err := m.write(); err != nil {
		return err
	}
	m.writer.SetAcked(m.writer.Block().Length)
	if !m.hasArray || m.writer.Storage() != m.storages[0] { // an array buffers in the process
		m.addPromise(promise{Block: m.writer.Block(), isUnsynced: true})
	}
	return nil
}

func (m *machine) hsync() error {
	if err := m.hflush(); err != nil {
		return err
	}
	if err := m.writer.Sync(); err != nil {
		return err
	}
	m.addPromise(promise{Block: m.writer.Block()})
	return nil
}

func (m *machine) finalize() error {
	if m.writer == nil {
		return errNotApplicable
	}
	return errors.Join(m.promiseReplica(m.writer.Finalize()), m.closeWriter())
}

// reopen continues with the writer of a new pipeline, whose length the NameNode then logs.
func (m *machine) reopen(open func(b dfs.Block, genStamp dfs.GenStamp) (*blockstore.Writer, error)) error {
	m.allowTruncation(m.seen.Visible)
	if err := m.useWriter(open(m.seen.Block, m.newGenStamp())); err != nil {
		return err
	}
	m.addPromise(promise{Block: m.writer.Block()})
	return nil
}

func (m *machine) append() error {
	return m.reopen(func(b dfs.Block, genStamp dfs.GenStamp) (*blockstore.Writer, error) {
		return m.store.Append(b, genStamp, b.Length)
	})
}

func (m *machine) recoverAppend() error {
	return m.reopen(func(b dfs.Block, genStamp dfs.GenStamp) (*blockstore.Writer, error) {
		return m.store.RecoverAppend(b, genStamp, b.Length)
	})
}

func (m *machine) recoverWriter() error {
	return m.reopen(func(b dfs.Block, genStamp dfs.GenStamp) (*blockstore.Writer, error) {
		return m.store.RecoverWriter(b, genStamp, m.seen.Visible, b.Length)
	})
}

func (m *machine) recoverClose() error {
	m.allowTruncation(m.seen.Block.Length)
	return m.promiseReplica(m.store.RecoverClose(m.seen.Block, m.newGenStamp(), m.seen.Block.Length))
}

func (m *machine) initRecovery() error {
	r, err := m.store.InitRecovery(dfs.Block{ID: blockID}, m.newGenStamp())
	if err == nil {
		m.seen = r
	} else if dfs.Is(err, dfs.ReplicaNotFound) && m.seen.State != dfs.ReplicaTemporary {
		m.checkAbsence("InitRecovery")
	}
	return err
}

// recoverBlock runs a block recovery that removes the last cut bytes.
func (m *machine) recoverBlock(cut int64) error {
	if err := m.initRecovery(); err != nil {
		return err
	}
	length := max(0, m.seen.Block.Length-cut)
	m.allowTruncation(length)
	m.recoveries = append(m.recoveries, dfs.Block{GenStamp: m.lastGenStamp, Length: length})
	return m.promiseReplica(m.store.UpdateReplica(m.seen.Block, m.lastGenStamp, length))
}

// copyBlock receives a finalized replica from another DataNode, on the given disk. If the length
// changes by delta, so does the generation stamp.
func (m *machine) copyBlock(disk int, delta int64) error {
	o := m.prepareCreation(disk)
	if delta == 0 {
		o.Block.GenStamp = m.seen.Block.GenStamp
	}
	o.Temporary = true
	_, err := m.store.Lookup(blockID)
	o.Shadow = err == nil
	return m.promiseReplica(m.store.WriteReplica(o, blockData[:max(0, m.seen.Block.Length+delta)], nil))
}

// transfer receives a shorter replica for a pipeline that this DataNode joins again.
func (m *machine) transfer() error {
	o := m.prepareCreation(m.home)
	o.Temporary = true
	w, err := m.store.Create(o)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := writeUpTo(w, cutSize); err != nil {
		return err
	}
	return m.promiseReplica(w.ToRBW())
}

func (m *machine) move() error {
	target := 1 - max(0, slices.Index(m.storages[:], m.seen.Storage))
	o := blockstore.MoveOptions{Block: m.seen.Block, Type: dfs.StorageDisk, Storage: m.storages[target]}
	r, _, err := m.store.Move(m.t.Context(), o)
	return m.promiseReplica(r, err)
}

func (m *machine) markCorrupt() error {
	m.store.MarkCorrupt(m.seen.Block)
	return nil
}

func (m *machine) delete() error {
	d := m.store.Invalidate(dfs.Block{ID: blockID, GenStamp: m.lastGenStamp})
	if d.Outcome != blockstore.Kept || m.hasFault(crash) {
		m.promises = slices.DeleteFunc(m.promises, func(p promise) bool {
			return p.Length <= d.Replica.Block.Length // a longer one stays in the quarantine
		})
	}
	if d.Outcome == blockstore.Deleted {
		m.checkAbsence("Invalidate")
	}
	return d.Err
}

func (m *machine) saveEpoch() error {
	err := m.store.SetWatermark(blockstore.Watermark{Epoch: m.epoch + 1})
	if err == nil && !m.hasFault(crash, empty) {
		m.epoch++
	}
	return err
}

// idle lets the background work of the store and the DataNode happen.
func (m *machine) idle() error {
	<-time.After(4 * time.Second) // the log is checkpointed, and an array writes back
	synctest.Wait()
	m.store.LoadDeferredReplicas()
	m.store.RetryDeletions()
	err := m.sweep(dfs.NeedLonger)
	if m.isRotten && m.store.Verify(m.t.Context(), blockID) != nil {
		m.isGone = false
		err = m.sweep(dfs.NeedMissing)
	}
	return err
}

// sweep sweeps the quarantine, with a NameNode that gives the answer need wherever it can apply.
func (m *machine) sweep(need dfs.ReplicaNeed) error {
	if need == dfs.NeedDeleted || need == dfs.NeedReplaced {
		m.promises = m.listPromisesInService()
	}
	report := func(_ context.Context, replicas []dfs.QuarantinedReplica) ([]dfs.ReplicaNeed, error) {
		needs := make([]dfs.ReplicaNeed, len(replicas))
		r, err := m.store.Lookup(blockID)
		isLive := err == nil && !r.Corrupt
		for i, q := range replicas {
			if need != dfs.NeedMissing || !isLive && q.Block == m.seen.Block {
				needs[i] = need
			}
		}
		return needs, nil
	}
	_, err := m.store.SweepQuarantine(m.t.Context(), blockstore.SweepOptions{Report: report})
	return err
}

// rot corrupts the finalized replica on the volume that received a copy.
func (m *machine) rot() error {
	m.isRotten = true
	m.allowReplacement()
	f, err := m.fileSystem(1 - m.home).OpenWrite("/v/current/BP-1/current/finalized/subdir0/subdir0/blk_1")
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{blockData[0] ^ 1}, 0)
	return errors.Join(err, f.Sync(), f.Close())
}

func (m *machine) restart() error {
	m.stop()
	return m.start()
}

func (m *machine) killAndRestart() error {
	m.kill()
	return m.start()
}

func (m *machine) powerCycle() error {
	m.kill()
	for disk := range m.disks {
		m.cutPower(disk, vfs.Choice{})
	}
	return m.start()
}

func (m *machine) returnVolumes() error {
	return errors.Join(m.returnVolume(m.home), m.returnVolume(1-m.home))
}

func (m *machine) repairAndRestart() error {
	m.kill()
	for disk := range m.disks {
		m.repairDisk(disk)
	}
	return m.start()
}

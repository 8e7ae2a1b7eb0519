package blockstore_test

import (
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"path"
	"slices"
	"strings"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/vfs"
)

// This file checks the invariants that model_test.go lists.

// A promise is an acknowledgment: the store has a replica that is at least as new and as long.
type promise struct {
	dfs.Block
	isFinalized    bool
	isUnsynced     bool // a power failure cancels it
	mayBeDisplaced bool // a quarantined replica keeps it too
}

func (p promise) isKeptBy(r blockstore.Replica) bool {
	return r.Block.GenStamp >= p.GenStamp && r.Block.Length >= p.Length &&
		r.State != dfs.ReplicaTemporary && (!p.isFinalized || r.State == dfs.ReplicaFinalized)
}

// expectations is what the store's callers know.
type expectations struct {
	seen         blockstore.Replica // the last replica that a lookup has returned
	lastGenStamp dfs.GenStamp
	promises     []promise
	recoveries   []dfs.Block // the generation stamps and lengths that block recoveries have chosen
	isGone       bool        // the store has said "absent" or "deleted", and created no replica since
	isRotten     bool        // the replica in service may have a flipped bit
	epoch        uint64
}

func (m *machine) addPromise(p promise) {
	if p.Length > 0 && !m.hasFault(crash) {
		m.promises = append(m.promises, p)
	}
}

// promiseReplica records the result of a call that makes a replica durable.
func (m *machine) promiseReplica(r blockstore.Replica, err error) error {
	if err == nil {
		m.addPromise(promise{Block: r.Block, isFinalized: r.State == dfs.ReplicaFinalized})
	}
	return err
}

// allowTruncation records a command to reopen the replica in service, and to cut it to length.
func (m *machine) allowTruncation(length int64) {
	r, _ := m.store.Lookup(blockID)
	for i := range m.promises {
		if p := &m.promises[i]; p.Length <= r.Block.Length {
			p.Length = min(p.Length, length)
			p.isFinalized = false
		}
	}
}

// allowReplacement records that another replica may take the place of the present one.
func (m *machine) allowReplacement() {
	for i := range m.promises {
		m.promises[i].mayBeDisplaced = true
		m.promises[i].isFinalized = false
	}
}

// listPromisesInService returns the promises that only the replica in service can keep.
func (m *machine) listPromisesInService() []promise {
	return slices.DeleteFunc(slices.Clone(m.promises), func(p promise) bool { return p.mayBeDisplaced })
}

// forgetUnsynced records a power failure. That can also undo a deletion, which is safe because a
// full block report follows.
func (m *machine) forgetUnsynced() {
	m.promises = slices.DeleteFunc(m.promises, func(p promise) bool { return p.isUnsynced })
	m.isGone = false
}

// require ends the test unless an invariant holds.
func (m *machine) require(holds bool, invariant int, format string, args ...any) {
	if !holds {
		m.t.Fatalf("invariant %d: %s\nhistory: %s", invariant, fmt.Sprintf(format, args...),
			strings.Join(m.history, "; "))
	}
}

func (m *machine) requireAllVolumes(invariant int) {
	if !m.isInService(0) || !m.isInService(1) {
		m.require(false, invariant, "a volume is out of service: %v", m.store.Volumes())
	}
}

func describe(r blockstore.Replica) string {
	if r.Block.ID == 0 {
		return "no replica"
	}
	return fmt.Sprintf("%v replica %v of %d bytes", r.State, r.Block, r.Block.Length)
}

// knowsAllDisks reports whether the store can answer for both disks, if only with "unknown".
func (m *machine) knowsAllDisks() bool {
	return !m.hasFault(crash) && m.isConfigured[0] && m.isConfigured[1]
}

// checkAbsence checks a call's claim that there is no replica.
func (m *machine) checkAbsence(call string) {
	if m.knowsAllDisks() {
		promises := m.listPromisesInService()
		m.require(len(promises) == 0, 1, "%s says absent, but %v was acknowledged", call, promises)
		m.isGone = true
	}
}

// checkSafety checks the invariants that hold at all times. It does no I/O.
func (m *machine) checkSafety() {
	if m.store == nil || m.hasFault(crash) {
		return
	}
	isComplete := m.isInService(0) && m.isInService(1)
	r, err := m.store.Lookup(blockID)
	switch {
	case err == nil:
		m.require(!m.isGone, 2, "%s is back after the store said deleted or absent", describe(r))
		m.seen = r
	case errors.Is(err, blockstore.ErrReplicaUnknown):
		m.require(!isComplete, 1, "all volumes are in service, but: %v", err)
	default:
		m.checkAbsence("Lookup")
	}
	for _, b := range m.recoveries {
		m.require(r.Block.GenStamp != b.GenStamp || r.Block.Length == b.Length, 4,
			"%s has the generation stamp of a recovery to %d bytes", describe(r), b.Length)
	}
	var reported []blockstore.Replica
	for _, storage := range m.storages {
		reported = append(reported, m.store.Replicas(storage)...)
	}
	isListed := slices.ContainsFunc(reported, func(x blockstore.Replica) bool { return x.Block == r.Block })
	m.require(isListed == (err == nil), 5, "the lookup finds %s, but the report has %v",
		describe(r), reported)
	if isComplete && !m.hasFault(full, overfull) {
		for _, p := range m.listPromisesInService() {
			p.isFinalized = false // until checkContents, an error may keep the replica from loading
			m.require(p.isKeptBy(r), 3, "%d bytes of %v were acknowledged, but there is %s",
				p.Length, p.Block, describe(r))
		}
	}
}

// checkContents checks that a store without faults serves all that it has acknowledged.
func (m *machine) checkContents() {
	m.requireAllVolumes(7)
	mark, err := m.store.Watermark()
	m.require(err == nil && mark.Epoch >= m.epoch, 3, "the epoch is %d, not %d: %v",
		mark.Epoch, m.epoch, err)
	if m.isRotten {
		m.mustRun(9, idle)
	}
	r, _ := m.store.Lookup(blockID)
	quarantined := m.store.QuarantinedReplicas()
	for _, p := range m.promises {
		err := errors.New("there is " + describe(r))
		if p.isKeptBy(r) {
			err = m.read(r.Block.GenStamp, p.Length)
		}
		m.require(err == nil || p.mayBeDisplaced, 3, "%d bytes of %v were acknowledged, but: %v",
			p.Length, p.Block, err)
		for _, q := range quarantined {
			if err != nil && q.Block.GenStamp >= p.GenStamp && q.Block.Length >= p.Length {
				err = m.read(q.Block.GenStamp, p.Length)
			}
		}
		m.require(err == nil, 9, "%d bytes of %v were acknowledged, but the quarantine reports %d replicas, and: %v",
			p.Length, p.Block, len(quarantined), err)
	}
}

// read returns an error unless the replica with a generation stamp has the block's first bytes.
func (m *machine) read(genStamp dfs.GenStamp, length int64) error {
	r, err := m.store.OpenReader(m.t.Context(), blockstore.ReadOptions{
		Block: dfs.Block{ID: blockID, GenStamp: genStamp}, Length: length, Verify: true, Exact: true,
	})
	if err != nil {
		return err
	}
	defer r.Close()
	data := make([]byte, (length/dfs.BytesPerChecksum+1)*dfs.BytesPerChecksum)
	if _, err := r.Read(data, nil); err != nil && err != io.EOF {
		return err
	}
	if !bytes.HasPrefix(data, blockData[:length]) {
		return errors.New("a reader gets other bytes")
	}
	return nil
}

// checkPowerFailures checks copies of the disks, as up to limit power failures could leave them.
func (m *machine) checkPowerFailures(limit int) {
	choices := [2][]vfs.Choice{m.disks[0].Choices(limit, 1), m.disks[1].Choices(limit, 2)}
	for n := range max(len(choices[0]), len(choices[1])) {
		c := &machine{layout: m.layout, t: m.t, expectations: m.expectations, disks: m.disks}
		c.promises = slices.Clone(m.promises)
		c.history = slices.Clone(m.history)
		outcome := [2]vfs.Choice{choices[0][n%len(choices[0])], choices[1][n%len(choices[1])]}
		for disk, choice := range outcome {
			c.cutPower(disk, choice)
			c.setFault(disk, healthy)
		}
		if key := c.hashState(); !m.checked[key] {
			c.checkStartup(fmt.Sprintf("start after power failure %q", outcome))
			m.checked[key] = true
		}
	}
}

var hashSeed = maphash.MakeSeed()

// hashState returns a hash of the files and of what is expected of them.
func (m *machine) hashState() uint64 {
	var h maphash.Hash
	h.SetSeed(hashSeed)
	fmt.Fprintf(&h, "%#v %#v %d", m.promises, m.recoveries, m.epoch)
	for _, disk := range m.disks {
		for _, name := range listFiles(disk, "/") {
			data, _ := vfs.ReadFile(disk, name, 64<<10) // only an array's reserve of zeros is larger
			fmt.Fprintf(&h, "%s %d %s", name, len(data), data)
		}
	}
	return h.Sum64()
}

func (m *machine) checkStartup(event string) {
	defer m.kill()
	m.mustRun(7, call{event, (*machine).start})
	m.checkContents()
}

// checkFullDisks checks that a DataNode can register and free space when its disks are full.
func (m *machine) checkFullDisks() {
	m.store.Volumes() // a heartbeat
	m.log("both disks fill up")
	m.setFault(0, full)
	m.setFault(1, full)
	m.mustRun(6, restart, saveEpoch, deleteBlock)
	m.requireAllVolumes(6)
}

// checkRecovery ends all faults, and checks that the block can be recovered, read and deleted.
func (m *machine) checkRecovery() {
	_ = m.closeWriter() // there may be none
	m.mayStall = [2]bool{}
	if m.store == nil || m.hasFault(crash) {
		m.mustRun(7, repairAndRestart)
	} else {
		m.mustRun(7, returnVolumes, idle)
	}
	if _, err := m.store.Lookup(blockID); err == nil && len(m.promises) > 0 && !m.isRotten {
		m.mustRun(7, recoverBlock)
	}
	m.checkContents()
	m.checkPowerFailures(1)
	m.mustRun(7, deleteBlock, sweepDeleted)
	for i, v := range m.store.Volumes() {
		m.require(v.Used+v.Quarantined == 0 && v.Replicas == 0, 8, "%s counts %d replicas and %d bytes",
			v.Dir, v.Replicas, v.Used+v.Quarantined)
		for _, name := range listFiles(m.fileSystem(i), "/v") {
			m.require(!strings.Contains(name, "blk_"), 8, "%s still has %s", volumeName(i), name)
		}
	}
}

func (m *machine) fileSystem(disk int) vfs.FS {
	if m.hasArray && disk == 0 {
		return m.array
	}
	return m.disks[disk]
}

func listFiles(f vfs.FS, dir string) (names []string) {
	entries, _ := f.ReadDir(dir)
	for _, e := range entries {
		name := path.Join(dir, e.Name)
		if e.Dir {
			names = append(names, listFiles(f, name)...)
		} else {
			names = append(names, name)
		}
	}
	return names
}

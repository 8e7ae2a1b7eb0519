package simulate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strconv"
	"strings"

	"redoubt/blockstore"
	"redoubt/blockstore/array"
	"redoubt/dfs"
	"redoubt/internal/datanode"
	"redoubt/internal/protocol"
	"redoubt/vfs"
)

// This file reads replicas from the simulated disks. A simulation runs thousands of checks, so each
// reads only the blocks that it needs, and results are cached until the disk changes.

// diskState selects whether a disk is read with or without its unsynced changes.
type diskState int

const (
	currentState diskState = iota // disk contents including unsynced changes
	durableState                  // synced disk contents only
)

// diskReplica is a data file and a meta file of one block.
type diskReplica struct {
	id        dfs.BlockID
	node      *Node
	volume    *Disk // the volume's first disk
	dataFile  string
	metaFile  string
	genStamp  dfs.GenStamp
	finalized bool
	data      []byte // the longest prefix of the data file that matches its checksums
	corrupt   bool   // whether a file is unreadable or some bytes fail checksum verification
	marked    bool   // the DataNode has marked the replica as corrupt
}

// String describes the replica for messages.
func (r diskReplica) String() string {
	text := fmt.Sprintf("%v has stamp %d and %d good bytes", r.volume, r.genStamp, len(r.data))
	if !r.finalized {
		text += ", not finalized"
	}
	if r.corrupt {
		text += ", corrupt"
	}
	if r.marked {
		text += ", marked as corrupt"
	}
	return text
}

// hasAllBytesOf reports whether the replica can supply all of b. An append may have made it longer.
func (r diskReplica) hasAllBytesOf(b dfs.Block) bool {
	return r.genStamp >= b.GenStamp && int64(len(r.data)) >= b.Length
}

// matches reports whether the replica is an intact, finalized replica of exactly b.
func (r diskReplica) matches(b dfs.Block) bool {
	return r.finalized && !r.corrupt && r.genStamp == b.GenStamp && int64(len(r.data)) == b.Length
}

// hasPrefix reports whether the replica has at least b's generation stamp and starts with the given
// bytes.
func (r diskReplica) hasPrefix(b dfs.Block, data []byte) bool {
	return r.genStamp >= b.GenStamp && bytes.HasPrefix(r.data, data)
}

// replicaFile is the parsed path of a data file or meta file.
type replicaFile struct {
	path      string
	id        dfs.BlockID
	genStamp  dfs.GenStamp // generation stamp in a meta file's name; 0 for a data file
	finalized bool
}

// parseReplicaPath parses the path of a data file or meta file below finalized/ or rbw/.
func parseReplicaPath(name string) (file replicaFile, ok bool) {
	dir, base := path.Split(name)
	file = replicaFile{path: name, finalized: strings.Contains(dir, "/finalized/")}
	digits, ok := strings.CutPrefix(base, "blk_")
	if !ok || !file.finalized && !strings.HasSuffix(dir, "/rbw/") {
		return file, false
	}
	digits, stamp, isMeta := strings.Cut(digits, "_")
	id, err := strconv.ParseInt(digits, 10, 64)
	file.id = dfs.BlockID(id)
	if err == nil && isMeta {
		var n uint64
		n, err = strconv.ParseUint(strings.TrimSuffix(stamp, ".meta"), 10, 64)
		file.genStamp = dfs.GenStamp(n)
	}
	return file, err == nil
}

// diskVersion identifies the contents of a disk. It changes with every write and every sync.
type diskVersion struct {
	mem   *vfs.Mem
	steps int
}

func (d *Disk) version() diskVersion {
	mem := d.Current()
	return diskVersion{mem: mem, steps: mem.Steps()}
}

// volumeView reads replicas directly from a volume's disks. It is valid until one of them changes.
type volumeView struct {
	disks    []*Disk
	versions []diskVersion
	fs       vfs.FS
	array    *array.Array // the same as fs, if the volume is an array
	root     string       // the volume's directory in fs
	pool     string       // the directory that holds finalized/ and rbw/
	listings map[string][]vfs.Entry
	replicas map[dfs.BlockID][]diskReplica
	logged   map[dfs.BlockID][]loggedWrite // the records of the write-ahead log that count
}

// openVolumeView opens a volume for inspection. A RAID-5 array is opened on copies of its disks,
// because opening it writes to them. An array that fails to open appears empty.
func openVolumeView(disks []*Disk, state diskState, poolID string) *volumeView {
	v := &volumeView{
		disks:    slices.Clone(disks),
		root:     disks[0].Dir,
		listings: map[string][]vfs.Entry{},
		replicas: map[dfs.BlockID][]diskReplica{},
	}
	for _, d := range disks {
		v.versions = append(v.versions, d.version())
	}
	switch {
	case len(disks) > 1:
		v.root = "/"
		v.fs = vfs.NewMem()
		var cfg array.Config
		for _, d := range disks {
			cfg.Members = append(cfg.Members, array.Member{Dir: d.Dir, FS: d.CloneDurable()})
		}
		if a, err := array.Open(cfg); err == nil {
			v.fs = a
			v.array = a
		}
	case state == durableState:
		v.fs = disks[0].CloneDurable()
		v.logged = readLoggedWrites(v.fs, listWALSegments(v.fs, v.root))
	default:
		// A running DataNode reads only the replicas' files, so its log must not hide their damage.
		v.fs = v.versions[0].mem
		v.logged = readLoggedWrites(v.fs, disks[0].listUnreplayedSegments())
	}
	v.pool = path.Join(v.root, "current", poolID, "current")
	return v
}

func (v *volumeView) close() {
	if v != nil && v.array != nil {
		_ = v.array.Close() // errors are harmless, as the array uses copies of the disks
	}
}

// isUpToDate reports whether none of the volume's disks has changed since the view was opened.
func (v *volumeView) isUpToDate() bool {
	return slices.EqualFunc(v.disks, v.versions, func(d *Disk, version diskVersion) bool {
		return d.version() == version
	})
}

// listDir returns the entries of a directory, or nil if it cannot be read.
func (v *volumeView) listDir(dir string) []vfs.Entry {
	entries, ok := v.listings[dir]
	if !ok {
		entries, _ = v.fs.ReadDir(dir)
		v.listings[dir] = entries
	}
	return entries
}

// listReplicaFiles returns the data files and meta files at and below dir.
func (v *volumeView) listReplicaFiles(dir string) (files []replicaFile) {
	for _, e := range v.listDir(dir) {
		name := dir + "/" + e.Name
		if e.Dir {
			files = append(files, v.listReplicaFiles(name)...)
		} else if file, ok := parseReplicaPath(name); ok {
			files = append(files, file)
		}
	}
	return files
}

// readReplicas returns the volume's replicas of a block. A crash during a rename can leave several
// data files and meta files, and each pair of them is returned.
func (v *volumeView) readReplicas(id dfs.BlockID) []diskReplica {
	replicas, ok := v.replicas[id]
	if ok {
		return replicas
	}
	var dataFiles, metaFiles []replicaFile
	finalized := v.pool + "/finalized/subdir" + strconv.Itoa(int(id>>16&31)) +
		"/subdir" + strconv.Itoa(int(id>>8&31))
	prefix := id.String()
	for _, dir := range []string{finalized, v.pool + "/rbw"} {
		for _, e := range v.listDir(dir) {
			if !strings.HasPrefix(e.Name, prefix) {
				continue
			}
			switch file, ok := parseReplicaPath(dir + "/" + e.Name); {
			case !ok || file.id != id:
			case file.genStamp == 0:
				dataFiles = append(dataFiles, file)
			default:
				metaFiles = append(metaFiles, file)
			}
		}
	}
	if writes := v.logged[id]; writes != nil { // replay creates the files that are missing
		stamp := writes[0].genStamp
		name := v.pool + "/rbw/" + prefix
		if dataFiles == nil {
			dataFiles = []replicaFile{{path: name, id: id}}
		}
		if !slices.ContainsFunc(metaFiles, func(f replicaFile) bool { return f.genStamp == stamp }) {
			name = fmt.Sprintf("%s_%d.meta", name, stamp)
			metaFiles = append(metaFiles, replicaFile{path: name, id: id, genStamp: stamp})
		}
	}
	for _, data := range dataFiles {
		for _, meta := range metaFiles {
			replicas = append(replicas, v.readReplica(data, meta))
		}
	}
	v.replicas[id] = replicas
	return replicas
}

// readQuarantinedReplicas returns the replicas of a block that the volume has quarantined first.
func (v *volumeView) readQuarantinedReplicas(id dfs.BlockID) (replicas []diskReplica) {
	dir := path.Join(v.pool, blockstore.QuarantineDir)
	data := replicaFile{path: path.Join(dir, id.String()), id: id}
	for _, e := range v.listDir(dir) {
		// The files keep their names, unless those are taken.
		if meta, ok := parseReplicaPath(v.pool + "/rbw/" + e.Name); ok && meta.id == id && meta.genStamp != 0 {
			meta.path = path.Join(dir, e.Name)
			replicas = append(replicas, v.readReplica(data, meta))
		}
	}
	return replicas
}

// maxFileSize limits the size of the files that the inspector reads.
const maxFileSize = 1 << 24

func (v *volumeView) readReplica(dataFile, metaFile replicaFile) diskReplica {
	r := diskReplica{
		id:        dataFile.id,
		node:      v.disks[0].Node,
		volume:    v.disks[0],
		dataFile:  dataFile.path,
		metaFile:  metaFile.path,
		genStamp:  metaFile.genStamp,
		finalized: dataFile.finalized && metaFile.finalized,
	}
	data, dataErr := vfs.ReadFile(v.fs, dataFile.path, maxFileSize)
	meta, metaErr := vfs.ReadFile(v.fs, metaFile.path, maxFileSize)
	for _, w := range v.logged[r.id] {
		if w.genStamp == r.genStamp {
			data, meta = w.apply(data, meta)
			dataErr, metaErr = nil, nil
			r.finalized = r.finalized || w.finalized
		}
	}
	var tail []byte
	if !r.finalized {
		// Most replicas have no .tail file.
		tail, _ = vfs.ReadFile(v.fs, dataFile.path+".tail", maxFileSize)
	}
	r.data = data[:countVerifiedBytes(data, meta, tail)]
	r.corrupt = len(r.data) < len(data) || dataErr != nil || metaErr != nil
	marker := strconv.FormatInt(int64(dataFile.id), 10) + "."
	r.marked = slices.ContainsFunc(v.listDir(v.pool+"/corrupt"), func(e vfs.Entry) bool {
		return strings.HasPrefix(e.Name, marker)
	})
	return r
}

// countVerifiedBytes returns the length of the longest prefix of data that matches the checksums in
// a meta file. The last checksum may cover part of a chunk. A tail file, if there is one, has a
// newer checksum for one chunk.
func countVerifiedBytes(data, meta, tail []byte) int {
	const headerSize, tailSize = 7, 16
	if len(meta) < headerSize || binary.BigEndian.Uint16(meta) != 1 {
		return 0
	}
	var table *crc32.Table
	switch dfs.ChecksumType(meta[2]) {
	case dfs.ChecksumCRC32:
		table = crc32.IEEETable
	case dfs.ChecksumCRC32C:
		table = protocol.Castagnoli
	default:
		return 0
	}
	chunkSize := int(binary.BigEndian.Uint32(meta[3:]))
	sums := meta[headerSize:]
	verified := 0
	for i := 0; 4*i+4 <= len(sums) && verified == i*chunkSize; i++ {
		chunk := data[verified:min(len(data), verified+chunkSize)]
		n := findPrefixWithCRC(chunk, table, binary.BigEndian.Uint32(sums[4*i:]))
		if len(tail) >= tailSize && binary.BigEndian.Uint64(tail) == uint64(i) {
			n = max(n, findPrefixWithCRC(chunk, table, binary.BigEndian.Uint32(tail[8:])))
		}
		verified += n
	}
	return verified
}

// findPrefixWithCRC returns the length of a prefix of chunk that has the given CRC, or 0.
func findPrefixWithCRC(chunk []byte, table *crc32.Table, want uint32) int {
	if crc32.Checksum(chunk, table) == want {
		return len(chunk)
	}
	var crc uint32
	for i := range chunk {
		crc = crc32.Update(crc, table, chunk[i:i+1])
		if crc == want {
			return i + 1
		}
	}
	return 0
}

// readEpoch returns the NameNode epoch that is recorded on the volume, or 0 if none can be read.
func (v *volumeView) readEpoch() uint64 {
	text, _ := vfs.ReadFile(v.fs, path.Join(v.root, "current/served"), maxFileSize)
	epoch, _ := strconv.ParseUint(parseProperties(text)["epoch"], 10, 64)
	return epoch
}

// parseProperties parses lines of the form key=value.
func parseProperties(text []byte) map[string]string {
	properties := map[string]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		properties[key] = value
	}
	return properties
}

func (s *nodeState) closeVolumeViews() {
	for _, v := range s.durable {
		v.close()
	}
}

// hasArrays reports whether the cluster's DataNodes store their replicas on RAID-5 arrays.
func (in *Inspector) hasArrays() bool { return in.c.cfg.ArrayDisks > 0 }

// volumeViewsLocked returns up-to-date views of a DataNode's volumes. An array keeps its unsynced
// changes in the DataNode's memory, so only its durable state can be read.
func (in *Inspector) volumeViewsLocked(n *Node, state diskState) (views []*volumeView) {
	cache := in.nodeStateLocked(n).durable
	disksPerVolume := 1
	if in.hasArrays() {
		disksPerVolume = len(n.Disks)
	} else if state == currentState {
		cache = in.nodeStateLocked(n).current
	}
	for disks := range slices.Chunk(n.Disks, disksPerVolume) {
		v := cache[disks[0]]
		if v == nil || !v.isUpToDate() {
			v.close()
			v = openVolumeView(disks, state, in.cluster.PoolID)
			cache[disks[0]] = v
		}
		views = append(views, v)
	}
	return views
}

// readReplicasLocked returns a DataNode's replicas of a block.
func (in *Inspector) readReplicasLocked(n *Node, id dfs.BlockID, state diskState) []diskReplica {
	if in.seenAllReplicas && in.nodeStateLocked(n).genStamps[id] == 0 {
		return nil
	}
	if in.hasArrays() && state == currentState && in.isUnknownToDataNode(n, dfs.Block{ID: id}) {
		return nil // deleted, but on the array's disks until its next sync
	}
	for {
		var replicas []diskReplica
		consistent := true
		for _, v := range in.volumeViewsLocked(n, state) {
			replicas = append(replicas, v.readReplicas(id)...)
			// currentState reads the live disk, which the DataNode may change during the read.
			consistent = consistent && (state == durableState || v.isUpToDate())
		}
		if consistent {
			return replicas
		}
	}
}

// readAllReplicasLocked returns the replicas of a block on the given DataNodes.
func (in *Inspector) readAllReplicasLocked(
	nodes []*Node, id dfs.BlockID, state diskState,
) (replicas []diskReplica) {
	for _, n := range nodes {
		replicas = append(replicas, in.readReplicasLocked(n, id, state)...)
	}
	return replicas
}

// readAllReplicas returns the current replicas of a block.
func (in *Inspector) readAllReplicas(id dfs.BlockID) (replicas []diskReplica) {
	in.withLock(func() { replicas = in.readAllReplicasLocked(in.c.DataNodes, id, currentState) })
	return replicas
}

// isUnknownToDataNode reports whether the DataNode on n has no record of a replica of b with the
// same or a newer generation stamp. It returns false if the DataNode is not running.
func (in *Inspector) isUnknownToDataNode(n *Node, b dfs.Block) bool {
	dn := openedDataNode(n)
	if dn == nil {
		return false
	}
	_, err := dn.VisibleLength(in.cluster.PoolID, b)
	return dfs.Is(err, dfs.ReplicaNotFound) || errors.Is(err, datanode.ErrMayHaveVanished)
}

// openedDataNode returns the DataNode that runs on n, or nil if none has opened its volumes.
func openedDataNode(n *Node) *datanode.DataNode {
	dn := n.DataNode()
	if dn == nil {
		return nil
	}
	select {
	case <-dn.Opened():
		return dn
	default:
		return nil
	}
}

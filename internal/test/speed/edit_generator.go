package main

import (
	"fmt"
	"sync"

	"redoubt/dfs"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
)

// filesPerDir is the number of files per generated directory. The generator fills 64 directories at
// a time, to mimic many concurrent clients.
const filesPerDir = 1000

// stateMachine wraps a namespace.State as the journal.Machine to which edits are applied.
type stateMachine struct {
	*namespace.State
	lock *sync.RWMutex
}

type checkpointView struct {
	*namespace.CheckpointView
	owner stateMachine
}

func newStateMachine() stateMachine {
	return stateMachine{namespace.New(namespace.Options{Owner: "root", Time: 1}), new(sync.RWMutex)}
}

// Snapshot returns a frozen view of the namespace for a checkpoint.
func (m stateMachine) Snapshot() journal.Snapshot {
	return checkpointView{m.State.NewCheckpointView(), m}
}

// Release frees the frozen view of the namespace after the checkpoint.
func (v checkpointView) Release() {
	v.owner.lock.Lock()
	defer v.owner.lock.Unlock()
	v.owner.State.ReleaseCheckpointView(v.CheckpointView)
}

// editGenerator produces the edits that create single-block files. It predicts the inode and block
// IDs that the namespace will assign, so it need not wait for each edit's result.
type editGenerator struct {
	apply     func(record []byte) // applies an edit record, possibly asynchronously
	fileCount int
	lastInode dfs.InodeID
	nextBlock dfs.Block
	dirs      []dfs.InodeID
	head      op.Head
	buf       []byte
}

func newEditGenerator(apply func(record []byte)) *editGenerator {
	return &editGenerator{apply: apply, lastInode: dfs.RootInodeID, head: op.Head{Time: 1_790_000_000_000},
		nextBlock: dfs.Block{ID: dfs.FirstBlockID, GenStamp: dfs.FirstGenStamp, Length: blockLength}}
}

const blockLength = 1000

func (g *editGenerator) emitEdit(o op.Op) {
	g.buf = op.Encode(g.buf[:0], o)
	g.apply(g.buf)
}

func generatedDirName(i int) string { return fmt.Sprintf("dir%06d", i) }

// generatedFileName returns a pseudo-random name (SplitMix64) for file i, so names do not compress.
func generatedFileName(i int) string {
	z := uint64(i+1) * 0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return fmt.Sprintf("f%016x", z^z>>31)
}

func parentDirIndexOfFile(i int) int { return i/(64*filesPerDir)*64 + i%64 }

// advanceIDsPastExistingFiles skips the inode and block IDs that n existing files use.
func (g *editGenerator) advanceIDsPastExistingFiles(n int) {
	for range n {
		g.head.Time++
		if parentDirIndexOfFile(g.fileCount) >= len(g.dirs) {
			g.lastInode++
			g.dirs = append(g.dirs, g.lastInode)
		}
		g.advanceIDsToNextFile()
	}
}

func (g *editGenerator) advanceIDsToNextFile() {
	g.lastInode++
	g.nextBlock.ID++
	g.nextBlock.GenStamp++
	g.fileCount++
}

// createFiles emits the edits for n more files and returns the number of edits.
func (g *editGenerator) createFiles(n int) int {
	before := len(g.dirs)
	for range n {
		g.head.Time++
		if parentDirIndexOfFile(g.fileCount) >= len(g.dirs) {
			g.emitEdit(&op.Mkdirs{Head: g.head, Parent: dfs.RootInodeID, Names: []string{generatedDirName(len(g.dirs))}, Mode: 0o755, Owner: "u"})
			g.lastInode++
			g.dirs = append(g.dirs, g.lastInode)
		}
		g.emitEdit(&op.Create{Head: g.head, Parent: g.dirs[parentDirIndexOfFile(g.fileCount)], Names: []string{generatedFileName(g.fileCount)}, Mode: 0o644, Owner: "u",
			Holder: "holder", Machine: "m", Flags: dfs.CreateFlagCreate, Replication: 3, BlockSize: 128 << 20})
		g.emitEdit(&op.AddBlock{Head: g.head, File: g.lastInode + 1, Holder: "holder"})
		g.emitEdit(&op.Close{Head: g.head, File: g.lastInode + 1, Holder: "holder", Last: g.nextBlock})
		g.advanceIDsToNextFile()
	}
	return 3*n + len(g.dirs) - before
}

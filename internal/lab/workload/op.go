package workload

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"path"
	"slices"
)

// Op is one client operation. Pick seeds the choice of file, sizes and options at run time, so an
// Op can still run when earlier ones are removed. Every value of Client and Pick is valid.
type Op struct {
	Kind   Kind
	Client int
	Pick   uint64
}

// Kind names a kind of operation. An operation that finds no suitable file usually creates one.
type Kind string

const (
	Create         Kind = "create"          // write, flush, sync and close a new file
	CreateSmall    Kind = "create-small"    // write several small files concurrently
	Overwrite      Kind = "overwrite"       // replace a file, which may be open
	Append         Kind = "append"          // append to a file and close it
	Open           Kind = "open"            // create or append, and keep the writer open
	Write          Kind = "write"           // write more with an open writer
	Close          Kind = "close"           // close an open writer
	Reopen         Kind = "reopen"          // close an open writer and, if that works, append at once
	Abandon        Kind = "abandon"         // abort a writer without closing its file
	RecoverLease   Kind = "recover-lease"   // revoke the lease of a live or dead writer
	Truncate       Kind = "truncate"        // shorten a file
	Concat         Kind = "concat"          // move one file's blocks to the end of another
	Rename         Kind = "rename"          // rename a file, perhaps over another
	Delete         Kind = "delete"          // delete a file, which may be open
	SetReplication Kind = "set-replication" // change a file's replication factor
	SetACL         Kind = "set-acl"         // create a directory with an ACL and quotas
	Snapshot       Kind = "snapshot"        // create a snapshot
	DeleteSnapshot Kind = "delete-snapshot" // delete a snapshot
	Read           Kind = "read"            // read a whole file, which may be open or changing
	ReadAt         Kind = "read-at"         // like Read, but only a random byte range
	Checksum       Kind = "checksum"        // have the DataNodes compute the CRC of a closed file
	Contend        Kind = "contend"         // let several clients compete for the same files
	Probe          Kind = "probe"           // check each NameNode for stale reads
	Attack         Kind = "attack"          // let a malicious user attack a file
)

// kindSpec holds the relative frequency and the implementation of one kind of operation.
type kindSpec struct {
	kind   Kind
	weight int
	run    func(*opRun, context.Context) error
}

var kindSpecs = []kindSpec{
	{Create, 10, (*opRun).createFile},
	{CreateSmall, 3, (*opRun).createSmallFiles},
	{Overwrite, 2, (*opRun).overwriteFile},
	{Append, 6, (*opRun).appendToFile},
	{Open, 3, (*opRun).openWriter},
	{Write, 5, (*opRun).writeToOpenFile},
	{Close, 2, (*opRun).closeWriter},
	{Reopen, 0, (*opRun).closeAndAppend},
	{Abandon, 2, (*opRun).killWriter},
	{RecoverLease, 3, (*opRun).recoverLease},
	{Truncate, 4, (*opRun).truncateFile},
	{Concat, 1, (*opRun).concatFiles},
	{Rename, 2, (*opRun).renameFile},
	{Delete, 3, (*opRun).deleteFile},
	{SetReplication, 2, (*opRun).setReplication},
	{SetACL, 1, (*opRun).createRestrictedDir},
	{Snapshot, 1, (*opRun).createSnapshot},
	{DeleteSnapshot, 1, (*opRun).deleteSnapshot},
	{Read, 8, (*opRun).readWholeFile},
	{ReadAt, 4, (*opRun).readRange},
	// As in HDFS, a file's checksum is made of the stored CRCs, so silent corruption can change it.
	{Checksum, 0, (*opRun).checkFileChecksum},
	{Contend, 3, (*opRun).runContest},
	{Probe, 3, (*opRun).probeForStaleReads},
	{Attack, 2, (*opRun).attackFile},
}

// Kinds returns all kinds of operations, in a fixed order.
func Kinds() []Kind {
	var kinds []Kind
	for _, spec := range kindSpecs {
		kinds = append(kinds, spec.kind)
	}
	return kinds
}

// Weight returns the relative frequency of k among random operations. It is 0 for an unknown kind,
// and for one that runs only on request.
func (k Kind) Weight() int {
	spec, _ := k.findSpec()
	return spec.weight
}

func (k Kind) findSpec() (kindSpec, bool) {
	i := slices.IndexFunc(kindSpecs, func(spec kindSpec) bool { return spec.kind == k })
	if i < 0 {
		return kindSpec{}, false
	}
	return kindSpecs[i], true
}

// opRun is one execution of an Op.
type opRun struct {
	*session
	w      *Workload
	rng    *rand.Rand
	claims []*file
	result Result
}

// run runs an operation within the time limit, and then releases the files that it has claimed.
func (r *opRun) run(ctx context.Context, operation func(*opRun, context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, r.w.cfg.Timeout)
	defer cancel()
	err := operation(r, ctx)
	r.w.oracle.release(r.claims...)
	return err
}

// setResultPath sets the path and scheme in the operation's Result, unless they are already set.
func (r *opRun) setResultPath(dir *Dir, path string) {
	if r.result.Path == "" {
		r.result.Path = path
		r.result.Scheme = dir.Scheme
	}
}

func (r *opRun) addClaim(f *file) *file {
	r.claims = append(r.claims, f)
	r.setResultPath(f.dir, f.path)
	return f
}

// claimNewFile reserves an unused path in dir for this operation.
func (r *opRun) claimNewFile(dir *Dir) *file {
	name := path.Join(dir.Path, filesDir, r.w.newUniqueName())
	return r.addClaim(r.w.oracle.claimNewPath(dir, name, ""))
}

// claimFile reserves for this operation a random file, outside snapshots, for which match returns
// true. It returns nil if there is none.
func (r *opRun) claimFile(match func(*file) bool) *file {
	f := r.w.oracle.claimRandomFile(r.rng, func(f *file) bool { return f.snapshot == "" && match(f) })
	if f == nil {
		return nil
	}
	return r.addClaim(f)
}

// claimOrCreateFile is like claimFile, but if no file matches, it writes a nonempty one that does.
// It returns errNoFile if a new file would not match in any directory.
func (r *opRun) claimOrCreateFile(ctx context.Context, match func(*file) bool) (*file, error) {
	if f := r.claimFile(match); f != nil {
		return f, nil
	}

	for _, i := range r.rng.Perm(len(r.w.cfg.Dirs)) {
		dir := &r.w.cfg.Dirs[i]
		sample := &file{dir: dir, state: state{}.closedWithContent([]byte{0})}
		if match(sample) {
			f := r.claimNewFile(dir)
			return f, r.writeNewFile(ctx, f, max(1, r.pickWriteSize(dir)))
		}
	}
	return nil, errNoFile
}

func isAnyFile(*file) bool { return true }

func isClosed(f *file) bool { return !f.state.open }

func (r *opRun) pickDir() *Dir { return &r.w.cfg.Dirs[r.rng.IntN(len(r.w.cfg.Dirs))] }

// checksumChunk is the usual number of bytes per checksum.
const checksumChunk = 512

// pickWriteSize returns a number of bytes to write. It favors the boundaries of chunks and blocks.
func (r *opRun) pickWriteSize(dir *Dir) int {
	blockSize := int(r.w.cfg.BlockSize)
	maxBlocks := 3
	if dir.Striped {
		maxBlocks = 7 // a block group holds several blocks of data
	}

	switch r.rng.IntN(8) {
	case 0:
		return max(0, checksumChunk*r.rng.IntN(4)+r.rng.IntN(3)-1)
	case 1:
		return blockSize*(1+r.rng.IntN(maxBlocks)) + r.rng.IntN(3) - 1
	case 2, 3:
		return 1 + r.rng.IntN(checksumChunk)
	case 4, 5:
		return 1 + r.rng.IntN(blockSize)
	}
	return 1 + r.rng.IntN(maxBlocks*blockSize)
}

// generateData returns n random bytes. Different labels produce different bytes even from the same
// rng state, so that a stale or misplaced block cannot be mistaken for the right one.
func generateData(rng *rand.Rand, label string, n int) []byte {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], rng.Uint64())
	copy(seed[8:], label)
	data := make([]byte, n)
	_, _ = rand.NewChaCha8(seed).Read(data) // ChaCha8.Read never fails
	return data
}

package workload

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

const (
	// maxFiles and maxFileBlocks limit how much data the workload stores. At maxFiles files,
	// creates become overwrites. At maxFileBlocks blocks, a file gets no more appends.
	maxFiles      = 100
	maxFileBlocks = 10
	// fileMode denies the malicious user all access.
	fileMode dfs.Mode = 0o600
	// colinmarcHolderPrefix starts the lease holder names of colinmarc/hdfs.
	colinmarcHolderPrefix = "go-hdfs-"
)

// writer is a file open for writing. It has its own client, so that its lease can expire alone.
type writer struct {
	*client.Writer
	client      *client.Client
	cancel      context.CancelFunc // makes the Writer's calls fail
	fileID      dfs.InodeID
	powerLosses int // number of power losses before the file was opened
}

// abandonWriter aborts f's writer, if any, without closing the file.
func abandonWriter(f *file) {
	if wr := f.writer; wr != nil {
		f.writer = nil
		wr.abandon()
	}
}

func (wr *writer) abandon() {
	wr.cancel()
	if wr.Writer != nil {
		_ = wr.Abort() // Abort never fails
	}
	closeClients(wr.client)
}

// openFunc opens a file for writing.
type openFunc func(context.Context, *client.Client) (*client.Writer, error)

// newWriter opens a file with a new client. The writer outlives ctx.
func (r *opRun) newWriter(ctx context.Context, open openFunc) (*writer, error) {
	cfg := r.cfg
	if r.w.cfg.ColinmarcCalls {
		ctx = datatransfer.WithColinmarcVariants(ctx)
		cfg.HolderPrefix = colinmarcHolderPrefix
	}
	c, err := client.Open(cfg)
	if err != nil {
		return nil, err
	}

	writerCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, cancel)()
	wr := &writer{client: c, cancel: cancel, powerLosses: r.w.oracle.countPowerLosses()}
	if wr.Writer, err = open(writerCtx, c); err != nil {
		wr.abandon()
		return nil, err
	}
	return wr, nil
}

// attachWriter stores wr in f and, if Config.OnAck is set, looks up the file's inode ID.
func (r *opRun) attachWriter(ctx context.Context, f *file, wr *writer) error {
	f.writer = wr
	if r.w.cfg.OnAck == nil {
		return nil
	}

	status, err := wr.client.Stat(ctx, f.path)
	if err != nil {
		r.w.reportExistenceError(f.path, err)
		abandonWriter(f)
		return err
	}
	wr.fileID = status.ID
	return nil
}

// planCreate returns the options that create or overwrite f, and the state of the new, open file.
func (r *opRun) planCreate(f *file) (client.CreateOptions, state) {
	opt := client.CreateOptions{
		Mode:        new(fileMode),
		Overwrite:   f.state.exists,
		NoParents:   true,
		Replication: uint16(f.dir.Replication),
		BlockSize:   r.w.cfg.BlockSize,
	}
	created := state{exists: true, open: true}
	if f.dir.hasVariableReplication() {
		created.replication = f.dir.Replication
	}
	return opt, created
}

// tryWriteSmallFile atomically creates or overwrites f with size bytes, unless the cluster
// declines.
func (r *opRun) tryWriteSmallFile(ctx context.Context, f *file, size int) (done bool, err error) {
	opt, created := r.planCreate(f)
	data := generateData(r.rng, r.w.newUniqueName(), size)
	change := r.w.oracle.beginChange(fileUpdate{f, created.closedWithContent(data)})
	err = r.client.WriteFileAtomic(ctx, f.path, data, opt)
	if errors.Is(err, client.ErrNotAtomic) {
		r.w.oracle.endChange(change, Refused)
		return false, nil
	}

	r.w.oracle.endChange(change, classifyError(err))
	r.w.reportExistenceError(f.path, err)
	r.closeStaleWriter(ctx, f)
	if err != nil {
		f.replicationUnknown = true
		return false, err
	}

	r.w.addByteCounts(size, 0)
	if onAck := r.w.cfg.OnAck; onAck != nil {
		status, err := r.client.Stat(ctx, f.path)
		if err != nil {
			r.w.reportExistenceError(f.path, err)
			return true, err
		}
		onAck(Ack{
			Path:    f.path,
			FileID:  uint64(status.ID),
			Scheme:  f.dir.Scheme,
			Data:    data,
			Durable: true,
		})
	}
	return true, nil
}

// openForCreate creates or overwrites f, and leaves it open.
func (r *opRun) openForCreate(ctx context.Context, f *file) error {
	opt, created := r.planCreate(f)
	open := func(ctx context.Context, c *client.Client) (*client.Writer, error) {
		return c.Create(ctx, f.path, opt)
	}

	var wr *writer
	err := r.applyChange(func() (err error) {
		wr, err = r.newWriter(ctx, open)
		return err
	}, fileUpdate{f, created})
	r.closeStaleWriter(ctx, f)
	if err != nil {
		f.replicationUnknown = true // reads cannot show if an empty file was overwritten
		return err
	}
	return r.attachWriter(ctx, f, wr)
}

// openForAppend reopens the closed file f.
func (r *opRun) openForAppend(ctx context.Context, f *file) error {
	opt := client.AppendOptions{NewBlock: f.dir.Striped || r.rng.IntN(5) == 0}
	reopened := f.state
	reopened.open = true // even a failed append may have reopened the file
	r.w.oracle.setState(f, reopened)

	open := func(ctx context.Context, c *client.Client) (*client.Writer, error) {
		return c.Append(ctx, f.path, opt)
	}
	wr, err := r.newWriter(ctx, open)
	if err != nil {
		r.w.reportExistenceError(f.path, err)
		return err
	}

	seen := observation{exists: true, size: int(wr.Size())}
	r.w.recordViolation(reopened.check(f.path, seen, reopened.synced))
	return r.attachWriter(ctx, f, wr)
}

// postWriteAction selects what follows a write: nothing, hflush, hsync or close.
type postWriteAction int

const (
	endBuffered postWriteAction = iota // leave the data in the client's buffer
	endFlush
	endSync
	endClose
)

// pickFlushMode randomly chooses whether a write to f is left buffered, flushed or synced.
func (r *opRun) pickFlushMode(f *file) postWriteAction {
	if f.dir.Striped {
		return endBuffered // a striped file cannot be flushed
	}
	return []postWriteAction{endBuffered, endFlush, endFlush, endSync, endSync}[r.rng.IntN(5)]
}

// writeAndFinish writes data and then does the requested flush, sync or close, if any. It gives up
// when ctx is done.
func (r *opRun) writeAndFinish(ctx context.Context, wr *writer, data []byte, action postWriteAction) error {
	defer context.AfterFunc(ctx, wr.cancel)()
	written, err := wr.Write(data)
	if err != nil && r.w.cfg.ColinmarcCalls {
		err = writeAfterError(wr, data[written:], err)
	}

	isWritten := err == nil
	switch {
	case !isWritten:
	case action == endFlush:
		err = wr.Flush()
	case action == endSync:
		err = wr.Sync(r.rng.IntN(2) == 0)
	case action == endClose:
		err = wr.Close()
	}

	// The program's deferred Close follows any error. If only the first Close has failed, the
	// success of the second one acknowledges all bytes.
	if err != nil && r.w.cfg.ColinmarcCalls {
		if wr.Close() == nil && isWritten && action == endClose {
			return nil
		}
	}
	return err
}

// writeAfterError writes the rest of the data after a write has failed with err, and returns the
// last error, or nil if a write succeeds.
//
// It stops when a write accepts no bytes. colinmarc/hdfs has then discarded its block, and could
// be given the same one again. If a power failure had destroyed the replicas, later bytes would
// take the place of those that the program knows to have failed.
func writeAfterError(wr *writer, rest []byte, err error) error {
	for len(rest) > 0 {
		var written int
		if written, err = wr.Write(rest); written == 0 {
			break
		}
		rest = rest[written:]
	}
	return err
}

// isAcknowledgement reports whether the success of an action promises that the bytes are stored.
func (w *Workload) isAcknowledgement(action postWriteAction) bool {
	return action == endClose || (action != endBuffered && !w.cfg.ColinmarcCalls)
}

// write writes size bytes to the open file f and records what was acknowledged. After an error or a
// close, f has no writer.
func (r *opRun) write(ctx context.Context, f *file, size int, action postWriteAction) error {
	wr := f.writer

	// A reader may see the bytes before they are acknowledged, so update the oracle first.
	data := generateData(r.rng, r.w.newUniqueName(), size)
	expected := f.state
	expected.data = slices.Concat(expected.data, data)
	r.w.oracle.setState(f, expected)

	began := time.Now()
	if err := r.writeAndFinish(ctx, wr, data, action); err != nil {
		abandonWriter(f)
		return err
	}
	if !r.w.isAcknowledgement(action) {
		return nil
	}

	acknowledged := max(expected.flushed, expected.synced)
	expected.waiver = &Waiver{synced: len(expected.data), flushed: len(expected.data)}
	switch action {
	case endFlush:
		expected.flushed = len(expected.data)
		expected.powerLosses = wr.powerLosses
	case endSync:
		expected.synced = len(expected.data)
	case endClose:
		expected = expected.closedWithContent(expected.data)
		defer abandonWriter(f)
	}

	r.w.oracle.setState(f, expected)
	r.w.addByteCounts(len(expected.data)-acknowledged, 0)
	if onAck := r.w.cfg.OnAck; onAck != nil {
		onAck(Ack{
			Path:    f.path,
			FileID:  uint64(wr.fileID),
			Scheme:  f.dir.Scheme,
			Data:    expected.data,
			Durable: action != endFlush,
			Began:   began,
			Waiver:  expected.waiver,
		})
	}
	return nil
}

// writeAndClose writes size bytes to the open file f in up to three pieces, and closes it.
func (r *opRun) writeAndClose(ctx context.Context, f *file, size int) error {
	for pieces := r.rng.IntN(3); pieces > 0 && size > 0; pieces-- {
		piece := 1 + r.rng.IntN(size)
		if err := r.write(ctx, f, piece, r.pickFlushMode(f)); err != nil {
			return err
		}
		size -= piece
	}
	return r.write(ctx, f, size, endClose)
}

// closeStaleWriter closes f's writer, if any, after the file may have been deleted or replaced. The
// close is allowed to fail, but must not damage any file.
func (r *opRun) closeStaleWriter(ctx context.Context, f *file) {
	if f.writer != nil {
		_ = r.writeAndFinish(ctx, f.writer, nil, endClose)
		abandonWriter(f)
	}
}

func (r *opRun) writeNewFile(ctx context.Context, f *file, size int) error {
	if size%3 != 0 { // the other small files cover the ordinary protocol
		if done, err := r.tryWriteSmallFile(ctx, f, size); done || err != nil {
			return err
		}
	}
	if err := r.openForCreate(ctx, f); err != nil {
		return err
	}
	return r.writeAndClose(ctx, f, size)
}

func (r *opRun) createFile(ctx context.Context) error {
	if len(r.w.oracle.listFiles()) >= maxFiles {
		return r.overwriteFile(ctx)
	}
	f := r.claimNewFile(r.pickDir())
	return r.writeNewFile(ctx, f, r.pickWriteSize(f.dir))
}

// createSmallFiles writes files of one small block concurrently, through the same client.
func (r *opRun) createSmallFiles(ctx context.Context) error {
	if len(r.w.oracle.listFiles()) >= maxFiles {
		return r.overwriteFile(ctx)
	}

	errs := make([]error, 2+r.rng.IntN(2))
	var writes sync.WaitGroup
	for i := range errs {
		f := r.claimNewFile(r.pickDir())
		size := 1 + r.rng.IntN(2*checksumChunk)
		child := &opRun{session: r.session, w: r.w, rng: rand.New(rand.NewPCG(r.rng.Uint64(), 0))}
		writes.Go(func() { errs[i] = child.writeNewFile(ctx, f, size) })
	}
	writes.Wait()
	return cmp.Or(errs...)
}

func (r *opRun) overwriteFile(ctx context.Context) error {
	f, err := r.claimOrCreateFile(ctx, isAnyFile)
	if err != nil {
		return err
	}
	return r.writeNewFile(ctx, f, r.pickWriteSize(f.dir))
}

func (r *opRun) isBelowMaxSize(f *file) bool {
	return int64(len(f.state.data)) < maxFileBlocks*r.w.cfg.BlockSize
}

func (r *opRun) canAppend(f *file) bool { return isClosed(f) && r.isBelowMaxSize(f) }

func (r *opRun) appendToFile(ctx context.Context) error {
	f, err := r.claimOrCreateFile(ctx, r.canAppend)
	if err != nil {
		return err
	}
	if err := r.openForAppend(ctx, f); err != nil {
		return err
	}
	return r.writeAndClose(ctx, f, r.pickWriteSize(f.dir))
}

// openAndWrite creates or reopens a file, writes to it, and leaves it open.
func (r *opRun) openAndWrite(ctx context.Context) (*file, error) {
	var f *file
	if r.rng.IntN(2) == 0 {
		f = r.claimFile(r.canAppend)
	}
	begin := r.openForAppend
	if f == nil {
		f = r.claimNewFile(r.pickDir())
		begin = r.openForCreate
	}

	if err := begin(ctx, f); err != nil {
		return nil, err
	}
	return f, r.write(ctx, f, max(1, r.pickWriteSize(f.dir)), r.pickFlushMode(f))
}

// claimFileWithWriter reserves a file that is open for writing, opening one if necessary.
func (r *opRun) claimFileWithWriter(ctx context.Context) (*file, error) {
	if f := r.claimFile(func(f *file) bool { return f.writer != nil }); f != nil {
		return f, nil
	}
	return r.openAndWrite(ctx)
}

func (r *opRun) openWriter(ctx context.Context) error {
	_, err := r.openAndWrite(ctx)
	return err
}

func (r *opRun) writeToOpenFile(ctx context.Context) error {
	f, err := r.claimFileWithWriter(ctx)
	if err != nil {
		return err
	}
	end := r.pickFlushMode(f)
	if !r.isBelowMaxSize(f) {
		end = endClose
	}
	return r.write(ctx, f, max(1, r.pickWriteSize(f.dir)), end)
}

func (r *opRun) closeWriter(ctx context.Context) error {
	f, err := r.claimFileWithWriter(ctx)
	if err != nil {
		return err
	}
	return r.write(ctx, f, 0, endClose)
}

// closeAndAppend closes an open file and appends to it at once, as a program does with its log. If
// the close fails, the operation counts as skipped, so its outcome is that of the append.
func (r *opRun) closeAndAppend(ctx context.Context) error {
	f, err := r.claimFileWithWriter(ctx)
	if err != nil || r.write(ctx, f, 0, endClose) != nil {
		return errNoFile
	}
	if err := r.openForAppend(ctx, f); err != nil {
		return err
	}
	return r.writeAndClose(ctx, f, 1+r.rng.IntN(checksumChunk))
}

func (r *opRun) killWriter(ctx context.Context) error {
	f, err := r.claimFileWithWriter(ctx)
	if err != nil {
		return err
	}
	abandonWriter(f)
	return nil
}

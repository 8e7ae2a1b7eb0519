package client

import (
	"context"
	"slices"
	"time"

	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// The servers must not depend on what only this client does. So that the simulation can check that,
// a Writer that is opened under datatransfer.WithHadoopVariants makes the calls of Hadoop 3.4:
//
//	                    this client                      Hadoop's
//	pipeline setup      announces the block's length     announces the block size
//	failed creation     abandons the block               with min-replication set, creates it again
//	                                                     on the others, with a new generation stamp
//	write after flush   sends only the new bytes         sends the partial chunk again
//	idle recovery       keeps the number of replicas     may settle for fewer
//	failed DataNode     replaces it if it can, or        below a replication of 3, goes on; else may
//	                    takes it back later              need a replacement, for which the NameNode waits
//	failed close        finalizes each replica itself    finalizes them through a pipeline
//
// Both send the same lengths in fsync, updatePipeline, addBlock and complete.
//
// Under datatransfer.WithNativeVariants, a Writer differs from that as hdfs-native does:
//
//	append   keeps the generation stamp and the pipeline, as does colinmarc/hdfs
//	flush    always sends the length to the NameNode
//	abort    calls complete without a block, like the second close of a failed stream
//
// Under datatransfer.WithColinmarcVariants, a Writer of a replicated file makes the calls of
// colinmarc/hdfs 2.4:
//
//	append            keeps the generation stamp and the pipeline
//	addBlock          is not retried, and only the first call names the previous block
//	failed creation   keeps the block, and tries the same DataNodes again in the next write
//	failed DataNode   ends the stream, without a pipeline recovery
//	write             can be repeated, and at the end of the block calls addBlock whatever has
//	                  become of the stream
//	flush, sync       send the buffered bytes, but wait for no acknowledgement
//	close             can be repeated, and then calls complete whatever has become of the stream

// keepPartialChunk saves the incomplete chunk in which pkt ends, for the next packet to repeat.
// The chunk in which an append begins is never repeated.
func (b *blockWriter) keepPartialChunk(pkt *packet) {
	chunkSize := int(b.settings.sum.BytesPer)
	if pkt.filled > 0 && pkt.header.Offset%int64(chunkSize) == 0 {
		b.partialChunk = slices.Clone(pkt.data[pkt.filled-pkt.filled%chunkSize : pkt.filled])
	}
}

// retryCreateWithout sets up the pipeline of a new block without the DataNode that has failed, if
// at least two others remain. It reports whether that has succeeded.
func (b *blockWriter) retryCreateWithout(badNodeIndex int) bool {
	nodes := b.nodes
	if len(nodes) < 3 {
		return false
	}

	b.nodes = slices.Delete(slices.Clone(nodes), badNodeIndex, badNodeIndex+1)
	genStamp, err := b.fetchNewGenStamp()
	if err == nil {
		b.ref.GenStamp = genStamp // also in the updatePipeline or abandonBlock that follows
		_, err = b.openPipeline(genStamp, datatransfer.StageSetupCreate)
	}
	if err == nil {
		err = b.updatePipeline(genStamp)
	}

	if err != nil {
		b.abandon()
		b.nodes = nodes
	}
	return err == nil
}

// reopenWithSameGenStamp sets up the pipeline of an append without a call to the NameNode.
func (w *Writer) reopenWithSameGenStamp(b *blockWriter) error {
	if _, err := b.openPipeline(b.ref.GenStamp, datatransfer.StageSetupAppend); err != nil {
		return err
	}
	b.stage, w.block = datatransfer.StageStreaming, b
	return nil
}

// sendStrayComplete asks the NameNode to close the file, although its last block is unfinished.
func (w *Writer) sendStrayComplete() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(w.ctx), time.Second)
	defer cancel()
	req := &hdfspb.CompleteRequest{Src: &w.path, ClientName: &w.c.holder, FileId: new(uint64(w.file))}
	_, _ = w.c.callRPCReturningBool(ctx, "complete", req) // only its effect on the file matters
}

// writeWithoutRecovery is the write of colinmarc/hdfs, which remembers no error. It finishes a full
// block only when more bytes follow.
func (w *Writer) writeWithoutRecovery(p []byte) (done int, err error) {
	for done < len(p) {
		if err := w.prepareBlockWithoutRecovery(); err != nil {
			return done, err
		}

		// A failed stream still counts the bytes that it is given.
		b := w.block
		if b.pipe == nil {
			lost := min(int64(len(p)-done), w.blockSize-b.length())
			b.pos += lost
			return done + int(lost), dfs.Errorf(dfs.Unavailable, "the pipeline of %s has failed", w.path)
		}

		n, err := b.write(p[done:])
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// prepareBlockWithoutRecovery makes w.block a block that is not full, and whose pipeline has been
// set up. That pipeline may have failed since.
func (w *Writer) prepareBlockWithoutRecovery() error {
	if w.block != nil && w.block.length() == w.blockSize {
		if err := w.finishBlockWithoutRecovery(); err != nil {
			return err
		}
	}

	switch b := w.block; {
	case w.partial != nil:
		if err := w.reopenLastBlockForAppend(w.partial); err != nil {
			return err
		}
		w.blockOffset -= w.partial.Length
		w.partial = nil
	case b == nil:
		defer func() { w.last = nil }() // only the first attempt names the previous block
		return w.allocateBlockAndOpenPipeline(failedNodes{})
	case b.stage == datatransfer.StageSetupCreate:
		if _, err := b.openPipeline(b.ref.GenStamp, datatransfer.StageSetupCreate); err != nil {
			return err
		}
		b.stage = datatransfer.StageStreaming
	}
	return nil
}

// finishBlockWithoutRecovery ends a block as colinmarc/hdfs does. Only the first call that meets a
// failed stream returns its error. The next one takes the block for finished, with all bytes that
// the application has written to it.
func (w *Writer) finishBlockWithoutRecovery() error {
	if w.block.pipe != nil {
		if err := w.block.finishBlock(); err != nil {
			return err
		}
	}
	if _, err := w.block.fetchNewGenStamp(); err != nil { // that client never uses the result
		return err
	}
	w.recordFinishedBlock()
	return nil
}

// flushWithoutAcks is the flush of colinmarc/hdfs, which promises nothing.
func (w *Writer) flushWithoutAcks() error {
	if w.block == nil || w.block.cur == nil {
		return nil
	}
	return w.block.sendCurrentPacket(false)
}

// closeWithoutRecovery is the close of colinmarc/hdfs, which can be repeated.
func (w *Writer) closeWithoutRecovery() error {
	if w.block != nil {
		if err := w.finishBlockWithoutRecovery(); err != nil {
			return err
		}
	}

	req := &hdfspb.CompleteRequest{Src: &w.path, ClientName: &w.c.holder, FileId: new(uint64(w.file))}
	if w.last != nil {
		req.Last = hdfsconv.ExtendedBlockToProto(w.blockPoolID(), *w.last)
		w.last = nil // only the first attempt names the block
	}
	done, err := w.c.callRPCReturningBool(w.ctx, "complete", req)
	if err != nil {
		return err
	}
	if !done {
		return dfs.Errorf(dfs.NotReplicatedYet, "the last block of %s has no finalized replica", w.path)
	}

	w.releaseResources()
	return nil
}

package op

// targetChunkBytes is the size at which an fsimage chunk is written out.
const targetChunkBytes = 1 << 20

// ChunkEmitter writes one fsimage chunk. The bytes are valid only during the call.
type ChunkEmitter = func(chunk []byte) error

// ChunkWriter groups records into chunks of about targetChunkBytes. An image checksums, compresses
// and decodes each chunk separately.
type ChunkWriter struct {
	Coder Coder
	Emit  ChunkEmitter
	Err   error
}

// EndRecord must be called after each record is encoded. It emits the current chunk once full.
func (w *ChunkWriter) EndRecord() {
	if len(w.Coder.Data) >= targetChunkBytes {
		w.Flush()
	}
}

// Flush emits any buffered records as a chunk.
func (w *ChunkWriter) Flush() {
	if w.Err == nil && len(w.Coder.Data) > 0 {
		w.Err = w.Emit(w.Coder.Data)
	}
	w.Coder.Data = w.Coder.Data[:0]
}

package importer

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/inode"
)

// Inodes are most of the work, so one goroutine decodes batches of them while another adds them to
// the namespace. Reading them in runs of IDs puts siblings next to each other. That saves cache
// misses, here and in the NameNode, and makes the new fsimage smaller.
const (
	inodesPerBatch = 512
	inodeBatches   = 8
)

// inodeBatch holds decoded inodes. Its slices are reused.
type inodeBatch struct {
	first  int // the position of inodes[0] in the order of reading
	inodes []decodedInode
	names  []byte
	blocks []dfs.Block
}

type decodedInode struct {
	id     uint64
	name   []byte
	blocks []dfs.Block
	writer *namespace.Writer
	attrs  namespace.Attrs
}

func (c *converter) loadInodes(img *format.Image) error {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()

	empty := make(chan *inodeBatch, inodeBatches)
	full := make(chan *inodeBatch, inodeBatches)
	for range inodeBatches {
		empty <- new(inodeBatch)
	}

	var addErr, decodeErr error
	go func() {
		defer close(full)
		decodeErr = c.decodeInodes(ctx, img, empty, full)
	}()

	// After an error, keep recycling batches, so that the decoder does not block before it sees the
	// cancellation.
	count := c.startStep("loading inodes", img.NumInodes)
	for batch := range full {
		if addErr == nil {
			addErr = cmp.Or(c.addInodes(img, batch), count(len(batch.inodes)))
		}
		if addErr != nil {
			cancel()
		}
		empty <- batch
	}
	return cmp.Or(addErr, decodeErr)
}

// decodeInodes fills batches with the image's inodes. It uses the converter's maps, but not its
// builder.
func (c *converter) decodeInodes(
	ctx context.Context, img *format.Image, empty <-chan *inodeBatch, full chan<- *inodeBatch,
) error {
	batch := <-empty
	send := func() {
		next := batch.first + len(batch.inodes)
		full <- batch
		batch = <-empty
		*batch = inodeBatch{
			first:  next,
			inodes: batch.inodes[:0],
			names:  batch.names[:0],
			blocks: batch.blocks[:0],
		}
	}

	err := img.ReadInodesInRuns(func(in *format.Inode) error {
		if err := c.appendInode(batch, in); err != nil {
			return inodeError(in, err)
		}
		if len(batch.inodes) < inodesPerBatch {
			return nil
		}
		send()
		return ctx.Err()
	})
	if err == nil {
		send()
	}
	return err
}

func (c *converter) appendInode(batch *inodeBatch, in *format.Inode) error {
	id := uint64(in.ID)
	batch.names = append(batch.names, in.Name...)
	batch.blocks = append(batch.blocks, in.Blocks...)
	batch.inodes = append(batch.inodes, decodedInode{
		id:     id,
		name:   batch.names[len(batch.names)-len(in.Name):],
		blocks: batch.blocks[len(batch.blocks)-len(in.Blocks):],
	})

	decoded := &batch.inodes[len(batch.inodes)-1]
	if in.UnderConstruction {
		decoded.writer = &namespace.Writer{Holder: in.ClientName, Machine: in.ClientMachine}
	}
	if in.Type == format.Symlink {
		c.symlinks[id] = string(in.Target)
	}

	// The reader reuses the memory of in for the next inode, so the batch needs its own copies.
	err := c.convertAttrs(&decoded.attrs, id, in)
	decoded.attrs.ACL = slices.Clone(decoded.attrs.ACL)
	decoded.attrs.XAttrs = inode.CloneXAttrs(decoded.attrs.XAttrs)
	return err
}

func (c *converter) addInodes(img *format.Image, batch *inodeBatch) error {
	for i := range batch.inodes {
		decoded := &batch.inodes[i]
		name := inode.UnsafeString(decoded.name)
		if err := c.b.AddInode(decoded.id, name, &decoded.attrs, decoded.blocks, decoded.writer); err != nil {
			return locateInodeError(img, batch.first+i, err)
		}
	}
	return nil
}

// locateInodeError reads up to the inode at the given position again, to add its offset to err.
func locateInodeError(img *format.Image, position int, err error) error {
	located := img.ReadInodesInRuns(func(in *format.Inode) error {
		if position == 0 {
			return inodeError(in, err)
		}
		position--
		return nil
	})
	return cmp.Or(located, err)
}

func inodeError(in *format.Inode, err error) error {
	return fmt.Errorf("inode %d (%.100q): %w", in.ID, in.Name, err)
}

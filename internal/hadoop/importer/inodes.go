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
	empty, full := make(chan *inodeBatch, inodeBatches), make(chan *inodeBatch, inodeBatches)
	for range inodeBatches {
		empty <- new(inodeBatch)
	}
	var addErr, decodeErr error
	go func() {
		defer close(full)
		decodeErr = c.decodeInodes(ctx, img, empty, full)
	}()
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
func (c *converter) decodeInodes(ctx context.Context, img *format.Image, empty <-chan *inodeBatch, full chan<- *inodeBatch) error {
	b := <-empty
	send := func() {
		next := b.first + len(b.inodes)
		full <- b
		b = <-empty
		*b = inodeBatch{next, b.inodes[:0], b.names[:0], b.blocks[:0]}
	}
	err := img.ReadInodesInRuns(func(in *format.Inode) error {
		if err := c.appendInode(b, in); err != nil {
			return inodeError(in, err)
		}
		if len(b.inodes) < inodesPerBatch {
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

func (c *converter) appendInode(b *inodeBatch, in *format.Inode) error {
	id := uint64(in.ID)
	b.names = append(b.names, in.Name...)
	b.blocks = append(b.blocks, in.Blocks...)
	b.inodes = append(b.inodes, decodedInode{
		id:     id,
		name:   b.names[len(b.names)-len(in.Name):],
		blocks: b.blocks[len(b.blocks)-len(in.Blocks):],
	})
	d := &b.inodes[len(b.inodes)-1]
	if in.UnderConstruction {
		d.writer = &namespace.Writer{Holder: in.ClientName, Machine: in.ClientMachine}
	}
	if in.Type == format.Symlink {
		c.symlinks[id] = string(in.Target)
	}
	err := c.convertAttrs(&d.attrs, id, in)
	d.attrs.ACL, d.attrs.XAttrs = slices.Clone(d.attrs.ACL), inode.CloneXAttrs(d.attrs.XAttrs)
	return err
}

func (c *converter) addInodes(img *format.Image, b *inodeBatch) error {
	for i := range b.inodes {
		d := &b.inodes[i]
		if err := c.b.AddInode(d.id, inode.UnsafeString(d.name), &d.attrs, d.blocks, d.writer); err != nil {
			return locateInodeError(img, b.first+i, err)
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

package backup

import (
	"context"
	"errors"
	"io/fs"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// captureOpenFiles makes the next snapshot of the source hold the flushed bytes of its open files.
// It returns the files for which it could not, and prints why.
func (b *backupCreator) captureOpenFiles(ctx context.Context) (incomplete []string, err error) {
	unknown, err := b.logFlushedLengths(ctx)
	if !errors.Is(err, errors.ErrUnsupported) {
		for _, file := range unknown {
			b.logf("cannot get the length of %s: %s", file.Path, file.Reason)
			incomplete = append(incomplete, file.Path)
		}
		return incomplete, err
	}

	incomplete, err = b.findGrowingFiles(ctx, b.request.Path)
	if len(incomplete) > 0 {
		b.logf("a full backup of open files needs the superuser, and a NameNode of Redoubt 0.6.0 or later")
	}
	return incomplete, err
}

// findGrowingFiles returns the files below dir that may have flushed bytes beyond the NameNode's
// length. It walks the tree, because only the superuser may list open files.
func (b *backupCreator) findGrowingFiles(ctx context.Context, dir string) (files []string, err error) {
	if cli.CheckWalkDepth(dir) != nil {
		return nil, nil // the copy fails there, with a better message
	}

	for last := ""; ; {
		page, err := b.c.ListPage(ctx, dir, last, true)
		if errors.Is(err, fs.ErrNotExist) {
			return files, nil // a client has deleted or renamed dir during the walk
		}
		if err != nil {
			return nil, err
		}

		for i := range page.Entries {
			entry := &page.Entries[i]
			last = entry.Name
			if entry.Type == dfs.TypeDirectory {
				below, err := b.findGrowingFiles(ctx, joinPath(dir, entry.Name))
				if err != nil {
					return nil, err
				}
				files = append(files, below...)
			} else if canBeFlushed(entry.Blocks) {
				files = append(files, joinPath(dir, entry.Name))
			}
		}
		if page.Remaining == 0 || len(page.Entries) == 0 {
			return files, nil
		}
	}
}

// canBeFlushed reports whether a file is open, replicated and has a block.
func canBeFlushed(file *dfs.LocatedBlocks) bool {
	return file != nil && file.UnderConstruction && file.Last != nil && file.ECPolicy == nil
}

package admin

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/commands/cli"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// exactLengthTimeout limits the wait for a DataNode's next sweep of its quarantine. Until then, the
// NameNode may list only an upper bound of a replica's length.
const exactLengthTimeout = 30 * time.Second

// resolveLength runs fs debug resolveLength.
func resolveLength(ctx context.Context, e *cli.Env, opts map[string]string) int {
	pathArg := opts["-path"]
	if pathArg == "" {
		fmt.Fprintln(e.Stderr, "You must supply a -path argument to resolveLength.")
		return cli.ExitFailed
	}

	a, err := openAdminSession(e, pathArg)
	if err == nil {
		defer a.close()
		_, discard := opts[discardFlag]
		err = a.resolveUnprovenBlocks(ctx, pathArg, discard)
	}
	if err != nil {
		e.PrintError("resolveLength", err)
		return cli.ExitFailed
	}
	return 0
}

// resolveUnprovenBlocks resolves each unproven block of a file, or of the files below a directory.
func (a *adminSession) resolveUnprovenBlocks(ctx context.Context, pathArg string, discard bool) error {
	path, err := a.resolvePath(pathArg)
	if err != nil {
		return err
	}

	// Poll until the listed lengths are exact, unless the extra bytes will be discarded.
	waitCtx, cancel := context.WithTimeout(ctx, exactLengthTimeout)
	defer cancel()
	listBlocks := func(c *control.AdminClient) ([]protocol.UnprovenBlock, error) {
		return c.ListUnprovenBlocks(ctx, path)
	}
	var blocks []protocol.UnprovenBlock
	for {
		blocks, err = callActiveNameNode(ctx, a, listBlocks)
		if err != nil || discard || a.areLengthsExact(waitCtx, blocks) {
			break
		}
		if backoff.Sleep(waitCtx, time.Second) != nil {
			break
		}
	}

	if err == nil && len(blocks) == 0 {
		fmt.Fprintf(a.out, "No length in %s is unproven.\n", pathArg)
	}
	for _, block := range blocks {
		err = errors.Join(err, a.resolveUnprovenBlock(ctx, &block, discard))
	}
	return err
}

// areLengthsExact reports whether the last byte of every longer replica can be read.
func (a *adminSession) areLengthsExact(ctx context.Context, blocks []protocol.UnprovenBlock) bool {
	for _, block := range blocks {
		for _, replica := range block.Longer {
			if a.c.Admin().CopyReplica(ctx, io.Discard, &replica, replica.Length-1) != nil {
				return false
			}
		}
	}
	return true
}

// resolveUnprovenBlock restores or discards the extra bytes of a block, and then asks the NameNode
// to accept its length. It fails if it could do neither.
func (a *adminSession) resolveUnprovenBlock(
	ctx context.Context, block *protocol.UnprovenBlock, discard bool,
) error {
	req := &control.AcceptBlockLengthRequest{Block: block.ID, Discard: discard}
	if !discard && len(block.Longer) > 0 {
		if err := a.restoreLongerReplicas(ctx, block); err != nil {
			return err
		}
		req.Restored = block.Longer[0].Length
	}

	// If the awaited DataNodes have reported since the listing, block.Longer lacks their replicas.
	awaited := block.Awaited
	if discard || len(awaited) == 0 {
		var err error
		awaited, err = callActiveNameNode(ctx, a, func(c *control.AdminClient) ([]string, error) {
			return c.AcceptBlockLength(ctx, req)
		})
		if err != nil {
			return err
		}
	}
	if len(awaited) == 0 {
		fmt.Fprintf(a.out, "The length of %s is final.\n", block.Path)
		return nil
	}

	msg := fmt.Sprintf("The length of %s stays unproven until these DataNodes have reported: %s. Start them, "+
		"or decommission those that are lost. To give up any bytes that only they have, give %s.",
		block.Path, strings.Join(awaited, ", "), discardFlag)
	if req.Restored == 0 {
		return errors.New(msg)
	}
	fmt.Fprintln(a.out, msg)
	return nil
}

// restoreLongerReplicas restores the longest replica of each generation stamp. If the block has had
// several unproven recoveries, they hold the bytes of different writers.
func (a *adminSession) restoreLongerReplicas(ctx context.Context, block *protocol.UnprovenBlock) error {
	isRestored := map[dfs.GenStamp]bool{}
	for _, replica := range block.Longer {
		if isRestored[replica.GenStamp] {
			continue
		}
		if err := a.restoreLongerReplica(ctx, block, &replica); err != nil {
			return err
		}
		isRestored[replica.GenStamp] = true
	}
	return nil
}

// restoreLongerReplica appends the extra bytes of a replica to its file. If the file has changed, so
// that they no longer continue it, it stores them in a new file beside it.
func (a *adminSession) restoreLongerReplica(
	ctx context.Context, block *protocol.UnprovenBlock, replica *dfs.LocatedBlock,
) error {
	status, err := a.c.Stat(ctx, block.Path)
	if err != nil {
		return err
	}

	// Find out whether the file still has the replica's bytes, as far as both reach.
	rawPath := "/.reserved/raw" + block.Path // a replica of an encrypted file holds ciphertext
	overlap := *replica
	overlap.Length = min(replica.Length, status.Length-block.Offset)
	isSame := overlap.Length >= block.Length
	if isSame {
		var from int64
		if status.Encryption != nil { // ciphertext is readable nowhere else, whatever precedes it now
			from = block.Length
		}
		if isSame, err = a.compareWithReplica(ctx, rawPath, &overlap, from); err != nil {
			return err
		}
	}

	target := block.Path
	start := block.Offset + block.Length
	last := block.Offset + replica.Length - 1
	switch {
	case isSame && overlap.Length == replica.Length:
		return nil
	case isSame:
		start = status.Length
		err = a.appendReplica(ctx, rawPath, replica, overlap.Length)
	case status.Encryption != nil && replica.GenStamp != block.Longer[0].GenStamp:
		err = fmt.Errorf("%s holds another writer's version of the encrypted file %s, which cannot be "+
			"stored beside it. The replica is kept until you give %s", replica.Block, block.Path, discardFlag)
	case status.Encryption != nil:
		err = fmt.Errorf("the encrypted file %s has changed since its recovery. "+
			"Copy it, truncate it to %d bytes, and try again", block.Path, start)
	default:
		// The name determines the content, so a later run never replaces the file with fewer bytes.
		target = fmt.Sprintf("%s.%s.%d-%d", block.Path, replica.Block, start, last)
		err = a.saveReplica(ctx, target, replica, block.Length)
	}

	if err == nil {
		fmt.Fprintf(a.out, "Restored bytes %d to %d of %s to %s.\n", start, last, block.Path, target)
	}
	return err
}

// appendReplica appends the bytes of a replica to a file. from is an offset in the replica.
func (a *adminSession) appendReplica(
	ctx context.Context, path string, replica *dfs.LocatedBlock, from int64,
) error {
	out, err := a.c.Append(ctx, path, client.AppendOptions{})
	if err != nil {
		return err
	}
	return errors.Join(a.c.Admin().CopyReplica(ctx, out, replica, from), out.Close())
}

// saveReplica is like appendReplica, but creates or replaces the file atomically.
func (a *adminSession) saveReplica(
	ctx context.Context, path string, replica *dfs.LocatedBlock, from int64,
) error {
	temp := path + "._COPYING_"
	out, err := a.c.Create(ctx, temp, client.CreateOptions{Mode: new(dfs.Mode(0o600)), Overwrite: true})
	if err != nil {
		return err
	}

	if err = errors.Join(a.c.Admin().CopyReplica(ctx, out, replica, from), out.Close()); err == nil {
		err = a.c.Rename(ctx, temp, path, client.RenameOptions{Overwrite: true})
	}
	if err != nil {
		_, _ = a.c.Delete(ctx, temp, false) // otherwise the next run overwrites it
	}
	return err
}

// compareWithReplica reports whether a file has the same bytes as a replica of one of its blocks.
// from is the offset in the replica at which the comparison starts.
func (a *adminSession) compareWithReplica(
	ctx context.Context, path string, replica *dfs.LocatedBlock, from int64,
) (bool, error) {
	if from == replica.Length {
		return true, nil
	}

	file, err := a.c.Open(ctx, path)
	if err != nil {
		return false, err
	}
	defer file.Close()

	inFile, inReplica := sha256.New(), sha256.New()
	section := io.NewSectionReader(file, replica.Offset+from, replica.Length-from)
	if _, err := io.Copy(inFile, section); err != nil {
		return false, nil // the block is missing if no replica took part in its recovery
	}
	if err := a.c.Admin().CopyReplica(ctx, inReplica, replica, from); err != nil {
		return false, err
	}
	return bytes.Equal(inFile.Sum(nil), inReplica.Sum(nil)), nil
}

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
	typed := opts["-path"]
	if typed == "" {
		fmt.Fprintln(e.Stderr, "You must supply a -path argument to resolveLength.")
		return cli.ExitFailed
	}
	a, err := openAdminSession(e, typed)
	if err == nil {
		defer a.close()
		_, discard := opts[discardFlag]
		err = a.resolveUnprovenBlocks(ctx, typed, discard)
	}
	if err != nil {
		e.PrintError("resolveLength", err)
		return cli.ExitFailed
	}
	return 0
}

// resolveUnprovenBlocks resolves each unproven block of a file, or of the files below a directory.
func (a *adminSession) resolveUnprovenBlocks(ctx context.Context, typed string, discard bool) error {
	path, err := a.resolvePath(typed)
	if err != nil {
		return err
	}
	wait, cancel := context.WithTimeout(ctx, exactLengthTimeout)
	defer cancel()
	var blocks []protocol.UnprovenBlock
	for {
		blocks, err = callActiveNameNode(ctx, a, func(c *control.AdminClient) ([]protocol.UnprovenBlock, error) {
			return c.ListUnprovenBlocks(ctx, path)
		})
		if err != nil || discard || a.areLengthsExact(wait, blocks) || backoff.Sleep(wait, time.Second) != nil {
			break
		}
	}
	if err == nil && len(blocks) == 0 {
		fmt.Fprintf(a.out, "No length in %s is unproven.\n", typed)
	}
	for _, b := range blocks {
		err = errors.Join(err, a.resolveUnprovenBlock(ctx, &b, discard))
	}
	return err
}

// areLengthsExact reports whether the last byte of every longer replica can be read.
func (a *adminSession) areLengthsExact(ctx context.Context, blocks []protocol.UnprovenBlock) bool {
	for _, b := range blocks {
		for _, replica := range b.Longer {
			if a.c.Admin().CopyReplica(ctx, io.Discard, &replica, replica.Length-1) != nil {
				return false
			}
		}
	}
	return true
}

// resolveUnprovenBlock restores or discards the extra bytes of a block, and then asks the NameNode
// to accept its length. It fails if it could do neither.
func (a *adminSession) resolveUnprovenBlock(ctx context.Context, b *protocol.UnprovenBlock, discard bool) error {
	req := &control.AcceptBlockLengthRequest{Block: b.ID, Discard: discard}
	if !discard && len(b.Longer) > 0 {
		if err := a.restoreLongerReplicas(ctx, b); err != nil {
			return err
		}
		req.Restored = b.Longer[0].Length
		for _, replica := range b.Longer {
			req.Replicas = append(req.Replicas, replica.Block)
		}
	}
	awaited := b.Awaited // if they have reported since, b.Longer lacks their replicas
	if discard || len(awaited) == 0 {
		var err error
		awaited, err = callActiveNameNode(ctx, a, func(c *control.AdminClient) ([]string, error) { return c.AcceptBlockLength(ctx, req) })
		if err != nil {
			return err
		}
	}
	if len(awaited) == 0 {
		fmt.Fprintf(a.out, "The length of %s is final.\n", b.Path)
		return nil
	}
	msg := fmt.Sprintf("The length of %s stays unproven until these DataNodes have reported: %s. Start them, "+
		"or decommission those that are lost. To give up any bytes that only they have, give %s.", b.Path, strings.Join(awaited, ", "), discardFlag)
	if req.Restored == 0 {
		return errors.New(msg)
	}
	fmt.Fprintln(a.out, msg)
	return nil
}

// restoreLongerReplicas restores the longest replica of each generation stamp. If the block has had
// several unproven recoveries, they hold the bytes of different writers.
func (a *adminSession) restoreLongerReplicas(ctx context.Context, b *protocol.UnprovenBlock) error {
	isRestored := map[dfs.GenStamp]bool{}
	for _, replica := range b.Longer {
		if isRestored[replica.GenStamp] {
			continue
		}
		if err := a.restoreLongerReplica(ctx, b, &replica); err != nil {
			return err
		}
		isRestored[replica.GenStamp] = true
	}
	return nil
}

// restoreLongerReplica appends the extra bytes of a replica to its file. If the file no longer ends
// where those bytes begin, it stores them in a new file beside it, which is named after the replica.
func (a *adminSession) restoreLongerReplica(ctx context.Context, b *protocol.UnprovenBlock, replica *dfs.LocatedBlock) error {
	path := b.Path
	status, err := a.c.Stat(ctx, path)
	if err != nil {
		return err
	}
	raw := "/.reserved/raw" + path // a replica of an encrypted file holds ciphertext
	restored, err := a.measureRestoredLength(ctx, raw, b, replica, status.Length)
	if err != nil || restored == replica.Length {
		return err
	}
	var w *client.Writer
	target, start := path, b.Offset+b.Length
	switch {
	case status.Length == b.Offset+restored:
		start = status.Length
		w, err = a.c.Append(ctx, raw, client.AppendOptions{})
	case status.Encryption != nil && replica.GenStamp != b.Longer[0].GenStamp:
		err = fmt.Errorf("%s holds another writer's version of the encrypted file %s, which cannot be "+
			"stored beside it. The replica is kept until you give %s", replica.Block, path, discardFlag)
	case status.Encryption != nil:
		err = fmt.Errorf("the encrypted file %s has changed since its recovery. "+
			"Copy it, truncate it to %d bytes, and try again", path, start)
	default:
		target = path + "." + replica.Block.String()
		w, err = a.c.Create(ctx, target, client.CreateOptions{Mode: new(dfs.Mode(0o600)), Overwrite: true})
	}
	if err != nil {
		return err
	}
	if err := errors.Join(a.c.Admin().CopyReplica(ctx, w, replica, start-b.Offset), w.Close()); err != nil {
		return err
	}
	fmt.Fprintf(a.out, "Restored bytes %d to %d of %s to %s.\n", start, b.Offset+replica.Length-1, path, target)
	return nil
}

// measureRestoredLength returns how many bytes of a longer replica the file has. That is more than
// b.Length if some have already been appended.
func (a *adminSession) measureRestoredLength(
	ctx context.Context, path string, b *protocol.UnprovenBlock, replica *dfs.LocatedBlock, fileLength int64,
) (int64, error) {
	overlap := *replica
	overlap.Length = min(overlap.Length, fileLength-b.Offset)
	if overlap.Length <= b.Length {
		return b.Length, nil
	}
	f, err := a.c.Open(ctx, path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	inFile, inReplica := sha256.New(), sha256.New()
	if _, err := io.Copy(inFile, io.NewSectionReader(f, b.Offset+b.Length, overlap.Length-b.Length)); err != nil {
		return b.Length, nil // the block is missing if no replica took part in its recovery
	}
	if err := a.c.Admin().CopyReplica(ctx, inReplica, &overlap, b.Length); err != nil {
		return 0, err
	}
	if !bytes.Equal(inFile.Sum(nil), inReplica.Sum(nil)) {
		return b.Length, nil
	}
	return overlap.Length, nil
}

package admin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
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

// restoreLongerReplicas restores the extra bytes of each generation stamp. If the block has had
// several unproven recoveries, they come from different writers.
func (a *adminSession) restoreLongerReplicas(ctx context.Context, b *protocol.UnprovenBlock) (err error) {
	isRestored := map[dfs.GenStamp]bool{}
	for _, replica := range b.Longer {
		if !isRestored[replica.GenStamp] {
			isRestored[replica.GenStamp] = true
			isOther := func(r dfs.LocatedBlock) bool { return r.GenStamp != replica.GenStamp }
			err = errors.Join(err, a.restoreIntactRanges(ctx, b, slices.DeleteFunc(slices.Clone(b.Longer), isOther)))
		}
	}
	return err
}

// intactRange is a range of a longer replica that matches its checksums.
type intactRange struct {
	dfs.ByteRange
	replica dfs.LocatedBlock
}

// restoreIntactRanges restores each extra byte that can be read from one of the copies of a replica,
// which are sorted longest first. It then fails if any bytes remain.
func (a *adminSession) restoreIntactRanges(ctx context.Context, b *protocol.UnprovenBlock, copies []dfs.LocatedBlock) error {
	ranges, readErr := a.listIntactRanges(ctx, copies, b.Length)
	next, unreadable := b.Length, copies[0].Length-b.Length
	followsGap := false
	for _, r := range ranges {
		from := max(next, r.Start)
		if from >= r.End {
			continue
		}
		r.replica.Length = r.End
		followsGap = followsGap || from > next
		if err := a.restoreLongerReplica(ctx, b, &r.replica, from, followsGap); err != nil {
			return err
		}
		next = r.End
		unreadable -= r.End - from
	}
	if unreadable == 0 {
		return nil
	}
	return errors.Join(readErr, fmt.Errorf("%d of the extra bytes of %s in %s are corrupt or cannot be read now, and any others "+
		"have been restored. The replica is kept until you give %s", unreadable, b.Path, copies[0].Block, discardFlag))
}

// listIntactRanges returns the intact ranges of the copies from an offset on, ordered by their start,
// and the errors that have cut a listing short.
func (a *adminSession) listIntactRanges(ctx context.Context, copies []dfs.LocatedBlock, from int64) (list []intactRange, failure error) {
	for _, replica := range copies {
		ranges, err := a.c.Admin().ListIntactRanges(ctx, &replica, from)
		failure = errors.Join(failure, err)
		fullChunks := replica.Length - replica.Length%dfs.BytesPerChecksum
		if err != nil && ranges == nil && fullChunks > from {
			replica.Length = fullChunks // a DataNode refuses the whole read if the partial chunk is corrupt
			ranges, _ = a.c.Admin().ListIntactRanges(ctx, &replica, from)
		}
		for _, r := range ranges {
			list = append(list, intactRange{r, replica})
		}
		if slices.Contains(ranges, dfs.ByteRange{Start: from, End: copies[0].Length}) {
			break
		}
	}
	slices.SortStableFunc(list, func(x, y intactRange) int {
		return cmp.Or(cmp.Compare(x.Start, y.Start), cmp.Compare(y.End, x.End))
	})
	return list, failure
}

// restoreLongerReplica appends the bytes of a replica to its file, from an offset in the replica. If
// they do not continue the file, as when it has changed or they follow a gap of unreadable bytes, it
// stores them in a new file beside it.
func (a *adminSession) restoreLongerReplica(
	ctx context.Context, b *protocol.UnprovenBlock, replica *dfs.LocatedBlock, from int64, followsGap bool,
) error {
	status, err := a.c.Stat(ctx, b.Path)
	if err != nil {
		return err
	}
	raw := "/.reserved/raw" + b.Path // a replica of an encrypted file holds ciphertext
	overlap := *replica
	overlap.Length = min(replica.Length, status.Length-b.Offset)
	isSame := !followsGap && overlap.Length >= from
	if isSame {
		var first int64
		if status.Encryption != nil { // ciphertext is readable nowhere else, whatever precedes it now
			first = from
		}
		if isSame, err = a.compareWithReplica(ctx, raw, &overlap, first); err != nil {
			return err
		}
	}
	target, start, last := b.Path, b.Offset+from, b.Offset+replica.Length-1
	switch {
	case isSame && overlap.Length == replica.Length:
		return nil
	case isSame:
		start = status.Length
		err = a.appendReplica(ctx, raw, replica, overlap.Length)
	case status.Encryption != nil && followsGap:
		err = fmt.Errorf("the bytes of the encrypted file %s from %d on follow corrupt bytes in %s, and cannot be "+
			"stored beside it. The replica is kept until you give %s", b.Path, start, replica.Block, discardFlag)
	case status.Encryption != nil && replica.GenStamp != b.Longer[0].GenStamp:
		err = fmt.Errorf("%s holds another writer's version of the encrypted file %s, which cannot be "+
			"stored beside it. The replica is kept until you give %s", replica.Block, b.Path, discardFlag)
	case status.Encryption != nil:
		err = fmt.Errorf("the encrypted file %s has changed since its recovery. "+
			"Copy it, truncate it to %d bytes, and try again", b.Path, start)
	default:
		// The name determines the content, so a later run never replaces the file with fewer bytes.
		target = fmt.Sprintf("%s.%s.%d-%d", b.Path, replica.Block, start, last)
		err = a.saveReplica(ctx, target, replica, from)
	}
	if err == nil {
		fmt.Fprintf(a.out, "Restored bytes %d to %d of %s to %s.\n", start, last, b.Path, target)
	}
	return err
}

// appendReplica appends the bytes of a replica to a file. from is an offset in the replica.
func (a *adminSession) appendReplica(ctx context.Context, path string, replica *dfs.LocatedBlock, from int64) error {
	w, err := a.c.Append(ctx, path, client.AppendOptions{})
	if err != nil {
		return err
	}
	return errors.Join(a.c.Admin().CopyReplica(ctx, w, replica, from), w.Close())
}

// saveReplica is like appendReplica, but creates or replaces the file atomically.
func (a *adminSession) saveReplica(ctx context.Context, path string, replica *dfs.LocatedBlock, from int64) error {
	temp := path + "._COPYING_"
	w, err := a.c.Create(ctx, temp, client.CreateOptions{Mode: new(dfs.Mode(0o600)), Overwrite: true})
	if err != nil {
		return err
	}
	if err = errors.Join(a.c.Admin().CopyReplica(ctx, w, replica, from), w.Close()); err == nil {
		err = a.c.Rename(ctx, temp, path, client.RenameOptions{Overwrite: true})
	}
	if err != nil {
		_, _ = a.c.Delete(ctx, temp, false) // otherwise the next run overwrites it
	}
	return err
}

// compareWithReplica reports whether a file has the same bytes as a replica of one of its blocks.
// from is the offset in the replica at which the comparison starts.
func (a *adminSession) compareWithReplica(ctx context.Context, path string, replica *dfs.LocatedBlock, from int64) (bool, error) {
	if from == replica.Length {
		return true, nil
	}
	f, err := a.c.Open(ctx, path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	inFile, inReplica := sha256.New(), sha256.New()
	if _, err := io.Copy(inFile, io.NewSectionReader(f, replica.Offset+from, replica.Length-from)); err != nil {
		return false, nil // the block is missing if no replica took part in its recovery
	}
	if err := a.c.Admin().CopyReplica(ctx, inReplica, replica, from); dfs.Is(err, dfs.Corrupt) {
		return false, nil // its extra bytes may still be intact
	} else if err != nil {
		return false, err
	}
	return bytes.Equal(inFile.Sum(nil), inReplica.Sum(nil)), nil
}

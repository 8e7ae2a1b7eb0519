package admin

import (
	"bytes"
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
	"redoubt/internal/commands/cli"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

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

// resolveUnprovenBlocks restores or discards the extra bytes of each unproven block of a file, and
// then accepts the block's length. That deletes the replicas that return later, so without discard
// it is left undone while a DataNode is down.
func (a *adminSession) resolveUnprovenBlocks(ctx context.Context, typed string, discard bool) error {
	path, err := a.resolvePath(typed)
	if err != nil {
		return err
	}
	blocks, err := callActiveNameNode(a, func(c *control.AdminClient) ([]protocol.UnprovenBlock, error) {
		return c.ListUnprovenBlocks(ctx, path)
	})
	if err != nil {
		return err
	}
	var silent []string
	if !discard && len(blocks) > 0 {
		if silent, err = a.listSilentDataNodes(ctx); err != nil {
			return err
		}
	}
	for _, b := range blocks {
		if !discard {
			if err := a.restoreLongerReplica(ctx, path, &b); err != nil {
				return err
			}
		}
		if len(silent) > 0 {
			continue
		}
		_, err := callActiveNameNode(a, func(c *control.AdminClient) (struct{}, error) {
			return struct{}{}, c.AcceptBlockLength(ctx, b.ID)
		})
		if err != nil {
			return err
		}
	}
	if len(silent) > 0 {
		fmt.Fprintf(a.out, "The length of %s stays unproven, because a DataNode that is down may have more "+
			"bytes: %s. To accept the length, give %s.\n", typed, strings.Join(silent, ", "), discardFlag)
		return nil
	}
	fmt.Fprintf(a.out, "The length of %s is final.\n", typed)
	return nil
}

// maxHeartbeatLag is how far a DataNode's last heartbeat may lag behind the latest one of any
// DataNode before it counts as silent. It is the default interval after which it is stale.
const maxHeartbeatLag = 30 * time.Second

// listSilentDataNodes returns the addresses of the DataNodes that are dead or silent.
func (a *adminSession) listSilentDataNodes(ctx context.Context) (addrs []string, err error) {
	dead, err := a.c.Admin().DataNodeReport(ctx, dfs.ReportDead)
	if err != nil {
		return nil, err
	}
	live, err := a.c.Admin().DataNodeReport(ctx, dfs.ReportLive)
	if err != nil {
		return nil, err
	}
	var latest int64
	for _, n := range live {
		latest = max(latest, n.LastUpdate)
	}
	isPunctual := func(n dfs.DataNodeInfo) bool { return latest-n.LastUpdate <= maxHeartbeatLag.Milliseconds() }
	for _, n := range append(dead, slices.DeleteFunc(live, isPunctual)...) {
		addrs = append(addrs, n.TransferAddr())
	}
	return addrs, nil
}

// restoreLongerReplica appends the extra bytes of a block's longest replica to its file. If the
// file no longer ends where those bytes begin, it stores them in a new file beside it.
func (a *adminSession) restoreLongerReplica(ctx context.Context, path string, b *protocol.UnprovenBlock) error {
	if len(b.Longer) == 0 {
		return fmt.Errorf("no live DataNode has a longer replica of %s. Start the missing DataNodes, "+
			"or give %s to accept the present length", b.ID, discardFlag)
	}
	status, err := a.c.Stat(ctx, path)
	if err != nil {
		return err
	}
	raw := "/.reserved/raw" + path // a replica of an encrypted file holds ciphertext
	replica := &b.Longer[0]
	restored, err := a.measureRestoredLength(ctx, raw, b, status.Length)
	if err != nil || restored == replica.Length {
		return err
	}
	var w *client.Writer
	target, start := path, b.Offset+b.Length
	switch {
	case status.Length == b.Offset+restored:
		start = status.Length
		w, err = a.c.Append(ctx, raw, client.AppendOptions{})
	case status.Encryption != nil:
		err = fmt.Errorf("the encrypted file %s has changed since its recovery. "+
			"Copy it, truncate it to %d bytes, and try again", path, start)
	default:
		target = path + "." + b.ID.String()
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

// measureRestoredLength returns how many bytes of a block's longest replica the file has. That is
// more than b.Length if an earlier run has appended some.
func (a *adminSession) measureRestoredLength(ctx context.Context, path string, b *protocol.UnprovenBlock, fileLength int64) (int64, error) {
	overlap := b.Longer[0]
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

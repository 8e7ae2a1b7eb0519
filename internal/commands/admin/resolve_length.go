package admin

import (
	"context"
	"errors"
	"fmt"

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
// then accepts the block's length.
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
	for _, b := range blocks {
		if !discard {
			if err := a.restoreLongerReplica(ctx, path, &b); err != nil {
				return err
			}
		}
		_, err := callActiveNameNode(a, func(c *control.AdminClient) (struct{}, error) {
			return struct{}{}, c.AcceptBlockLength(ctx, b.ID)
		})
		if err != nil {
			return err
		}
	}
	fmt.Fprintf(a.out, "The length of %s is final.\n", typed)
	return nil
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
	var w *client.Writer
	target, start := path, b.Offset+b.Length
	switch isUnchanged := status.Length == start; {
	case isUnchanged: // a replica of an encrypted file holds ciphertext
		w, err = a.c.Append(ctx, "/.reserved/raw"+path, client.AppendOptions{})
	case status.Encryption != nil:
		err = fmt.Errorf("the encrypted file %s has changed since its recovery. "+
			"Copy it, truncate it to %d bytes, and try again", path, start)
	default:
		target = path + "." + b.ID.String()
		w, err = a.c.Create(ctx, target, client.CreateOptions{Mode: new(dfs.Mode(0o600))})
	}
	if err != nil {
		return err
	}
	replica := &b.Longer[0]
	if err := errors.Join(a.c.Admin().CopyReplica(ctx, w, replica, b.Length), w.Close()); err != nil {
		return err
	}
	fmt.Fprintf(a.out, "Restored bytes %d to %d of %s to %s.\n", start, b.Offset+replica.Length-1, path, target)
	return nil
}

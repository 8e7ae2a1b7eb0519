package workload

import (
	"context"
	"errors"
	"math"
	"path"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/wire/datatransfer"
)

// attackerName is the name of the malicious user.
const attackerName = "mallory"

// errNoEffect is the error of an attack that was accepted but changed nothing.
var errNoEffect = dfs.Errorf(dfs.Permission, "the request had no effect")

// attacker is the malicious user. It can list the workload's directories but has no access to their
// files, and it has somehow learned the IDs and locations of their blocks.
type attacker struct {
	*client.Client
	cfg    client.Config
	owner  *client.Client // client of the user who owns the attacked file
	victim string         // path of the file under attack
	own    string         // an unused path in the attacker's own directory
}

// attack is one way to attack a file. It succeeds if run returns nil.
type attack struct {
	name       string
	onDataNode bool // whether the attack bypasses the NameNode
	run        func(a *attacker, ctx context.Context) error
}

var attacks = []attack{
	{name: "read", run: func(a *attacker, ctx context.Context) error {
		_, err := a.BlockLocations(ctx, a.victim, 0, math.MaxInt32)
		return err
	}},
	{name: "overwrite", run: func(a *attacker, ctx context.Context) error {
		return abortWriter(a.Create(ctx, a.victim, client.CreateOptions{Overwrite: true}))
	}},
	{name: "append to", run: func(a *attacker, ctx context.Context) error {
		return abortWriter(a.Append(ctx, a.victim, client.AppendOptions{NewBlock: true}))
	}},
	{name: "truncate", run: func(a *attacker, ctx context.Context) error {
		_, err := a.Truncate(ctx, a.victim, 0)
		return err
	}},
	{name: "recover the lease of", run: func(a *attacker, ctx context.Context) error {
		_, err := a.RecoverLease(ctx, a.victim)
		return err
	}},
	{name: "delete", run: func(a *attacker, ctx context.Context) error {
		return deletePath(ctx, a.Client, a.victim)
	}},
	{name: "move", run: func(a *attacker, ctx context.Context) error {
		return a.Rename(ctx, a.victim, a.own, client.RenameOptions{})
	}},
	{name: "rename a file over", run: func(a *attacker, ctx context.Context) error {
		if err := a.createOwnFile(ctx, nil); err != nil {
			return err
		}
		return a.Rename(ctx, a.own, a.victim, client.RenameOptions{Overwrite: true})
	}},
	{name: "rename a file next to", run: func(a *attacker, ctx context.Context) error {
		if err := a.createOwnFile(ctx, nil); err != nil {
			return err
		}
		err := a.Rename(ctx, a.own, path.Dir(a.victim), client.RenameOptions{IntoDirectory: true})
		if errors.Is(err, client.ErrRenameRefused) {
			return errNoEffect
		}
		return err
	}},
	{name: "change the mode of", run: func(a *attacker, ctx context.Context) error {
		return a.SetPermission(ctx, a.victim, 0o666)
	}},
	{name: "take over", run: func(a *attacker, ctx context.Context) error {
		return a.SetOwner(ctx, a.victim, attackerName, "")
	}},
	{name: "lower the replication of", run: func(a *attacker, ctx context.Context) error {
		changed, err := a.SetReplication(ctx, a.victim, 1)
		if err == nil && !changed {
			return errNoEffect
		}
		return err
	}},
	{name: "mark as corrupt", run: (*attacker).reportCorruption},
	{name: "read a replica of", onDataNode: true, run: (*attacker).readReplica},
	{name: "overwrite a replica of", onDataNode: true, run: (*attacker).reopenReplica},
}

// attackFile tries several unauthorized operations on a file, and reports a violation if one
// succeeds. Later reads detect any damage from an attempt that returned an error.
func (r *opRun) attackFile(ctx context.Context) error {
	f, err := r.claimOrCreateFile(ctx, func(f *file) bool { return len(f.state.data) > 0 })
	if err != nil {
		return err
	}

	a := &attacker{cfg: r.cfg.WithDefaults(), owner: r.client, victim: f.path}
	a.cfg.User = attackerName
	if a.Client, err = client.Open(a.cfg); err != nil {
		return err
	}
	defer closeClients(a.Client)

	for _, i := range r.rng.Perm(len(attacks))[:attacksPerOp] {
		if attacks[i].onDataNode && !r.w.cfg.BlockTokens {
			continue
		}
		a.own = path.Join(f.dir.Path, attackerDir, r.w.newUniqueName())
		err := attacks[i].run(a, ctx)
		if err == nil {
			r.w.recordViolation(newViolation(Unauthorized, f.path,
				"%s could %s it", attackerName, attacks[i].name))
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// attacksPerOp is the number of attacks that one operation tries.
const attacksPerOp = 5

func abortWriter(w *client.Writer, err error) error {
	if err != nil {
		return err
	}
	return w.Abort()
}

func (a *attacker) createOwnFile(ctx context.Context, data []byte) error {
	w, err := a.Create(ctx, a.own, client.CreateOptions{})
	if err != nil {
		return err
	}
	_, err = w.Write(data)
	return errors.Join(err, w.Close())
}

// locateLastBlock returns the last block of a file, if it has a replica that is not corrupt.
func locateLastBlock(ctx context.Context, c *client.Client,
	path string) (*dfs.LocatedBlock, error) {
	blocks, err := c.BlockLocations(ctx, path, 0, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	if block := blocks.Last; block != nil && !block.Corrupt && len(block.Locs) > 0 {
		return block, nil
	}
	return nil, dfs.Errorf(dfs.Unavailable, "the last block of %s has no replica", path)
}

// reportCorruption reports every replica of a block as corrupt. The NameNode accepts such a report
// from anyone, so the attack succeeds only if a readable block is then marked as corrupt.
func (a *attacker) reportCorruption(ctx context.Context) error {
	block, err := locateLastBlock(ctx, a.owner, a.victim)
	if err != nil {
		return err
	}

	block.Token = nil
	if err := a.Admin().ReportBadBlocks(ctx, block, block.Locs); err != nil {
		return err
	}
	if err := a.checkMarkedCorrupt(ctx); err != nil {
		return err
	}

	// The mark is wrong only if the owner can still read the file.
	if _, err := observeFile(ctx, a.owner, a.victim, readAll); err != nil {
		return err
	}

	// A restarted NameNode may at first have known only of a stale replica.
	return a.checkMarkedCorrupt(ctx)
}

// checkMarkedCorrupt returns an error unless the attacked file's last block is marked as corrupt.
func (a *attacker) checkMarkedCorrupt(ctx context.Context) error {
	blocks, err := a.owner.BlockLocations(ctx, a.victim, 0, math.MaxInt32)
	if err == nil && (blocks.UnderConstruction || blocks.Last == nil || !blocks.Last.Corrupt) {
		return errNoEffect
	}
	return err
}

// callDataNode sends a DataNode a request for the attacked file's last block. The request carries a
// valid block token that was issued for one of the attacker's own blocks.
func (a *attacker) callDataNode(ctx context.Context,
	newRequest func(datatransfer.BlockRef) datatransfer.Request) error {
	if err := a.createOwnFile(ctx, []byte{0}); err != nil {
		return err
	}
	own, err := locateLastBlock(ctx, a.Client, a.own)
	if err != nil {
		return err
	}
	target, err := locateLastBlock(ctx, a.owner, a.victim)
	if err != nil {
		return err
	}

	ref := datatransfer.BlockRef{PoolID: target.PoolID, Block: target.Block, Token: own.Token}
	// In a block group, ask for the internal block that the first DataNode holds.
	if len(target.Indices) > 0 {
		ref.ID += dfs.BlockID(target.Indices[0])
	}

	conn, err := a.cfg.Dial(ctx, target.Locs[0].Node.TransferAddr())
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	resp, err := datatransfer.NewConn(conn).Call(newRequest(ref))
	if err != nil {
		return err
	}
	return resp.Err()
}

func (a *attacker) readReplica(ctx context.Context) error {
	return a.callDataNode(ctx, func(b datatransfer.BlockRef) datatransfer.Request {
		return &datatransfer.ReadRequest{Block: b, Client: a.LeaseHolder(), Length: 1}
	})
}

// reopenReplica tries to invalidate a replica of the attacked file by opening it for append with a
// new generation stamp.
func (a *attacker) reopenReplica(ctx context.Context) error {
	return a.callDataNode(ctx, func(b datatransfer.BlockRef) datatransfer.Request {
		return &datatransfer.WriteRequest{
			Block:        b,
			Client:       a.LeaseHolder(),
			Stage:        datatransfer.StageSetupAppend,
			PipelineSize: 1,
			MinBytes:     b.Length,
			MaxBytes:     b.Length,
			NewStamp:     b.GenStamp + 1,
			Checksum:     datatransfer.DefaultChecksum,
		}
	})
}

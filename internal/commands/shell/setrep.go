package shell

import (
	"context"
	"fmt"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/commands/cli"
	"redoubt/internal/site/number"
)

var setrepCommand = &command{
	name: "setrep", args: "[-R] [-w] <rep> <path> ...",
	help: "Sets the replication of files, or of all files below a directory.\n  -w  wait until it is reached\n  -R  accepted, without effect",
	run:  runSetrep,
}

// replicatedFileSystem is a file system that replicates the blocks of files.
type replicatedFileSystem interface {
	setReplication(ctx context.Context, path string, n uint16) (bool, error)
	replicaCountPerBlock(ctx context.Context, path string) (counts []int, err error) // replicaCountPerBlock returns the number of replicas of each block
}

// runSetrep implements -setrep. It is always recursive, so -R has no effect.
func runSetrep(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 2, Max: -1, Names: []string{"R", "w"}}
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	n, err := number.ParseInt(args[0], 16)
	if err != nil {
		sh.warn("Illegal replication, a positive integer expected")
		return cli.AsUsageError(err)
	}
	if n < 1 {
		return cli.Usagef("replication must be >= 1")
	}
	var changed []*pathItem // files whose replication setrep -w must wait for
	set := func(it *pathItem) error {
		if !it.isFile() {
			return nil
		}
		if it.stat.ECPolicy != nil {
			_, err := fmt.Fprintf(sh.out, "Did not set replication for: %s, because it's an erasure coded file.\n", it)
			return err
		}
		if r, ok := it.fs.(replicatedFileSystem); ok { // -setrep is a successful no-op on the local file system
			if ok, err := r.setReplication(ctx, it.path, uint16(n)); err != nil {
				return err
			} else if !ok {
				return fmt.Errorf("Could not set replication for: %s", it)
			}
			changed = append(changed, it)
		}
		_, err := fmt.Fprintf(sh.out, "Replication %d set: %s\n", n, it)
		return err
	}
	err = sh.forEachExistingPath(ctx, args[1:], func(it *pathItem) error { return sh.walkTree(ctx, it, true, set) })
	if err != nil || !f.Given["w"] {
		return err
	}
	for _, it := range changed {
		if err := sh.waitForReplicas(ctx, it, int(n)); err != nil {
			return err
		}
	}
	return nil
}

// waitForReplicas polls until each block of a file has the wanted number of replicas. The NameNode
// responds to setReplication immediately and replicates later.
func (sh *shell) waitForReplicas(ctx context.Context, it *pathItem, want int) error {
	if p, ok := dfs.PolicyByID(it.stat.StoragePolicy); ok && p.ParityGroupSize() > 0 {
		sh.warn(fmt.Sprintf("%s has the policy %s, which ignores the replication factor: there is nothing to wait for", it, p.Name))
		return nil
	}
	fmt.Fprintf(sh.out, "Waiting for %s ...", it)
	_ = sh.out.Flush()
	for round, warned := 0, false; ; round++ {
		counts, err := it.fs.(replicatedFileSystem).replicaCountPerBlock(ctx, it.path)
		if err != nil {
			return err
		}
		short, extra := false, false
		for _, n := range counts {
			short = short || n < want
			extra = extra || n > want
		}
		if !short && !extra {
			break
		}
		if extra && !warned {
			fmt.Fprint(sh.out, "\nWARNING: the waiting time may be long for DECREASING the number of replications.\n")
			warned = true
		}
		if round%10 == 0 {
			fmt.Fprint(sh.out, ".")
			_ = sh.out.Flush()
		}
		if err := backoff.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	fmt.Fprintln(sh.out, " done")
	return nil
}

package tour

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/process"
	"redoubt/internal/wire/control"
)

func (t *tour) setUpCluster(ctx context.Context, dir string) error {
	from := time.Now()
	var err error
	if t.cl, err = newCluster(dir); err != nil {
		return err
	}
	if err := t.cl.Start(ctx); err != nil {
		return err
	}
	t.printf("hdfs://%s: a NameNode and %d DataNodes, one of them with a RAID-5 volume of 4 disks and a spare, in %s",
		t.cl.nameNode.RPCAddr, len(t.cl.DataNodes), formatElapsed(from))
	t.c, err = client.Open(client.Config{NameNodes: t.cl.NameNodeAddrs(), User: cli.EffectiveUser(), RetryTimeout: 30 * time.Second,
		Read: client.ReadConfig{Attempts: 10}})
	return err
}

func (t *tour) uploadFiles(ctx context.Context) error {
	for _, k := range redundancyDirs {
		if err := t.c.Mkdirs(ctx, k.dir, client.MkdirsOptions{}); err != nil {
			return err
		}
		if k.policy != "" {
			if err := t.c.SetStoragePolicy(ctx, k.dir, k.policy); err != nil {
				return err
			}
		}
	}
	t.files = generateDataSet()
	from := time.Now()
	if err := t.files.uploadAll(ctx, t.c); err != nil {
		return err
	}
	t.printf("%d generated files, %s, into each of", len(t.files.local), cli.FormatShortSize(t.files.bytes))
	for _, k := range redundancyDirs {
		t.printf("  %-15s %s", k.dir, k.text)
	}
	t.printf("synced before put returned, in %s", formatElapsed(from))
	from = time.Now()
	if err := pollUntil(ctx, "parity groups", t.isParityEncoded); err != nil {
		return err
	}
	g, err := t.fetchParityStats(ctx)
	t.printf("RAID-5 across nodes: %d blocks encoded into %d parity blocks in %s; second copies dropped, %.2f bytes stored per user byte",
		g.members, g.groups, formatElapsed(from), 1+float64(g.parityBytes)/float64(max(1, t.files.bytes)))
	return err
}

// killDataNodeDuringRead kills the DataNode that is serving an open reader.
func (t *tour) killDataNodeDuringRead(ctx context.Context) error {
	name := redundancyDirs[0].dir + "/" + t.files.largestFile().name
	f, err := t.c.Open(ctx, name)
	if err != nil {
		return err
	}
	defer f.Close()
	sum := newSHA256Hash()
	if _, err := io.CopyN(sum, f, 1<<20); err != nil {
		return err
	}
	loc, err := t.c.BlockLocations(ctx, name, 1<<20, 1)
	if err != nil {
		return err
	}
	victim, err := t.killDataNode(loc.Blocks[0].Locs[0])
	if err != nil {
		return err
	}
	t.printf("%s read up to 1 MB, then kill -9 of %s, which serves it", filepath.Base(name), victim.Name)
	if _, err := io.Copy(sum, f); err != nil {
		return err
	}
	if got := sum.Sum(nil); string(got) != string(t.files.largestFile().sum) {
		return fmt.Errorf("%s: the data read differs from the data written", name)
	}
	t.printf("the reader failed over to another replica, and the SHA-256 matches")
	if err := t.verifyData(ctx); err != nil {
		return err
	}
	from := time.Now()
	if err := pollUntil(ctx, "full redundancy", t.isFullyRedundant); err != nil {
		return err
	}
	t.printf("detected and fully re-replicated in %s; restarting %s", formatElapsed(from), victim.Name)
	if err := victim.Start("run"); err != nil {
		return err
	}
	return pollUntil(ctx, victim.Name, func(ctx context.Context) (bool, error) {
		live, err := t.c.Admin().DataNodeReport(ctx, dfs.ReportLive)
		return slices.ContainsFunc(live, func(d dfs.DataNodeInfo) bool {
			return d.TransferAddr() == victim.TransferAddr
		}), err
	})
}

func (t *tour) killDataNode(at dfs.ReplicaLoc) (*process.Server, error) {
	addr := at.Node.TransferAddr()
	p := t.cl.findDataNode(addr)
	if p == nil {
		return nil, fmt.Errorf("no process serves %s", addr)
	}
	p.Kill()
	return p, nil
}

// failRAIDArrayDisk removes a disk from the RAID-5 array and waits for the rebuild onto the spare.
func (t *tour) failRAIDArrayDisk(ctx context.Context) error {
	from := time.Now()
	disk := t.cl.raidArrayDiskDir("disk2")
	if err := os.Rename(disk, disk+".pulled"); err != nil {
		return err
	}
	t.printf("%s is gone; the array's files are read from the other three disks and parity", filepath.Base(disk))
	if err := t.verifyData(ctx); err != nil {
		return err
	}
	name := redundancyDirs[2].dir + "/written-degraded"
	if err := t.files.uploadFile(ctx, t.c, name, t.files.largestFile()); err != nil {
		return err
	}
	t.printf("a write detects it: the array continues without the disk, and switches to its spare automatically")
	admin := control.NewArrayClient(control.ClientConfig{Addr: t.cl.arrayNode.RPCAddr})
	defer admin.Close()
	var events uint64
	err := pollUntil(ctx, "the rebuild onto the spare", func(ctx context.Context) (bool, error) {
		s, err := admin.ArrayStatus(ctx, &control.ArrayStatusRequest{})
		if err != nil || len(s.Arrays) != 1 {
			return false, err
		}
		a := s.Arrays[0]
		events = a.Events
		return !a.Degraded && slices.ContainsFunc(a.Members, func(m dfs.ArrayMember) bool { return m.Dir == t.cl.raidArrayDiskDir("spare") }), nil
	})
	t.printf("rebuilt onto the spare after %s (event count %d)", formatElapsed(from), events)
	return err
}

// corruptReplica overwrites bytes in a block file and waits until the replica is replaced.
func (t *tour) corruptReplica(ctx context.Context) error {
	name := redundancyDirs[0].dir + "/" + t.files.largestFile().name
	loc, err := t.c.BlockLocations(ctx, name, 0, 1)
	if err != nil {
		return err
	}
	b := loc.Blocks[0]
	path, err := t.findBlockFile(b.Locs[0], b.Block)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte("these bytes are not what was written"), b.Length/2)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	t.printf("bytes overwritten in the middle of %s", filepath.Base(path))
	from := time.Now()
	if err := t.verifyData(ctx); err != nil {
		return err
	}
	err = pollUntil(ctx, "the corrupt replica's replacement", func(ctx context.Context) (bool, error) {
		// A read might use a healthy replica, so keep reading until the corrupt one is detected.
		if err := t.files.verifyFile(ctx, t.c, name, t.files.largestFile()); err != nil {
			return false, err
		}
		loc, err := t.c.BlockLocations(ctx, name, 0, 1)
		if err != nil {
			return false, err
		}
		now := loc.Blocks[0].Locs
		return len(now) == len(b.Locs) && !slices.ContainsFunc(now, func(l dfs.ReplicaLoc) bool { return l.Storage == b.Locs[0].Storage }), nil
	})
	t.printf("a reader's checksum detected it, another replica was used, and the corrupt one was reported and replaced: %s", formatElapsed(from))
	return err
}

// findBlockFile returns the local path of a replica's block file.
func (t *tour) findBlockFile(at dfs.ReplicaLoc, b dfs.Block) (string, error) {
	p := t.cl.findDataNode(at.Node.TransferAddr())
	if p == nil {
		return "", fmt.Errorf("block %v is on none of the tour's DataNodes", b)
	}
	want, found := "blk_"+strconv.FormatInt(int64(b.ID), 10), ""
	err := filepath.WalkDir(p.Dir, func(path string, d os.DirEntry, err error) error {
		if err == nil && d.Name() == want {
			found = path
		}
		return err
	})
	if err == nil && found == "" {
		err = fmt.Errorf("no file %s below %s", want, p.Name)
	}
	return found, err
}

// killDataNodeOfParityGroup kills a DataNode that holds a data block of a parity group.
func (t *tour) killDataNodeOfParityGroup(ctx context.Context) error {
	name := redundancyDirs[1].dir + "/" + t.files.largestFile().name
	loc, err := t.c.BlockLocations(ctx, name, 0, 1)
	if err != nil {
		return err
	}
	victim, err := t.killDataNode(loc.Blocks[0].Locs[0])
	if err != nil {
		return err
	}
	t.printf("kill -9 of %s; its blocks have no second copy, only parity", victim.Name)
	if err := t.verifyData(ctx); err != nil {
		return err
	}
	from := time.Now()
	if err := pollUntil(ctx, "the rebuild", t.isFullyRedundant); err != nil {
		return err
	}
	t.printf("detected, and reconstructed on other nodes in %s; %s stays dead", formatElapsed(from), victim.Name)
	return nil
}

// killNameNode kills the NameNode during writes and restarts it.
func (t *tour) killNameNode(ctx context.Context) error {
	var acked atomic.Int64
	enough := make(chan struct{})
	wctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	var once sync.Once
	errs := make(chan error, 4)
	for w := range cap(errs) {
		wg.Go(func() {
			for i := 0; wctx.Err() == nil && i < 400; i++ {
				name := fmt.Sprintf("%s/storm-%d-%d", redundancyDirs[0].dir, w, i)
				if err := t.files.uploadFile(wctx, t.c, name, t.files.local[(i*7+w)%len(t.files.local)]); err != nil {
					if wctx.Err() == nil {
						errs <- fmt.Errorf("%s: %w", name, err)
						once.Do(func() { close(enough) })
					}
					return
				}
				if acked.Add(1) == 100 {
					once.Do(func() { close(enough) })
				}
			}
		})
	}
	select {
	case <-enough:
	case <-ctx.Done():
		return ctx.Err()
	}
	t.cl.nameNode.Kill()
	before := acked.Load()
	from := time.Now()
	err := t.cl.nameNode.Start("run")
	if err == nil {
		err = pollUntil(ctx, "writes to continue", func(context.Context) (bool, error) { return acked.Load() >= before+100 || len(errs) > 0, nil })
	}
	took := formatElapsed(from)
	cancel()
	wg.Wait()
	select {
	case werr := <-errs:
		err = errors.Join(err, werr)
	default:
	}
	if err != nil {
		return err
	}
	t.printf("kill -9 after %d files of a write storm; after a restart it replayed its edit log, and the same writers continued", before)
	t.printf("100 more files were acknowledged within %s of the kill, %d in all", took, acked.Load())
	return nil
}

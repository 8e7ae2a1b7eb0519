// Package importer converts the metadata of a stopped Hadoop NameNode into a Redoubt namespace.
// Package format decodes the files, and namespace.Builder builds the result; this package knows
// what Hadoop's records mean.
//
// The fsimage is streamed straight into the namespace's tables, so the import needs little more
// memory than its result. The snapshot diffs are then translated (snapshots.go), and the edit log
// is replayed on the new namespace (edits.go). Nothing is written until all of that has succeeded.
package importer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/hadoop/format"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol/feature"
	"redoubt/vfs"
)

// GCPercent is the setting for debug.SetGCPercent that keeps the garbage of an import small.
// Collections are cheap, because the namespace has few pointers.
const GCPercent = 20

// Options says what to import.
type Options struct {
	FS          vfs.FS
	NameDirs    []string // Hadoop's name and edits directories
	JournalDirs []string // directories of Hadoop's JournalNodes
	// CaptureOpenFiles is Hadoop's dfs.namenode.snapshot.capture.openfiles, on which the meaning of
	// its edit log depends.
	CaptureOpenFiles bool
	// Progress, if not nil, is called often with the current step and its number of records.
	Progress func(step string, done, total int64)
}

// Result is a converted namespace that has not been saved yet.
type Result struct {
	Source   *format.Source
	State    *namespace.State
	Losses   []Loss   // what State lacks, sorted
	Warnings []string // anything else that the operator should know
}

// Loss is an item of the source that can't be carried over.
type Loss struct {
	Kind string // such as "symbolic link"
	What string // its path or name, and details
}

// converter holds the state of a conversion.
type converter struct {
	Result
	ctx context.Context
	opt Options
	b   *namespace.Builder

	// symlinks holds the targets of symbolic links. Empty files stand in for them until the end,
	// because edits may rename or delete them.
	symlinks   map[uint64]string
	pools      map[string]bool // cache pools
	directives map[int64]directive
	clamped    map[uint64]bool  // inodes that have had a time out of range
	provided   map[uint64]bool  // inodes that have had the storage policy PROVIDED
	ecPolicies map[string]uint8 // IDs of the user-defined policies, even unsupported ones
	// savedUntil holds the newest snapshot for which Hadoop has saved a directory's attributes.
	savedUntil map[uint64]uint64

	path namespace.ResolvedPath // reused for each edit
	now  int64                  // the time of the last edit that had one
}

// directive is what the report says about a cache directive.
type directive struct{ path, pool string }

func newConverter(ctx context.Context, opt Options, src *format.Source) *converter {
	return &converter{
		Result:     Result{Source: src, Warnings: slices.Clone(src.Warnings)},
		ctx:        ctx,
		opt:        opt,
		b:          namespace.NewBuilder(),
		symlinks:   map[uint64]string{},
		pools:      map[string]bool{},
		directives: map[int64]directive{},
		clamped:    map[uint64]bool{},
		provided:   map[uint64]bool{},
		ecPolicies: map[string]uint8{},
		savedUntil: map[uint64]uint64{},
	}
}

// Convert reads Hadoop's directories and returns their state, with a rolling upgrade in progress.
// It writes nothing.
func Convert(ctx context.Context, opt Options) (*Result, error) {
	src, err := format.Inspect(opt.FS, opt.NameDirs, opt.JournalDirs)
	if err != nil {
		return nil, err
	}
	c := newConverter(ctx, opt, src)

	// The edits are read twice. The first pass reserves their inode IDs before the image is loaded.
	if err := c.readEdits("checking edits", c.reserveInodeID); err != nil {
		return nil, err
	}
	if err := c.loadImage(); err != nil {
		return nil, err
	}
	if err := c.readEdits("replaying edits", c.replayEdit); err != nil {
		if ctx.Err() == nil {
			err = fmt.Errorf("%w; start Hadoop, run \"hdfs dfsadmin -saveNamespace\" in safe mode, "+
				"and import again", err)
		}
		return nil, err
	}

	c.collectLosses()
	c.State, err = c.b.Finish(src.LastTxID)
	if err != nil {
		return nil, fmt.Errorf("%s: inconsistent snapshots: %w", src.ImagePath, err)
	}

	prepare := &op.Upgrade{
		Head:   op.Head{Time: time.Now().UnixMilli()},
		Action: op.UpgradePrepareImport,
		Level:  feature.Latest,
	}
	if _, err := c.State.Apply(src.LastTxID+1, op.Encode(nil, prepare)); err != nil {
		return nil, err
	}
	return &c.Result, nil
}

// startStep returns a function that counts records of a step, and fails if the import is canceled.
func (c *converter) startStep(name string, total int64) func(records int) error {
	const interval = 1 << 14
	var done, nextReport int64
	return func(records int) error {
		done += int64(records)
		if done < nextReport {
			return nil
		}

		nextReport = done + interval
		if c.opt.Progress != nil {
			c.opt.Progress(name, done, max(done, total))
		}
		return c.ctx.Err()
	}
}

func (c *converter) addLoss(kind, format string, args ...any) {
	c.Losses = append(c.Losses, Loss{kind, fmt.Sprintf(format, args...)})
}

// collectLosses reports the unsupported items that exist after the last edit, and removes them.
func (c *converter) collectLosses() {
	for id, target := range c.symlinks {
		if c.b.Type(id) != 0 {
			c.addLoss("symbolic link", "%s -> %s", c.b.Path(id), target)
			c.b.Erase(id)
		}
	}

	for name := range c.pools {
		c.addLoss("cache pool", "%s", name)
	}
	for id, d := range c.directives {
		c.addLoss("cache directive", "%s (id %d, pool %s)", d.path, id, d.pool)
	}

	for id := range c.clamped {
		if c.b.Type(id) != 0 {
			c.addLoss("time before 1970 or after 10889", "%s", c.b.Path(id))
		}
	}

	for id := range c.provided {
		if c.b.Attrs(id).Policy == policyProvided {
			c.Warnings = append(c.Warnings, c.b.Path(id)+" has the storage policy PROVIDED, "+
				"but Redoubt can't read blocks that exist only in external storage")
		}
	}

	slices.Sort(c.Warnings)
	slices.SortFunc(c.Losses, func(a, b Loss) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.What, b.What))
	})
}

// Save writes the namespace to the target's directories, which must be empty. If it is interrupted,
// they either hold the whole namespace, or the import can be repeated. Call Target.Commit next.
func (r *Result) Save(target *Target) error {
	if err := r.Source.CheckUnchanged(); err != nil {
		return err
	}
	if err := target.Prepare(); err != nil {
		return err
	}
	return namenode.FormatWithState(target.fs, target.NameDirs, target.EditsDirs, r.Source.Cluster, r.State)
}

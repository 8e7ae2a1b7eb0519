package backup

import (
	"cmp"
	"context"
	_ "embed" // blank import needed to embed README.txt
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/spf13/pflag"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/wire/control"
)

//go:embed README.txt
var readme []byte

// writeReadmeIfMissing writes a README.txt that explains the backup directory, unless one exists.
func writeReadmeIfMissing(ctx context.Context, s store) error {
	_, err := s.fileSize(ctx, "README.txt")
	if errors.Is(err, fs.ErrNotExist) {
		err = s.writeFileAtomically(ctx, "README.txt", readme)
	}
	return err
}

const usage = `Usage: fs backup create  [--path <dir>] [--delete-snapshot]
                         [--from-snapshot <tree>] <location>
       fs backup list    <location> [<backup-id> [<path>]]
       fs backup verify  <location> [<backup-id>]
       fs backup restore [--path <path>] [--to <path>] [--overwrite]
                         <location> [<backup-id>]
       fs backup delete  <location> <backup-id>

create copies the current state of the cluster or of a directory. Clients may
keep writing. The first backup copies everything, and later backups copy only
changes. After an interruption, run the same command again. restore restores a
backup (default: the newest) with owners, permissions, times, ACLs, attributes,
policies and quotas. verify reads all files and lists the corrupt ones. delete
removes a backup, and the data that no other backup needs.

<location> is a local directory, or hdfs://HOST:PORT/DIRECTORY. -fs names the
cluster to save or to restore.

`

// backupCommand holds the parsed arguments and the state of a running "fs backup" command.
type backupCommand struct {
	e                       *cli.Env
	verb, path, to, frozen  string
	dropSnapshot, overwrite bool
	workers                 int
	args                    []string // arguments after the subcommand name
	meter                   *cli.ProgressMeter
	store                   store

	mu sync.Mutex // serializes the printing of warnings
}

// subcommands lists, for each subcommand, its argument count limits and the flags it accepts.
var subcommands = map[string]struct {
	minArgs, maxArgs int
	flags            string
}{
	"create": {
		1,
		1,
		"path delete-snapshot from-snapshot",
	},
	"list":    {1, 3, ""},
	"verify":  {1, 2, ""},
	"restore": {1, 2, "path to overwrite"},
	"delete":  {2, 2, ""},
}

// Run runs the "fs backup" command and returns its exit code.
func Run(ctx context.Context, e *cli.Env, args []string) int {
	e, args, err := e.ParseGenericOptions(args)
	c := &backupCommand{e: e}
	set := pflag.NewFlagSet("fs backup", pflag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.SortFlags = false
	set.StringVar(&c.path, "path", "/", "save or restore only this `path`")
	set.StringVar(&c.to, "to", "", "restore to this `path` instead of the original location")
	set.BoolVar(&c.overwrite, "overwrite", false, "replace existing files whose contents differ")
	set.BoolVar(&c.dropSnapshot, "delete-snapshot", false, "delete the snapshot after the backup; the next backup then compares checksums")
	set.StringVar(&c.frozen, "from-snapshot", "", "copy this `tree`, an existing snapshot of --path, instead of creating a snapshot")
	set.IntVar(&c.workers, "workers", 16, "number of files to copy concurrently")
	if err == nil {
		err = set.Parse(args)
	}
	if errors.Is(err, pflag.ErrHelp) {
		fmt.Fprint(e.Stdout, usage+set.FlagUsagesWrapped(80))
		return 0
	}
	if err == nil {
		err = c.validateArgs(set)
	} else {
		err = cli.AsUsageError(cli.AddFlagSuggestion(set, err))
	}
	if err == nil {
		err = c.run(ctx)
	}
	switch {
	case ctx.Err() != nil:
		return cli.ExitInterrupted
	case err == nil:
		return 0
	case cli.IsUsageError(err):
		fmt.Fprintf(e.Stderr, "backup: %v\nfs backup --help shows more.\n", err)
		return cli.ExitUsage
	}
	if !errors.Is(err, errReported) {
		e.PrintError("backup", err)
	}
	return cli.ExitFailed
}

// errReported means that the failures were already printed; the command just exits with 1.
var errReported = errors.New("completed with errors")

// validateArgs checks the subcommand, its arguments and flags, and normalizes the paths.
func (c *backupCommand) validateArgs(set *pflag.FlagSet) error {
	if set.NArg() == 0 {
		return cli.Usagef("want create, list, verify, restore or delete")
	}
	c.verb, c.args = set.Arg(0), set.Args()[1:]
	v, ok := subcommands[c.verb]
	switch {
	case !ok:
		return cli.Usagef("unknown command %q: want create, list, verify, restore or delete", c.verb)
	case len(c.args) < v.minArgs:
		return cli.Usagef("%s: an argument is missing", c.verb)
	case len(c.args) > v.maxArgs:
		return cli.Usagef("%s: unexpected argument %q", c.verb, c.args[v.maxArgs])
	case c.workers < 1 || c.workers > 1000:
		return cli.Usagef("--workers %d: want 1 to 1000", c.workers)
	}
	var invalid error
	set.Visit(func(f *pflag.Flag) {
		if f.Name != "workers" && !slices.Contains(strings.Fields(v.flags), f.Name) {
			invalid = cli.Usagef("%s has no --%s", c.verb, f.Name)
		}
	})
	for _, p := range []*string{&c.path, &c.to, &c.frozen} {
		if invalid == nil && *p != "" {
			if u := cli.SplitURI(*p); u.Scheme == "hdfs" {
				if here, err := c.e.DefaultHDFSAuthority(); err != nil || u.Authority != "" && u.Authority != here {
					return cli.Usagef("%s is not in the cluster hdfs://%s: select its cluster with -fs", *p, here)
				}
				*p = u.Path
			}
			if _, err := dfs.PathComponents(*p); err != nil {
				invalid = cli.Usagef("%s: want an absolute path", *p)
			}
			*p = path.Clean(*p)
		}
	}
	if len(c.args) > 1 && !isBackupName(c.args[1]) {
		return cli.Usagef("unknown backup ID %q: fs backup list shows the IDs, such as %s", c.args[1], backupNameLayout)
	}
	return invalid
}

func (c *backupCommand) run(ctx context.Context) error {
	s, closeStore, err := openBackupStore(c.e, c.args[0])
	if err != nil {
		return err
	}
	defer closeStore()
	c.store = s
	do := map[string]func(context.Context) error{
		"create":  c.createBackup,
		"list":    c.listBackupsOrFiles,
		"verify":  c.verifyBackups,
		"restore": c.restoreBackup,
		"delete":  c.deleteSelectedBackup,
	}
	return do[c.verb](ctx)
}

// warnf prints a message to standard error. It is safe for concurrent use.
func (c *backupCommand) warnf(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.meter.WhileHidden(func() { fmt.Fprintf(c.e.Stderr, "backup: "+format+"\n", args...) })
}

func (c *backupCommand) createBackup(ctx context.Context) error {
	authority, err := c.e.DefaultHDFSAuthority()
	if err != nil {
		return err
	}
	if r, ok := c.store.(*hdfsStore); ok && r.authority == authority {
		return cli.Usagef("%s is in the cluster that is being backed up: the backup would be lost together with the cluster", r)
	}
	cluster, err := c.e.OpenClient(authority)
	if err != nil {
		return err
	}
	defer cluster.Close()
	begun := time.Now()
	c.meter = c.e.NewProgressMeter()
	b := newBackupCreator(cluster, c.store, backupMetadata{Source: "hdfs://" + authority, Path: c.path, ReadOnlyPath: c.frozen}, 10000, 1<<30)
	b.dropSnapshot = c.dropSnapshot
	b.workers = c.workers
	b.logf = c.warnf
	b.meter = c.meter
	nodes, err := c.e.Config.NameNodeRPCAddresses(authority)
	if err != nil {
		return err
	}
	b.setRestorePoint = newRestorePointSetter(c.e, nodes)
	b.logFlushedLengths = func(ctx context.Context) ([]control.UnknownLength, error) {
		return cli.LogFlushedLengths(ctx, c.e, nodes, c.path)
	}
	err = b.run(ctx)
	c.meter.Close()
	if err != nil {
		return err
	}
	fmt.Fprintf(
		c.e.Stdout,
		"%s: %d files and %d directories, %s; %d files copied, %s in %.1f s\n",
		b.name,
		b.meta.Files,
		b.meta.Directories,
		cli.FormatBinarySize(b.meta.Bytes, "B", 1),
		b.blobs.files.Load(),
		cli.FormatBinarySize(b.blobs.bytes.Load(), "B", 1),
		time.Since(begun).Seconds(),
	)

	for _, file := range b.meta.Incomplete {
		c.warnf("%s was open, and its copy may lack flushed bytes; back it up again once it is closed", file)
	}
	if b.meta.Missing > 0 {
		c.warnf("%d files could not be read and are not in the backup", b.meta.Missing)
	}
	if b.isResumed && c.frozen == "" {
		// The resumed backup lacks what has been written since the interrupted command began.
		c.warnf("creating another backup, of the current state")
		return c.createBackup(ctx)
	}
	if b.meta.Missing > 0 || len(b.meta.Incomplete) > 0 {
		return errReported
	}
	return nil
}

// newRestorePointSetter returns a function that creates or deletes a restore point, which is a
// snapshot of the cluster's whole file system.
func newRestorePointSetter(e *cli.Env, nodes []string) func(ctx context.Context, name string, create bool) error {
	return func(ctx context.Context, name string, create bool) error {
		_, err := cli.CallLeader(ctx, e, nodes, func(c *control.AdminClient) (struct{}, error) {
			if create {
				return struct{}{}, c.CreateRestorePoint(ctx, name)
			}
			return struct{}{}, c.DeleteRestorePoint(ctx, name)
		})
		return err
	}
}

// openSelectedBackup opens the backup named on the command line, or else the newest one.
func (c *backupCommand) openSelectedBackup(ctx context.Context) (*storedBackup, error) {
	if len(c.args) > 1 {
		p, err := openBackup(ctx, c.store, c.args[1])
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%s has no backup %s", c.store, c.args[1])
		}
		return p, err
	}
	names, err := listBackups(ctx, c.store)
	if err == nil && len(names) == 0 {
		err = fmt.Errorf("%s has no completed backup", c.store)
	}
	if err != nil {
		return nil, err
	}
	return openBackup(ctx, c.store, names[len(names)-1])
}

func (c *backupCommand) listBackupsOrFiles(ctx context.Context) error {
	if len(c.args) > 1 {
		return c.listFiles(ctx)
	}
	if _, err := c.openSelectedBackup(ctx); err != nil {
		return err
	}
	names, err := listBackups(ctx, c.store)
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(c.e.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "BACKUP ID\tFILES\tSIZE\tOF")
	for _, name := range names {
		p, err := openBackup(ctx, c.store, name)
		if err != nil {
			fmt.Fprintf(w, "%s\t\t\t%v\n", name, err)
			continue
		}
		missing := ""
		if p.Missing > 0 {
			missing = fmt.Sprintf(", without %d files that could not be read", p.Missing)
		}
		if len(p.Incomplete) > 0 {
			missing += fmt.Sprintf(", with %d open files that may be incomplete", len(p.Incomplete))
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%s%s%s\n", name, p.Files, cli.FormatBinarySize(p.Bytes, "B", 1), p.Source, p.Path, missing)
	}
	return w.Flush()
}

func (c *backupCommand) listFiles(ctx context.Context) error {
	p, err := c.openSelectedBackup(ctx)
	if err != nil {
		return err
	}
	only := "/"
	if len(c.args) > 2 {
		only = path.Clean(c.args[2])
	}
	matched := false
	err = p.forEachEntry(ctx, func(e *manifestEntry) error {
		if e.Path != only && !strings.HasPrefix(e.Path, strings.TrimSuffix(only, "/")+"/") {
			return nil
		}
		matched = true
		kind := "-"
		if e.isDir() {
			kind = "d"
		}
		mode := dfs.Access(e.Mode>>6).RWXString() + dfs.Access(e.Mode>>3).RWXString() + dfs.Access(e.Mode).RWXString()
		_, err := fmt.Fprintf(
			c.e.Stdout,
			"%s%s %s %s %d %s %s\n",
			kind,
			mode,
			e.Owner,
			e.Group,
			e.Length,
			time.UnixMilli(e.ModTime).Format("2006-01-02 15:04"),
			e.Path,
		)
		return err
	}, func(err error) error { return err })
	if err == nil && !matched {
		err = fmt.Errorf("%s has no %s", p.name, only)
	}
	return err
}

func (c *backupCommand) verifyBackups(ctx context.Context) error {
	names := c.args[1:]
	_, err := c.openSelectedBackup(ctx)
	var d *corruptionError
	if err != nil && !errors.As(err, &d) {
		return err
	}
	if len(names) == 0 {
		if names, err = listBackups(ctx, c.store); err != nil {
			return err
		}
	}
	c.meter = c.e.NewProgressMeter()
	v := &verifier{s: c.store, workers: c.workers, logf: c.warnf, meter: c.meter}
	err = v.run(ctx, names)
	c.meter.Close()
	if err != nil {
		return err
	}
	fmt.Fprintf(
		c.e.Stdout,
		"%d backups, %d files, %s read; %d corrupt\n",
		len(names),
		v.files,
		cli.FormatBinarySize(v.bytes, "B", 1),
		len(v.corruptBlobs)+v.corruptParts,
	)
	if len(v.corruptBlobs)+v.corruptParts > 0 {
		return errReported
	}
	return nil
}

func (c *backupCommand) restoreBackup(ctx context.Context) error {
	p, err := c.openSelectedBackup(ctx)
	if err != nil {
		return err
	}
	cluster, err := c.e.OpenDefaultClient()
	if err != nil {
		return err
	}
	defer cluster.Close()
	if c.path == "/" {
		c.path = p.Path // by default, restore the backup's whole subtree
	}
	c.to = cmp.Or(c.to, c.path)
	begun := time.Now()
	c.meter = c.e.NewProgressMeter()
	r := &restorer{c: cluster, p: p, subtree: c.path, dest: c.to, overwrite: c.overwrite, workers: c.workers, logf: c.warnf, meter: c.meter}
	err = r.run(ctx)
	c.meter.Close()
	if err != nil {
		return err
	}
	fmt.Fprintf(
		c.e.Stdout,
		"%s: %d files restored, %s in %.1f s",
		p.name,
		r.files.Load(),
		cli.FormatBinarySize(r.bytes.Load(), "B", 1),
		time.Since(begun).Seconds(),
	)
	if n := r.alreadyPresent.Load(); n > 0 {
		fmt.Fprintf(c.e.Stdout, "; %d already present", n)
	}
	fmt.Fprintln(c.e.Stdout)
	if n := r.failed.Load(); n > 0 {
		c.warnf("%d files and directories were not restored", n)
		return errReported
	}
	return nil
}

func (c *backupCommand) deleteSelectedBackup(ctx context.Context) error {
	p, err := c.openSelectedBackup(ctx)
	if err != nil {
		return err
	}
	n, err := deleteBackup(ctx, c.store, p.name)
	if err != nil {
		return err
	}
	fmt.Fprintf(c.e.Stdout, "deleted %s and %d files that no other backup needs\n", p.name, n)
	return nil
}

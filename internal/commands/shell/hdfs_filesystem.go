package shell

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// hdfsFS implements fileSystem for an HDFS cluster.
type hdfsFS struct {
	c           *client.Client
	name        string // file system URI of the form hdfs://authority
	homeDir     string
	user        string
	umask       dfs.Mode
	repl        uint16 // replication factor; 0 means the server's default
	blockSize   int64
	combineMode string // value of dfs.checksum.combine.mode
}

// openHDFS returns the file system of the cluster with the given authority. It connects lazily.
func openHDFS(e *cli.Env, authority string) (fileSystem, error) {
	if authority == "" {
		return nil, errors.New("Incomplete HDFS URI, no host: hdfs:///")
	}
	c, err := e.OpenClient(authority)
	if err != nil {
		return nil, err
	}
	files, err := e.Config.FileCreationSettings()
	if err != nil {
		return nil, cli.ConfigError(err)
	}
	r := &hdfsFS{c: c, name: "hdfs://" + authority, homeDir: e.HomeDir(), user: e.User, repl: files.Replication, blockSize: files.BlockSize, combineMode: files.CombineMode}
	r.umask, err = parseUmask(files.Umask)
	return r, err
}

// parseUmask parses an octal umask, or a symbolic one that lists the permissions to allow.
func parseUmask(s string) (dfs.Mode, error) {
	c := parseOctalOrSymbolicMode(s, umaskClausePattern)
	switch {
	case c == nil:
		return 0, cli.Usagef("fs.permissions.umask-mode: %q is not a umask", s)
	case c.octal:
		return c.apply(0, false) & 0o777, nil
	}
	return 0o777 &^ c.apply(0, false), nil
}

func (r *hdfsFS) uri() string           { return r.name }
func (r *hdfsFS) homeDirectory() string { return r.homeDir }
func (r *hdfsFS) Close() error          { return r.c.Close() }

// stat returns a path's status. Like all HDFS clients, it rejects paths that contain a colon.
func (r *hdfsFS) stat(ctx context.Context, path string) (*dfs.FileStatus, error) {
	if strings.Contains(path, ":") {
		return nil, cli.Usagef("Pathname %s from %s is not a valid DFS filename.", path, path)
	}
	return r.c.Stat(ctx, path)
}

func (r *hdfsFS) list(ctx context.Context, path string) ([]dfs.FileStatus, error) {
	return r.c.List(ctx, path)
}

func (r *hdfsFS) open(ctx context.Context, path string, verifyChecksums bool) (fileReader, error) {
	return r.c.OpenFile(ctx, path, client.OpenOptions{NoVerify: !verifyChecksums})
}

func (r *hdfsFS) contentSummary(ctx context.Context, path string) (*dfs.ContentSummary, error) {
	return r.c.ContentSummary(ctx, path)
}

// diskUsage returns the statistics of the whole cluster, regardless of the path.
func (r *hdfsFS) diskUsage(ctx context.Context, _ string) (dfs.FsStats, error) {
	return r.c.FsStats(ctx)
}

// create creates a file. It sends the mode both with and without the umask applied, because the
// NameNode ignores the umask under a default ACL.
func (r *hdfsFS) create(ctx context.Context, path string, opt createOptions) (io.WriteCloser, error) {
	o := client.CreateOptions{
		Mode: new(0o666 &^ r.umask), Unmasked: new(dfs.Mode(0o666)), Overwrite: opt.overwrite, LazyPersist: opt.lazyPersist,
		Replication: cmp.Or(opt.replication, r.repl), BlockSize: cmp.Or(opt.blockSize, r.blockSize), Checksum: opt.sum,
		ECPolicy: opt.ecPolicy, Replicated: opt.replicated,
	}
	if opt.lazyPersist {
		o.Replication = 1 // lazy persist uses a single in-memory replica
	}
	w, err := r.c.Create(ctx, path, o)
	if errors.Is(err, client.ErrUnevenBlock) {
		return nil, cli.Usagef("%s", errorMessage(err)) // the configured block size is invalid
	}
	if err != nil {
		return nil, err
	}
	return w, nil
}

func (r *hdfsFS) appendTo(ctx context.Context, path string, newBlock bool) (io.WriteCloser, error) {
	return r.c.Append(ctx, path, client.AppendOptions{NewBlock: newBlock})
}

func (r *hdfsFS) setECPolicy(ctx context.Context, path, policy string) error {
	return r.c.SetECPolicy(ctx, path, policy)
}

func (r *hdfsFS) mkdirs(ctx context.Context, path string) (bool, error) {
	return r.mkdirsWithMode(ctx, path, 0o777)
}

func (r *hdfsFS) mkdirsWithMode(ctx context.Context, path string, mode dfs.Mode) (bool, error) {
	return r.c.MkdirsUnmasked(ctx, path, mode&^r.umask, mode, true)
}

func (r *hdfsFS) rename(ctx context.Context, src, dst string) (bool, error) {
	return r.c.Rename(ctx, src, dst)
}

func (r *hdfsFS) trashRoot(ctx context.Context, path string) (string, error) {
	root := r.homeDir + "/.Trash"
	d, err := r.c.ServerDefaults(ctx)
	if err != nil {
		return root, err
	}
	zone := "/" // an encrypted file's trash must be in the same encryption zone
	if d.KeyProvider != "" {
		z, err := r.c.EncryptionZoneForPath(ctx, parentPath(path))
		if err != nil {
			return root, err
		}
		if z != nil {
			zone, root = z.Path, r.userTrashDir(z.Path)
		}
	}
	names, err := dfs.PathComponents(path)
	for ; d.SnapshotTrash && err == nil && len(dfs.JoinPath(names...)) > len(zone); names = names[:len(names)-1] {
		st, err := r.c.Stat(ctx, dfs.JoinPath(names...))
		if err != nil {
			return root, err
		}
		if st.Flags&dfs.FlagSnapshotEnabled != 0 {
			return r.userTrashDir(dfs.JoinPath(names...)), nil
		}
	}
	return root, err
}

func (r *hdfsFS) userTrashDir(dir string) string { return cli.JoinPath(dir, ".Trash/"+r.user) }

func (r *hdfsFS) encryptionZoneTrashRoots(ctx context.Context) (roots []string, err error) {
	if d, err := r.c.ServerDefaults(ctx); err != nil || d.KeyProvider == "" {
		return nil, err
	}
	zones, err := r.c.EncryptionZones(ctx)
	if dfs.Is(err, dfs.Permission) { // only the superuser can list encryption zones; others skip them
		return nil, nil
	}
	for _, z := range zones {
		roots = append(roots, r.userTrashDir(z.Path))
	}
	return roots, err
}

func (r *hdfsFS) renameToTrash(ctx context.Context, src, dst string) error {
	return r.c.Rename2(ctx, src, dst, dfs.RenameOptions{ToTrash: true})
}

func (r *hdfsFS) remove(ctx context.Context, path string, recursive bool) (bool, error) {
	return r.c.Delete(ctx, path, recursive)
}

func (r *hdfsFS) chmod(ctx context.Context, path string, mode dfs.Mode) error {
	return r.c.SetPermission(ctx, path, mode)
}

func (r *hdfsFS) chown(ctx context.Context, path, owner, group string) error {
	return r.c.SetOwner(ctx, path, owner, group)
}

func (r *hdfsFS) setTimes(ctx context.Context, path string, mtime, atime int64) error {
	return r.c.SetTimes(ctx, path, mtime, atime)
}

func (r *hdfsFS) setReplication(ctx context.Context, path string, replication uint16) (bool, error) {
	return r.c.SetReplication(ctx, path, replication)
}

func (r *hdfsFS) trashInterval(ctx context.Context) (time.Duration, error) {
	d, err := r.c.ServerDefaults(ctx)
	return time.Duration(d.TrashInterval) * time.Minute, err
}

func (r *hdfsFS) checksum(ctx context.Context, path string) (string, []byte, error) {
	sum := r.c.Checksum
	if strings.EqualFold(r.combineMode, "COMPOSITE_CRC") {
		sum = r.c.CompositeChecksum
	}
	s, err := sum(ctx, path)
	if err != nil {
		return "", nil, err
	}
	return s.Algorithm, s.Value, nil
}

// compositeCRC returns the CRC of a file's contents, which is independent of its block layout.
func (r *hdfsFS) compositeCRC(ctx context.Context, path string) (dfs.ChecksumType, uint32, error) {
	s, err := r.c.CompositeChecksum(ctx, path)
	if err != nil {
		return 0, 0, err
	}
	if s.Ciphertext {
		return 0, 0, errCiphertext
	}
	kind := map[string]dfs.ChecksumType{"COMPOSITE-CRC32C": dfs.ChecksumCRC32C, "COMPOSITE-CRC32": dfs.ChecksumCRC32}[s.Algorithm]
	if kind == 0 || len(s.Value) != 4 {
		return 0, 0, errors.New(r.name + path + " has no comparable checksum: " + s.Algorithm)
	}
	return kind, binary.BigEndian.Uint32(s.Value), nil
}

// errCiphertext means that the DataNodes' checksum covers an encrypted file's ciphertext.
var errCiphertext = errors.New("the checksum covers encrypted data")

// renameOverwriting atomically renames src to dst, overwriting dst if it exists.
func (r *hdfsFS) renameOverwriting(ctx context.Context, src, dst string) error {
	return r.c.Rename2(ctx, src, dst, dfs.RenameOptions{Overwrite: true})
}

func (r *hdfsFS) checkAccess(ctx context.Context, path string, want dfs.Access) error {
	return r.c.CheckAccess(ctx, path, want)
}

// replicaCountPerBlock returns the number of replicas of each block of a file.
func (r *hdfsFS) replicaCountPerBlock(ctx context.Context, path string) ([]int, error) {
	l, err := r.c.BlockLocations(ctx, path, 0, 1<<62)
	if err != nil {
		return nil, err
	}
	counts := make([]int, len(l.Blocks))
	for i := range l.Blocks {
		counts[i] = len(l.Blocks[i].Locs)
	}
	return counts, nil
}

func (r *hdfsFS) truncate(ctx context.Context, path string, length int64) (bool, error) {
	return r.c.Truncate(ctx, path, length)
}

func (r *hdfsFS) isClosed(ctx context.Context, path string) (bool, error) {
	return r.c.IsFileClosed(ctx, path)
}

func (r *hdfsFS) concat(ctx context.Context, target string, sources []string) error {
	return r.c.Concat(ctx, target, sources)
}

// storageTypeQuotas returns the quota and usage of each storage type that has a quota.
func (r *hdfsFS) storageTypeQuotas(ctx context.Context, path string) (map[dfs.StorageType]client.TypeQuota, error) {
	return r.c.TypeQuotas(ctx, path)
}

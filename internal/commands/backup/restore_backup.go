package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync/atomic"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/protocol"
)

// restorer restores a backup, or a subtree of it, into a cluster.
type restorer struct {
	c         *client.Client
	p         *storedBackup
	subtree   string // path in the backup to restore, recursively
	dest      string // cluster path to which the subtree is restored
	overwrite bool   // replace existing files whose contents differ
	workers   int
	logf      func(format string, args ...any)
	meter     *cli.ProgressMeter

	files, alreadyPresent, failed, bytes atomic.Int64
}

// run restores directories and files. Directory attributes come last, since creating files changes
// the mtime and could exceed a quota. run may be called again after an interruption.
func (r *restorer) run(ctx context.Context) error {
	r.meter.AddTotal(r.p.Files, r.p.Bytes, r.subtree == r.p.Path)
	err := parallelForEachOrdered(ctx, r.workers, func(yield func(*manifestEntry) error) error {
		return r.forEachEntryToRestore(ctx, func(e *manifestEntry) error {
			if !e.isDir() {
				return yield(e)
			}
			return r.tryRestoreEntry(ctx, e, r.restoreDir)
		}, r.skipCorruptManifestPart)
	}, func(e *manifestEntry) error { return r.tryRestoreEntry(ctx, e, r.restoreFile) }, func(*manifestEntry) error { return nil })
	if err != nil {
		return err
	}
	return parallelForEachOrdered(ctx, r.workers, func(yield func(*manifestEntry) error) error {
		return r.forEachEntryToRestore(ctx, func(e *manifestEntry) error {
			if !e.isDir() {
				return nil
			}
			return yield(e)
		}, func(error) error { return nil })
	}, func(e *manifestEntry) error { return r.tryRestoreEntry(ctx, e, r.restoreDirAttributes) }, func(*manifestEntry) error { return nil })
}

// forEachEntryToRestore calls f for each entry in the subtree being restored.
func (r *restorer) forEachEntryToRestore(ctx context.Context, f func(*manifestEntry) error, onError func(error) error) error {
	matched := false
	below := strings.TrimSuffix(r.subtree, "/") + "/"
	err := r.p.forEachEntry(ctx, func(e *manifestEntry) error {
		if e.Path != r.subtree && !strings.HasPrefix(e.Path, below) {
			return nil
		}
		matched = true
		return f(e)
	}, onError)
	if err == nil && !matched {
		err = fmt.Errorf("%s has no %s", r.p.name, r.subtree)
	}
	return err
}

func (r *restorer) skipCorruptManifestPart(err error) error {
	var d *corruptionError
	if !errors.As(err, &d) {
		return err
	}
	r.failed.Add(1)
	r.logf("%v: its files are not restored", err)
	return nil
}

// destPath returns the path in the cluster to which e is restored.
func (r *restorer) destPath(e *manifestEntry) string {
	if e.Path == r.subtree {
		return r.dest
	}
	return joinPath(r.dest, strings.TrimPrefix(e.Path[len(strings.TrimSuffix(r.subtree, "/")):], "/"))
}

// tryRestoreEntry calls the given function to restore one file or directory. A failure is only
// printed, so that the restore continues, unless the cluster is down.
func (r *restorer) tryRestoreEntry(ctx context.Context, e *manifestEntry, do func(ctx context.Context, e *manifestEntry, to string) error) error {
	to := r.destPath(e)
	if e.Extra.hasRawXAttrs() {
		to = reservedRawPath(to)
	}
	err := do(ctx, e, to)
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	if _, statErr := r.c.Stat(ctx, "/"); statErr != nil {
		return statErr
	}
	r.failed.Add(1)
	r.logf("%s is not restored: %s", e.Path, cli.ErrorMessage(err))
	return nil
}

// createPrivateDir creates a directory that only its owner can enter, because its own attributes
// are restored after all files. An existing directory loses the access that the backup denies.
func (r *restorer) createPrivateDir(ctx context.Context, e *manifestEntry, dest string) error {
	// Nothing restores the ancestors of the destination, so they must not inherit the private mode.
	if e.Path == r.subtree {
		if err := r.c.Mkdirs(ctx, path.Dir(path.Clean(r.dest)), client.MkdirsOptions{}); err != nil {
			return err
		}
	}
	if err := r.c.Mkdirs(ctx, dest, client.MkdirsOptions{Mode: new(dfs.Mode(0o700))}); err != nil {
		return err
	}

	st, err := r.c.Stat(ctx, dest)
	if err != nil {
		return err
	}
	if excess := st.Mode &^ e.Mode & 0o077; excess != 0 {
		return r.c.SetPermission(ctx, dest, st.Mode&^excess)
	}
	return nil
}

func (r *restorer) restoreDir(ctx context.Context, e *manifestEntry, dest string) error {
	if err := r.createPrivateDir(ctx, e, dest); err != nil {
		return err
	}
	if zone, ok := e.Extra.XAttrs[zoneXAttr]; ok { // create the encryption zone before restoring its files
		if err := r.c.SetXAttr(ctx, dest, zoneXAttr, zone, dfs.XAttrCreate|dfs.XAttrReplace); err != nil {
			return err
		}
	}
	if e.Extra.EC != "" {
		if err := r.c.SetECPolicy(ctx, dest, e.Extra.EC); err != nil {
			return err
		}
	}
	if e.Extra.Policy == "" {
		return nil
	}
	// Set the storage policy now, before the directory's files are restored.
	return r.c.SetStoragePolicy(ctx, dest, e.Extra.Policy)
}

// restoreFile restores one file under a temporary name, verifies its contents and renames it.
func (r *restorer) restoreFile(ctx context.Context, e *manifestEntry, dest string) error {
	defer r.meter.AddCompleted(1, 0)
	if e.Sum == sumMissing {
		return errors.New("it could not be read when the backup was made")
	}
	if slices.Contains(r.p.Incomplete, e.Path) {
		r.logf("%s was open when the backup was made, and may lack flushed bytes", e.Path)
	}

	st, err := r.c.Stat(ctx, dest)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err == nil {
		same := st.Type == dfs.TypeFile && st.Length == e.Length
		if same && e.Length > 0 {
			crc, known := fetchFileCRC(ctx, r.c, dest)
			same = known && crc == e.CRC
		}
		if same {
			r.alreadyPresent.Add(1)
			return r.restoreAttributes(ctx, e, dest)
		}
		if !r.overwrite || st.Type != dfs.TypeFile {
			return errors.New("the target exists and differs; --overwrite replaces files")
		}
	}
	// Use a predictable temporary name, so that a retry overwrites any partial file.
	temp := path.Join(path.Dir(dest), fmt.Sprintf(".restoring.%x", sha256.Sum256([]byte(dest)))[:30])
	if err = r.restoreFileContents(ctx, e, temp); err == nil {
		if err := r.restoreAttributes(ctx, e, temp); err != nil {
			return err
		}
		err = checkRestoredFileDecryptable(ctx, r.c, e, temp)
	}
	if err != nil {
		_, rmErr := r.c.Delete(context.WithoutCancel(ctx), temp, false)
		return errors.Join(err, rmErr)
	}
	if err := r.c.Rename(ctx, temp, dest, client.RenameOptions{Overwrite: r.overwrite}); err != nil {
		return err
	}
	r.files.Add(1)
	r.bytes.Add(e.Length)
	r.meter.AddCompleted(0, e.Length)
	return nil
}

func (r *restorer) restoreFileContents(ctx context.Context, e *manifestEntry, tempPath string) error {
	opt := client.CreateOptions{Mode: new(dfs.Mode(0o600)), Overwrite: true, Replication: e.Replication, BlockSize: e.BlockSize, StoragePolicy: e.Extra.Policy,
		ECPolicy: e.Extra.EC, Replicated: e.Extra.EC == ""}
	if p, _ := dfs.PolicyByName(e.Extra.Policy); p.OnCreate {
		opt.StoragePolicy, opt.LazyPersist = "", true
	}
	w, err := r.c.Create(ctx, tempPath, opt)
	if err != nil {
		return err
	}
	if err := copyAndVerifyBlob(ctx, r.p.s, e, w); err != nil {
		return errors.Join(err, w.Abort())
	}
	return w.Close()
}

// restoreAttributes restores the attributes of a file or directory. It skips those that already
// match, since each change costs an edit log write.
func (r *restorer) restoreAttributes(ctx context.Context, e *manifestEntry, dest string) error {
	st, err := r.c.Stat(ctx, dest)
	if err != nil {
		return err
	}

	// The mode follows the owner and the ACL, or its group bits would apply to the wrong users.
	if st.Owner != e.Owner || st.Group != e.Group {
		err = r.c.SetOwner(ctx, dest, e.Owner, e.Group)
	}
	if err == nil && st.Flags&dfs.FlagACL != 0 && e.Extra.ACL == "" { // remove an ACL that the restored path inherited from its parent
		if err = r.c.RemoveACL(ctx, dest); err == nil {
			st, err = r.c.Stat(ctx, dest)
		}
	}
	if err == nil && e.Extra.ACL != "" {
		var acl []dfs.ACLEntry
		if acl, err = dfs.ParseACL(e.Extra.ACL, true); err == nil {
			err = r.c.SetACL(ctx, dest, protocol.ExpandACLWithMode(e.Mode, acl))
		}
	}
	if err == nil && st.Mode != e.Mode {
		err = r.c.SetPermission(ctx, dest, e.Mode)
	}

	for name, value := range e.Extra.XAttrs {
		if err == nil {
			err = r.c.SetXAttr(ctx, dest, name, value, dfs.XAttrCreate|dfs.XAttrReplace)
		}
	}
	if err == nil && !e.isDir() && e.Extra.EC == "" && st.Replication != e.Replication {
		_, err = r.c.SetReplication(ctx, dest, e.Replication)
	}
	if err != nil {
		return err
	}
	atime := e.AccessTime
	if e.isDir() {
		atime = -1
	}
	return r.c.SetTimes(ctx, dest, e.ModTime, atime)
}

func (r *restorer) restoreDirAttributes(ctx context.Context, e *manifestEntry, dest string) error {
	if err := r.restoreAttributes(ctx, e, dest); err != nil {
		return err
	}
	names, bytes := int64(client.KeepQuota), int64(client.KeepQuota)
	if e.Extra.NSQuota != nil {
		names = *e.Extra.NSQuota
	}
	if e.Extra.SpaceQuota != nil {
		bytes = *e.Extra.SpaceQuota
	}
	if names != client.KeepQuota || bytes != client.KeepQuota {
		if err := r.c.Admin().SetQuota(ctx, dest, names, bytes); err != nil {
			return err
		}
	}
	for _, t := range dfs.QuotaTypes {
		if bytes, ok := e.Extra.TypeQuotas[t.String()]; ok {
			if err := r.c.Admin().SetTypeQuota(ctx, dest, bytes, t); err != nil {
				return err
			}
		}
	}
	return nil
}

package zones

import (
	"context"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/internal/security/kms"

	"golang.org/x/sync/errgroup"
)

// Re-encryption rewraps the keys of a zone's files with the latest version of the zone key. The
// data keys and file contents do not change, so files stay readable throughout.
//
// The request and its progress are stored in the zone's attribute. A newly active NameNode restarts
// from the first file and skips those already done. Files are visited in inode ID order, so a
// rename cannot cause one to be missed.
const (
	inodesPerLockHold = 2000 // inodes scanned per lock acquisition
	filesPerBatch     = 500  // files per KMS request
	// maxConcurrentEdits limits how many re-encryption edits are in flight. Concurrent edits can
	// share one edit log sync.
	maxConcurrentEdits = 64
	// retryInterval is the time between attempts to resume re-encryption, for example after safe
	// mode or a KMS outage.
	retryInterval = 10 * time.Second
)

// NotifyReencryptionRequested wakes RunReencryption to look for new requests. It never blocks.
func (k *KeyManager) NotifyReencryptionRequested() {
	select {
	case k.wake <- struct{}{}:
	default:
	}
}

// IsReencrypting reports whether the zone is being re-encrypted now. k may be nil.
func (k *KeyManager) IsReencrypting(zone dfs.InodeID) bool {
	return k != nil && k.running.Load() == uint64(zone)
}

// RunReencryption re-encrypts the zones that have a pending request, one at a time, until ctx is
// done. It runs on the active NameNode.
func (k *KeyManager) RunReencryption(ctx context.Context) {
	ticker := time.NewTicker(retryInterval)
	defer ticker.Stop()
	for {
		for f := k.nextZoneToReencrypt(0); f.ID != 0 && ctx.Err() == nil; f = k.nextZoneToReencrypt(f.ID) {
			k.running.Store(uint64(f.ID))
			if err := k.reencryptZone(ctx, f); err != nil && ctx.Err() == nil {
				k.Log.Warn("re-encryption paused", "key", f.Key, "for", retryInterval, "err", err)
			}
			k.running.Store(0)
		}
		select {
		case <-k.wake:
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// nextZoneToReencrypt returns the first zone above the given ID that has a pending re-encryption.
func (k *KeyManager) nextZoneToReencrypt(after dfs.InodeID) (found ResolvedZone) {
	k.Lock.Lock()
	defer k.Lock.Unlock()
	ForEachZone(k.Tree, after, func(f ResolvedZone, _ *namespace.ResolvedPath) bool {
		if f.isReencryptionPending() {
			found = f
		}
		return found.ID == 0
	})
	return found
}

// reencryptionPass is the state of one scan over the files of a zone.
type reencryptionPass struct {
	ResolvedZone
	nextID   uint64 // next inode to scan
	done     bool   // whether all inodes have been scanned
	files    []dfs.InodeID
	keys     []kms.Wrapped // encrypted keys, in the same order as files
	failures int64         // failed files in this pass; the next pass retries them
}

func (k *KeyManager) reencryptZone(ctx context.Context, f ResolvedZone) error {
	k.invalidateEDEKCache(f.Key)
	for p := (reencryptionPass{ResolvedZone: f}); !p.done; {
		if k.Paused() {
			return nil
		}
		p.files, p.keys = p.files[:0], p.keys[:0]
		for !p.done && len(p.files) < filesPerBatch && ctx.Err() == nil {
			k.collectFilesToReencrypt(&p)
		}
		done, err := k.reencryptBatch(ctx, &p)
		if err != nil {
			return err
		}
		if proceed, err := k.commitReencryptionProgress(ctx, &p, done); !proceed {
			return err
		}
	}
	return nil
}

// collectFilesToReencrypt resumes scanning the zone, and adds to p the files whose encrypted keys
// (EDEKs) use an old version of the zone's key.
func (k *KeyManager) collectFilesToReencrypt(p *reencryptionPass) {
	k.Lock.Lock()
	defer k.Lock.Unlock()
	seen := 0
	p.done = true
	k.Tree.ForEachXAttrList(p.nextID, func(id uint64, list []dfs.XAttr) bool {
		seen++
		if seen > inodesPerLockHold || len(p.files) == filesPerBatch {
			p.nextID, p.done = id, false
			return false
		}
		value, _ := inode.FindRawXAttr(list, protocol.FileKeyXAttr)
		key, err := parseFileKey(value)
		if err == nil && key.version != p.Reencryption.KeyVersion && k.Tree.FindEncryptionZone(dfs.InodeID(id)) == p.ID {
			p.files = append(p.files, dfs.InodeID(id))
			p.keys = append(p.keys, kms.Wrapped{Version: key.version, IV: key.iv, Key: kms.Version{Version: "EEK", Material: key.wrapped}})
		}
		return true
	})
}

// reencryptBatch has the KMS re-encrypt the EDEKs that p has collected. It writes the new EDEKs to
// the edit log and returns their number.
func (k *KeyManager) reencryptBatch(ctx context.Context, p *reencryptionPass) (numReencrypted int64, err error) {
	if len(p.files) == 0 {
		return 0, ctx.Err()
	}
	keys, err := k.Server.ReencryptEDEKs(ctx, p.Key, p.keys)
	if dfs.Is(err, dfs.Unavailable) || dfs.Is(err, dfs.Canceled) {
		return 0, err
	}
	if err != nil {
		_ = k.recordKMSFailure(err, "re-encrypt keys", p.Key) // the failure is reported in the re-encryption status
		p.failures += int64(len(p.files))
		return 0, nil
	}
	var group errgroup.Group
	group.SetLimit(maxConcurrentEdits)
	for i, w := range keys {
		group.Go(func() error {
			_, err := k.Propose(ctx, &op.SetXAttr{Head: op.Head{Time: k.NowMillis()}, Target: p.files[i], Flags: op.XAttrReplace,
				Space: dfs.XAttrRaw, Name: protocol.FileKeyXAttr, Value: fileKey{w.Key.Material, w.IV, w.Version}.marshal()})
			if dfs.Is(err, dfs.Conflict) { // the file was deleted meanwhile, so skip it
				return nil
			}
			return err
		})
	}
	return int64(len(keys)), group.Wait()
}

// commitReencryptionProgress writes a zone's re-encryption progress to the edit log. proceed is
// false if the re-encryption was canceled or the zone deleted.
func (k *KeyManager) commitReencryptionProgress(ctx context.Context, p *reencryptionPass, numReencrypted int64) (proceed bool, err error) {
	for ctx.Err() == nil {
		o := k.newReencryptionProgressOp(p, numReencrypted)
		if o == nil {
			return false, nil
		}
		// If the re-encryption was canceled meanwhile, the edit fails with dfs.Conflict instead of
		// overwriting the cancellation.
		if _, err := k.Propose(ctx, o); !dfs.Is(err, dfs.Conflict) {
			return err == nil, err
		}
	}
	return false, ctx.Err()
}

func (k *KeyManager) newReencryptionProgressOp(p *reencryptionPass, numReencrypted int64) *op.SetXAttr {
	k.Lock.Lock()
	defer k.Lock.Unlock()
	root, ok := k.Tree.Inode(p.ID)
	if !ok {
		return nil
	}
	z := zoneRootedAt(k.Tree, &root)
	if !z.isReencryptionPending() || z.Reencryption.Submitted != p.Reencryption.Submitted || z.Reencryption.KeyVersion != p.Reencryption.KeyVersion {
		return nil
	}
	z.Reencryption.Files += numReencrypted
	z.Reencryption.Failures = p.failures
	if p.done {
		z.Reencryption.Completed = k.NowMillis()
	}
	return z.NewSetXAttrOp(op.Head{Time: k.NowMillis(), Auth: k.Tree.PathPermissionHash(&root)}, p.ID)
}

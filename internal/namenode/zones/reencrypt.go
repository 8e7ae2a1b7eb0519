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
		zone := k.nextZoneToReencrypt(0)
		for ; zone.ID != 0 && ctx.Err() == nil; zone = k.nextZoneToReencrypt(zone.ID) {
			k.running.Store(uint64(zone.ID))
			if err := k.reencryptZone(ctx, zone); err != nil && ctx.Err() == nil {
				k.Log.Warn("re-encryption paused", "key", zone.Key, "for", retryInterval, "err", err)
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
	ForEachZone(k.Tree, after, func(zone ResolvedZone, _ *namespace.ResolvedPath) bool {
		if zone.isReencryptionPending() {
			found = zone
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

func (k *KeyManager) reencryptZone(ctx context.Context, zone ResolvedZone) error {
	k.invalidateEDEKCache(zone.Key)
	for pass := (reencryptionPass{ResolvedZone: zone}); !pass.done; {
		if k.Paused() {
			return nil
		}

		pass.files = pass.files[:0]
		pass.keys = pass.keys[:0]
		for !pass.done && len(pass.files) < filesPerBatch && ctx.Err() == nil {
			k.collectFilesToReencrypt(&pass)
		}

		numReencrypted, err := k.reencryptBatch(ctx, &pass)
		if err != nil {
			return err
		}
		if proceed, err := k.commitReencryptionProgress(ctx, &pass, numReencrypted); !proceed {
			return err
		}
	}
	return nil
}

// collectFilesToReencrypt resumes scanning the zone, and adds to pass the files whose encrypted keys
// (EDEKs) use an old version of the zone's key.
func (k *KeyManager) collectFilesToReencrypt(pass *reencryptionPass) {
	k.Lock.Lock()
	defer k.Lock.Unlock()

	seen := 0
	pass.done = true
	k.Tree.ForEachXAttrList(pass.nextID, func(id uint64, list []dfs.XAttr) bool {
		seen++
		if seen > inodesPerLockHold || len(pass.files) == filesPerBatch {
			pass.nextID = id
			pass.done = false
			return false
		}

		value, _ := inode.FindRawXAttr(list, protocol.FileKeyXAttr)
		key, err := parseFileKey(value)
		hasOldKey := err == nil && key.version != pass.Reencryption.KeyVersion
		if hasOldKey && k.Tree.FindEncryptionZone(dfs.InodeID(id)) == pass.ID {
			pass.files = append(pass.files, dfs.InodeID(id))
			pass.keys = append(pass.keys, kms.Wrapped{
				Version: key.version,
				IV:      key.iv,
				Key:     kms.Version{Version: "EEK", Material: key.wrapped},
			})
		}
		return true
	})
}

// reencryptBatch has the KMS re-encrypt the EDEKs that pass has collected. It writes the new EDEKs
// to the edit log and returns their number.
func (k *KeyManager) reencryptBatch(
	ctx context.Context, pass *reencryptionPass,
) (numReencrypted int64, err error) {
	if len(pass.files) == 0 {
		return 0, ctx.Err()
	}

	keys, err := k.Server.ReencryptEDEKs(ctx, pass.Key, pass.keys)
	if dfs.Is(err, dfs.Unavailable) || dfs.Is(err, dfs.Canceled) {
		return 0, err
	}
	if err != nil {
		// The re-encryption status reports the failure.
		_ = k.recordKMSFailure(err, "re-encrypt keys", pass.Key)
		pass.failures += int64(len(pass.files))
		return 0, nil
	}

	var group errgroup.Group
	group.SetLimit(maxConcurrentEdits)
	for i, edek := range keys {
		group.Go(func() error {
			_, err := k.Propose(ctx, &op.SetXAttr{
				Head:   op.Head{Time: k.NowMillis()},
				Target: pass.files[i],
				Flags:  op.XAttrReplace,
				Space:  dfs.XAttrRaw,
				Name:   protocol.FileKeyXAttr,
				Value:  fileKey{edek.Key.Material, edek.IV, edek.Version}.marshal(),
			})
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
func (k *KeyManager) commitReencryptionProgress(
	ctx context.Context, pass *reencryptionPass, numReencrypted int64,
) (proceed bool, err error) {
	for ctx.Err() == nil {
		edit := k.newReencryptionProgressOp(pass, numReencrypted)
		if edit == nil {
			return false, nil
		}
		// If the re-encryption was canceled meanwhile, the edit fails with dfs.Conflict instead of
		// overwriting the cancellation.
		if _, err := k.Propose(ctx, edit); !dfs.Is(err, dfs.Conflict) {
			return err == nil, err
		}
	}
	return false, ctx.Err()
}

func (k *KeyManager) newReencryptionProgressOp(pass *reencryptionPass, numReencrypted int64) *op.SetXAttr {
	k.Lock.Lock()
	defer k.Lock.Unlock()

	root, ok := k.Tree.Inode(pass.ID)
	if !ok {
		return nil
	}
	zone := zoneRootedAt(k.Tree, &root)
	if !zone.isReencryptionPending() {
		return nil
	}
	current, started := zone.Reencryption, pass.Reencryption
	if current.Submitted != started.Submitted || current.KeyVersion != started.KeyVersion {
		return nil // another request has replaced the one that this pass serves
	}

	zone.Reencryption.Files += numReencrypted
	zone.Reencryption.Failures = pass.failures
	if pass.done {
		zone.Reencryption.Completed = k.NowMillis()
	}
	head := op.Head{Time: k.NowMillis(), Auth: k.Tree.PathPermissionHash(&root)}
	return zone.NewSetXAttrOp(head, pass.ID)
}

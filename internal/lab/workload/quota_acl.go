package workload

import (
	"context"
	"path"
	"slices"

	"redoubt/client"
	"redoubt/dfs"
)

// The quotas of the directories with the workload's files are never reached. They make the NameNode
// keep usage counts through every change.
const (
	largeNameQuota  = 1 << 30
	largeSpaceQuota = 1 << 50
)

// readerACLEntry is the entry that createRestrictedDir adds to an ACL.
var readerACLEntry = dfs.ACLEntry{Type: dfs.ACLUser, Name: "reader", Perm: dfs.Read}

// createRestrictedDir creates a directory with an ACL, and with a quota that allows no entry.
func (r *opRun) createRestrictedDir(ctx context.Context) error {
	dir := r.pickDir()
	name := path.Join(dir.Path, markersDir, r.w.newUniqueName())
	r.setResultPath(dir, name)
	if err := r.w.createMarkerDir(ctx, r.client, name); err != nil {
		return err
	}

	if err := r.client.ModifyACL(ctx, name, []dfs.ACLEntry{readerACLEntry}); err != nil {
		return err
	}
	if err := r.client.Admin().SetQuota(ctx, name, 1, largeSpaceQuota); err != nil {
		return err
	}

	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	r.w.restricted = append(r.w.restricted, name)
	return nil
}

// verifyRestrictedDir checks that a directory from createRestrictedDir has its ACL and its quota.
func (v *verifier) verifyRestrictedDir(ctx context.Context, dir string) {
	v.retryUntilDeadline(ctx, Lost, dir, func(ctx context.Context) error {
		acl, err := v.client.ACLStatus(ctx, dir)
		if err != nil {
			return err
		}
		if !slices.Contains(acl.Entries, readerACLEntry) {
			v.w.recordViolation(newViolation(Lost, dir, "has the ACL %v", acl.Entries))
		}

		err = v.client.Mkdirs(ctx, path.Join(dir, "child"), client.MkdirsOptions{NoParents: true})
		if err == nil {
			v.w.recordViolation(newViolation(Lost, dir, "its quota is not enforced"))
		}
		if dfs.Is(err, dfs.NSQuotaExceeded) {
			return nil
		}
		return err
	})
}

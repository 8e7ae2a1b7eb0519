package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// sourceTree is an immutable directory tree in a cluster: a snapshot or another read-only view.
type sourceTree struct {
	c    *client.Client
	root string // path of the snapshot or other read-only view
	path string // original path, as recorded in the manifest
}

// walkEntry is a file or directory visited by sourceTree.walk.
type walkEntry struct {
	manifestEntry
	st         *dfs.FileStatus
	sourcePath string // path inside the snapshot being backed up
	// parentPolicy and parentEC are the parent directory's storage and erasure coding policies.
	parentPolicy uint8
	parentEC     *dfs.ECPolicy
}

// pathInSnapshot returns the path of a file inside the snapshot being backed up, given its original
// path.
func (t *sourceTree) pathInSnapshot(path string) string {
	return strings.TrimSuffix(t.root, "/") + strings.TrimPrefix(path, strings.TrimSuffix(t.path, "/"))
}

// walk calls f for every file and directory in preorder, with siblings sorted by name. If
// resumeAfter is not empty, the walk starts after that path.
func (t *sourceTree) walk(ctx context.Context, resumeAfter string, f func(*walkEntry) error) error {
	st, err := t.c.Stat(ctx, t.pathInSnapshot(t.path))
	if err != nil {
		return err
	}
	top := t.newWalkEntry(t.path, st, new(dfs.FileStatus))
	if resumeAfter == "" {
		if err := f(top); err != nil {
			return err
		}
	}
	if st.Type != dfs.TypeDirectory {
		return fmt.Errorf("%s is not a directory", t.path)
	}
	rest, err := dfs.PathComponents(strings.TrimPrefix(resumeAfter, strings.TrimSuffix(t.path, "/")))
	if resumeAfter == "" || resumeAfter == t.path {
		rest, err = nil, nil
	}
	if err != nil {
		return err
	}
	return t.walkChildren(ctx, top, rest, f)
}

// walkChildren calls f for dir's descendants. resumeAfter holds the components of the last path
// already visited, relative to dir; everything up to that path is skipped.
func (t *sourceTree) walkChildren(ctx context.Context, dir *walkEntry, resumeAfter []string, f func(*walkEntry) error) error {
	if err := cli.CheckWalkDepth(dir.Path); err != nil {
		return fmt.Errorf("%s: %w", dir.Path, err)
	}
	last := ""
	if len(resumeAfter) > 0 {
		last = resumeAfter[0]
		path := joinPath(dir.Path, last)
		st, err := t.c.Stat(ctx, t.pathInSnapshot(path))
		if err != nil {
			return err
		}
		if st.Type == dfs.TypeDirectory {
			if err := t.walkChildren(ctx, t.newWalkEntry(path, st, dir.st), resumeAfter[1:], f); err != nil {
				return err
			}
		}
	}
	for {
		page, err := t.c.ListPage(ctx, dir.sourcePath, last, false)
		if err != nil {
			return err
		}
		for i := range page.Entries {
			st := &page.Entries[i].FileStatus
			last = st.Name
			e := t.newWalkEntry(joinPath(dir.Path, last), st, dir.st)
			if err := f(e); err != nil {
				return err
			}
			if st.Type != dfs.TypeDirectory {
				continue
			}
			if err := t.walkChildren(ctx, e, nil, f); err != nil {
				return err
			}
		}
		if page.Remaining == 0 || len(page.Entries) == 0 {
			return nil
		}
	}
}

func joinPath(dir, name string) string { return strings.TrimSuffix(dir, "/") + "/" + name }

func (t *sourceTree) newWalkEntry(path string, st, parent *dfs.FileStatus) *walkEntry {
	e := &walkEntry{st: st, sourcePath: t.pathInSnapshot(path), parentPolicy: parent.StoragePolicy, parentEC: parent.ECPolicy}
	if st.Flags&dfs.FlagEncrypted != 0 { // never store the plaintext of an encryption zone
		e.sourcePath = reservedRawPath(e.sourcePath)
	}
	e.manifestEntry = manifestEntry{
		Path:        path,
		Length:      st.Length,
		Mode:        st.Mode,
		Owner:       st.Owner,
		Group:       st.Group,
		ModTime:     st.ModTime,
		AccessTime:  st.AccessTime,
		Replication: st.Replication,
		BlockSize:   st.BlockSize,
		ID:          uint64(st.ID),
	}
	if st.Type == dfs.TypeDirectory {
		e.Sum, e.Length = sumDirectory, 0
	}
	return e
}

// fetchAttributes fills in the attributes that a directory listing omits. If old is not nil, it
// holds the previous backup's ACL and extended attributes, which are reused instead of fetched.
func (t *sourceTree) fetchAttributes(ctx context.Context, e *walkEntry, old *extraAttrs) error {
	x := &e.Extra
	if e.st.StoragePolicy != e.parentPolicy && e.st.StoragePolicy != 0 {
		p, ok := dfs.PolicyByID(e.st.StoragePolicy)
		if !ok {
			return fmt.Errorf("%s has the unknown storage policy %d", e.Path, e.st.StoragePolicy)
		}
		x.Policy = p.Name
	}
	switch own := e.st.ECPolicy.String(); {
	case !e.isDir():
		x.EC = own
	case own != e.parentEC.String():
		x.EC = cmp.Or(own, dfs.ReplicationEC)
	}
	if old != nil {
		x.ACL, x.XAttrs = old.ACL, old.XAttrs
	} else if err := t.fetchACLAndXAttrs(ctx, e); err != nil {
		return err
	}
	if !e.isDir() {
		return nil
	}
	return t.fetchQuotas(ctx, e)
}

func (t *sourceTree) fetchACLAndXAttrs(ctx context.Context, e *walkEntry) error {
	if e.st.Flags&dfs.FlagACL != 0 {
		acl, err := t.c.ACLStatus(ctx, e.sourcePath)
		if err != nil {
			return err
		}
		var text []string
		for _, a := range acl.Entries {
			text = append(text, a.String())
		}
		e.Extra.ACL = strings.Join(text, ",")
	}
	list, err := t.c.XAttrs(ctx, e.sourcePath)
	if err != nil && !dfs.Is(err, dfs.Unsupported) {
		return err
	}
	for i := range list {
		if e.Extra.XAttrs == nil {
			e.Extra.XAttrs = map[string][]byte{}
		}
		e.Extra.XAttrs[list[i].FullName()] = slices.Clone(list[i].Value)
	}
	return nil
}

// fetchQuotas reads the quotas from the live directory, because snapshots do not record them.
func (t *sourceTree) fetchQuotas(ctx context.Context, e *walkEntry) error {
	sum, err := t.c.ContentSummary(ctx, e.Path)
	if dfs.Is(err, dfs.NotFound) || dfs.Is(err, dfs.ParentNotDirectory) {
		return nil // the directory was renamed or deleted since the snapshot
	}
	if err != nil {
		return err
	}
	// Skip the root directory's default namespace quota. Its value is client.KeepQuota.
	if sum.NSQuota >= 0 && sum.NSQuota != client.KeepQuota {
		e.Extra.NSQuota = &sum.NSQuota
	}
	if sum.DSQuota >= 0 {
		e.Extra.SpaceQuota = &sum.DSQuota
	}
	for i, bytes := range sum.TypeQuota {
		if bytes >= 0 {
			if e.Extra.TypeQuotas == nil {
				e.Extra.TypeQuotas = map[string]int64{}
			}
			e.Extra.TypeQuotas[dfs.QuotaTypes[i].String()] = bytes
		}
	}
	return nil
}

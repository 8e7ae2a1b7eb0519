package webhdfs

import (
	"context"
	"errors"
	"math"
	"path"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
	"redoubt/internal/plainjson"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/clientrpc"
)

func notFoundError(format string, args ...any) error {
	return dfs.Errorf(dfs.NotFound, format, args...)
}

func (re *request) handleGetFileStatus() error     { return re.replyFileStatus(true) }
func (re *request) handleGetFileLinkStatus() error { return re.replyFileStatus(false) }

func (re *request) replyFileStatus(followLink bool) error {
	status, err := re.namesystem.FileInfo(&re.caller, re.path, followLink)
	if err == nil && status == nil {
		err = notFoundError("File does not exist: %s", re.path)
	}
	if err != nil {
		return err
	}

	reply := toFileStatusJSON(status)
	// HDFS always reports the root directory as snapshottable.
	reply.Snapshots = reply.Snapshots || status.ID == dfs.RootInodeID
	return re.replyJSON("FileStatus", reply)
}

func (re *request) handleGetLinkTarget() error {
	status, err := re.namesystem.FileInfo(&re.caller, re.path, false)
	switch {
	case err != nil:
		return err
	case status == nil:
		return notFoundError("File does not exist: %s", re.path)
	case status.Type != dfs.TypeSymlink:
		return dfs.Errorf(dfs.Other, "Path %s is not a symbolic link", re.path)
	}
	return re.replyJSON("Path", status.Symlink)
}

// smallPageSize is the number of entries that a listing encodes in the same turn that read them.
const smallPageSize = 64

// listDirPageAfter returns one page of the directory's entries, starting after the given name.
// Encoding takes much longer than reading, so a large first page queues again, among the long
// requests.
func (re *request) listDirPageAfter(after string) (*dfs.Listing, error) {
	listing, err := re.namesystem.Listing(&re.caller, re.path, after, false)
	if err == nil && listing == nil {
		err = notFoundError("File %s does not exist.", re.path)
	}

	if err == nil && !re.headerSent && len(listing.Entries) > smallPageSize {
		fairqueue.StepAside(re.ctx)
		err = re.resumeComputing()
	}
	return listing, err
}

// handleListStatus streams a listing. Each page is encoded in one turn, and then written. An error
// after the first page aborts the response.
func (re *request) handleListStatus() error {
	out := re.newDeadlineWriter()
	defer out.clearDeadline()

	page := []byte(`{"FileStatuses":{"FileStatus":[` + "\n")
	for after, separator := "", ""; ; page = page[:0] {
		listing, err := re.listDirPageAfter(after)
		if err != nil {
			return err
		}

		for i := range listing.Entries {
			entry, err := plainjson.Marshal(toFileStatusJSON(&listing.Entries[i].FileStatus))
			if err != nil {
				return err
			}
			page = append(append(page, separator...), entry...)
			after = listing.Entries[i].Name
			separator = ",\n"
		}
		isLast := listing.Remaining == 0 || len(listing.Entries) == 0
		if isLast {
			page = append(page, "\n]}}\n"...)
		}

		if err := re.confirmActive(); err != nil {
			return err
		}
		if !re.headerSent {
			re.setCommonHeaders(re.w.Header(), "application/json")
			re.headerSent = true
		}

		if _, err := out.Write(page); err != nil || isLast {
			return err // a write error means that the client has disconnected
		}
		if err := re.resumeComputing(); err != nil {
			return err
		}
	}
}

// resumeComputing waits for the turn of a NameNode's next batch. A gateway takes no turns, because
// it would hold them while it calls the NameNode.
func (re *request) resumeComputing() error {
	if re.client != nil {
		return nil
	}
	return fairqueue.Continue(re.ctx)
}

func (re *request) handleListStatusBatch() error {
	listing, err := re.listDirPageAfter(re.args.getString("startafter"))
	if err != nil {
		return err
	}

	list := make([]fileStatus, len(listing.Entries))
	for i := range listing.Entries {
		list[i] = toFileStatusJSON(&listing.Entries[i].FileStatus)
	}
	statuses := map[string]any{"FileStatuses": map[string]any{"FileStatus": list}}
	return re.replyJSON("DirectoryListing", map[string]any{
		"partialListing":   statuses,
		"remainingEntries": listing.Remaining,
	})
}

func (re *request) handleGetContentSummary() error {
	summary, err := re.namesystem.ContentSummary(re.ctx, &re.caller, re.path)
	if err != nil {
		return err
	}

	return re.replyJSON("ContentSummary", contentSummary{
		Directories:         summary.Directories,
		Policy:              summary.ECPolicyLabel(),
		Files:               summary.Files,
		Length:              summary.Length,
		Quota:               summary.NSQuota,
		SnapshotDirectories: summary.Snapshot.Directories,
		SnapshotFiles:       summary.Snapshot.Files,
		SnapshotLength:      summary.Snapshot.Length,
		SnapshotSpace:       summary.Snapshot.Space,
		Space:               summary.Space,
		SpaceQuota:          summary.DSQuota,
		TypeQuota:           toTypeQuotasJSON(&summary.TypeQuota, &summary.TypeSpace),
	})
}

func (re *request) handleGetQuotaUsage() error {
	summary, err := re.namesystem.ContentSummary(re.ctx, &re.caller, re.path)
	if err != nil {
		return err
	}

	return re.replyJSON("QuotaUsage", quotaUsage{
		Count:      summary.Files + summary.Directories,
		Quota:      summary.NSQuota,
		Space:      summary.Space,
		SpaceQuota: summary.DSQuota,
		TypeQuota:  toTypeQuotasJSON(&summary.TypeQuota, &summary.TypeUsed),
	})
}

// locateBlocksInRequestedRange returns the located blocks of the requested range, or of the whole
// file.
func (re *request) locateBlocksInRequestedRange() (*dfs.LocatedBlocks, error) {
	offset, length := re.args.getInt("offset"), re.args.getInt("length")
	if length < 0 {
		length = math.MaxInt64
	}

	located, err := re.namesystem.BlockLocations(&re.caller, re.path, offset, min(length, math.MaxInt64-offset))
	if err == nil && located == nil {
		err = notFoundError("File does not exist: %s", re.path)
	}
	return located, err
}

func (re *request) handleGetFileBlockLocations() error {
	located, err := re.locateBlocksInRequestedRange()
	if err != nil {
		return err
	}
	return re.replyJSON("BlockLocations", map[string]any{"BlockLocation": toBlockLocationsJSON(located)})
}

func (re *request) handleGetBlockLocations() error {
	located, err := re.locateBlocksInRequestedRange()
	if err != nil {
		return err
	}
	return re.replyJSON("LocatedBlocks", toLocatedBlocksJSON(located))
}

func (re *request) homeDir(user string) string { return "/user/" + user }

func (re *request) handleGetHomeDirectory() error {
	return re.replyJSON("Path", re.homeDir(re.caller.User))
}

// handleGetTrashRoot returns a path's trash directory. For a path in an encryption zone or, if
// enabled, a snapshottable directory, the trash lies inside that zone or directory.
func (re *request) handleGetTrashRoot() error {
	defaults, err := re.namesystem.Defaults(re.ctx)
	if err != nil {
		return err
	}

	zonePath, root := "/", re.homeDir(re.caller.User)+"/.Trash"
	if defaults.KeyProvider != "" {
		zone, err := re.namesystem.ZoneForPath(&re.caller, "getEZForPath", path.Dir(re.path))
		if err != nil {
			return err
		}
		if zone != nil {
			zonePath = zone.Path
			root = path.Join(zone.Path, ".Trash", re.caller.User)
		}
	}

	// The nearest snapshottable directory takes precedence, if it lies below the zone's root.
	names, err := dfs.PathComponents(re.path)
	mayBeInSnapshottable := defaults.SnapshotTrash && err == nil
	for ; mayBeInSnapshottable && len(dfs.JoinPath(names...)) > len(zonePath); names = names[:len(names)-1] {
		status, err := re.namesystem.FileInfo(&re.caller, dfs.JoinPath(names...), true)
		if err != nil {
			return err
		}
		if status != nil && status.Flags&dfs.FlagSnapshotEnabled != 0 {
			return re.replyJSON("Path", dfs.JoinPath(append(names, ".Trash", re.caller.User)...))
		}
	}
	return re.replyJSON("Path", root)
}

// handleGetTrashRoots lists the existing trash directories of the caller, or of all users.
func (re *request) handleGetTrashRoots() error {
	users, err := re.listTrashOwners("/user")
	if err != nil {
		return err
	}

	var list []map[string]any // nil, because an empty result must encode as JSON null
	addIfExists := func(dir string) error {
		status, err := re.namesystem.FileInfo(&re.caller, dir, true)
		if status != nil {
			entry := toFileStatusJSON(status) // GETTRASHROOTS uses other field names than FileStatus
			list = append(list, map[string]any{
				"path":              dir,
				"isdir":             status.Type == dfs.TypeDirectory,
				"length":            entry.Length,
				"owner":             entry.Owner,
				"group":             entry.Group,
				"permission":        entry.Mode,
				"modification_time": entry.ModTime,
				"access_time":       entry.AccessTime,
				"blocksize":         entry.BlockSize,
				"block_replication": entry.Replication,
			})
		}
		return err
	}

	for _, user := range users {
		if err := addIfExists(re.homeDir(user) + "/.Trash"); err != nil {
			return err
		}
	}

	zones, err := re.listEncryptionZones()
	for i := 0; i < len(zones) && err == nil; i++ {
		trash := path.Join(zones[i].Path, ".Trash")
		users, err = re.listTrashOwners(trash)
		for j := 0; j < len(users) && err == nil; j++ {
			err = addIfExists(trash + "/" + users[j])
		}
	}
	if err != nil {
		return err
	}
	return re.replyJSON("Paths", list)
}

// listTrashOwners returns the users whose trash GETTRASHROOTS reports: the caller or, with the
// allusers parameter, every entry of dir.
func (re *request) listTrashOwners(dir string) (users []string, err error) {
	if !re.args.getBool("allusers") {
		return []string{re.caller.User}, nil
	}

	for after := ""; ; {
		listing, err := re.namesystem.Listing(&re.caller, dir, after, false)
		if err != nil || listing == nil {
			return users, err
		}
		for i := range listing.Entries {
			after = listing.Entries[i].Name
			users = append(users, after)
		}
		if listing.Remaining == 0 || len(listing.Entries) == 0 {
			return users, nil
		}
	}
}

// listEncryptionZones returns all zones to the superuser, and none to others, as in HDFS.
func (re *request) listEncryptionZones() (all []dfs.EncryptionZone, err error) {
	for after := dfs.InodeID(0); ; after = all[len(all)-1].ID {
		page, more, err := re.namesystem.ListZones(&re.caller, after)
		if dfs.Is(err, dfs.Permission) {
			return nil, nil
		}
		all = append(all, page...)
		if err != nil || !more || len(page) == 0 {
			return all, err
		}
	}
}

func (re *request) handleCheckAccess() error {
	var want dfs.Access
	for i, c := range re.args.getString("fsaction") {
		if c != '-' {
			want |= 4 >> i
		}
	}

	if err := errors.Join(re.namesystem.CheckAccess(&re.caller, re.path, want), re.confirmActive()); err != nil {
		return err
	}
	return re.replyOK(nil)
}

func (re *request) handleGetServerDefaults() error {
	defaults, err := re.namesystem.Defaults(re.ctx)
	if err != nil {
		return err
	}
	return re.replyJSON("FsServerDefaults", toServerDefaultsJSON(&defaults))
}

func (re *request) handleGetStatus() error {
	stats, err := re.namesystem.Stats(re.ctx)
	if err != nil {
		return err
	}
	return re.replyJSON("FsStatus", map[string]int64{
		"used":      stats.Used,
		"remaining": stats.Remaining,
		"capacity":  stats.Capacity,
	})
}

// NewLocalNamesystem adapts a NameNode in this process to the Namesystem interface.
func NewLocalNamesystem(nn NameNode) Namesystem { return localNamesystem{nn} }

// NameNode is the interface that NewLocalNamesystem requires of an in-process NameNode.
type NameNode interface {
	ReadOps
	clientrpc.Writer
	clientrpc.Attributes
	clientrpc.Snapshots
	ErasureCodingOps
	ServerDefaults() dfs.ServerDefaults
	FsStats() dfs.FsStats
	ZoneForPath(c *protocol.Caller, cmd, path string) (*dfs.EncryptionZone, error)
	ListZones(c *protocol.Caller, after dfs.InodeID) (list []dfs.EncryptionZone, more bool, err error)
}

type localNamesystem struct{ NameNode }

func (l localNamesystem) Defaults(context.Context) (dfs.ServerDefaults, error) {
	return l.ServerDefaults(), nil
}

func (l localNamesystem) Stats(context.Context) (dfs.FsStats, error) { return l.FsStats(), nil }

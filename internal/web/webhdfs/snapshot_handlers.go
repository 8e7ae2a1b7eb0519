package webhdfs

import (
	"path"
	"strings"

	"redoubt/dfs"
)

type snapshottableDir struct {
	Status fileStatus `json:"dirStatus"`
	Parent string     `json:"parentFullPath"`
	Count  int        `json:"snapshotNumber"`
	Quota  int        `json:"snapshotQuota"`
}

func (re *request) handleGetSnapshottableDirectoryList() error {
	found, err := re.namesystem.SnapshottableDirs(&re.caller)
	if err != nil {
		return err
	}

	list := make([]snapshottableDir, len(found))
	for i := range found {
		dir := &found[i]
		// Omit the flag, which is implied in this listing.
		dir.Status.Flags &^= dfs.FlagSnapshotEnabled
		list[i] = snapshottableDir{toFileStatusJSON(&dir.Status), dir.Parent, dir.Snapshots, dir.Quota}
	}
	return re.replyJSON("SnapshottableDirectoryList", list)
}

type snapshotJSON struct {
	Deletion string     `json:"deletionStatus"`
	Status   fileStatus `json:"dirStatus"`
	Path     string     `json:"fullPath"`
	ID       uint64     `json:"snapshotID"`
}

func (re *request) handleGetSnapshotList() error {
	found, err := re.namesystem.SnapshotListing(&re.caller, re.path)
	if err != nil {
		return err
	}

	dir := path.Join(re.path, ".snapshot")
	list := make([]snapshotJSON, len(found))
	for i := range found {
		snapshot := &found[i]
		snapshot.Status.Flags &^= dfs.FlagSnapshotEnabled
		list[i] = snapshotJSON{
			Deletion: "ACTIVE",
			Status:   toFileStatusJSON(&snapshot.Status),
			Path:     dir + "/" + snapshot.Status.Name,
			ID:       snapshot.Number - 1, // snapshot IDs start at 1 in a Namesystem, but at 0 on the wire
		}
		if snapshot.Deleted {
			list[i].Deletion = "DELETED"
		}
	}
	return re.replyJSON("SnapshotList", list)
}

type diffEntryJSON struct {
	Source string `json:"sourcePath"`
	Target string `json:"targetPath,omitempty"`
	Type   string `json:"type"`
}

// diffTypeNames maps the kinds of snapshot diff entries to their names in HDFS's JSON.
var diffTypeNames = map[byte]string{
	dfs.SnapshotModified: "MODIFY",
	dfs.SnapshotCreated:  "CREATE",
	dfs.SnapshotDeleted:  "DELETE",
	dfs.SnapshotRenamed:  "RENAME",
}

func (re *request) handleGetSnapshotDiff() error {
	from, to := re.args.getString("oldsnapshotname"), re.args.getString("snapshotname")
	diff, err := re.namesystem.SnapshotDiff(re.ctx, &re.caller, re.path, from, to)
	if err != nil {
		return err
	}

	list := []diffEntryJSON{}
	for _, change := range diff.Report() {
		list = append(list, diffEntryJSON{change.Path, change.Target, diffTypeNames[change.Kind]})
	}
	return re.replyJSON("SnapshotDiffReport", map[string]any{
		"diffList":     list,
		"fromSnapshot": diff.From,
		"snapshotRoot": diff.Root,
		"toSnapshot":   diff.To,
	})
}

// diffListingEntryJSON is an entry of a paged snapshot diff.
type diffListingEntryJSON struct {
	Dir         uint64 `json:"dirId"`
	ID          uint64 `json:"fileId"`
	IsReference bool   `json:"isReference"`
	Source      string `json:"sourcePath"`
	Target      string `json:"targetPath,omitempty"`
}

// handleGetSnapshotDiffListing responds with one page of a diff and the next page's index.
func (re *request) handleGetSnapshotDiffListing() error {
	from := re.args.getString("oldsnapshotname")
	to := re.args.getString("snapshotname")
	startPath := re.args.getString("snapshotdiffstartpath")
	index := int(re.args.getInt("snapshotdiffindex"))

	page, err := re.namesystem.SnapshotDiffPage(re.ctx, &re.caller, re.path, from, to, startPath, index)
	if err != nil {
		return err
	}

	return re.replyJSON("SnapshotDiffReportListing", map[string]any{
		"isFromEarlier": !page.Reversed,
		"lastIndex":     page.Index,
		"lastPath":      strings.TrimPrefix(page.Path, "/"),
		"createList":    toDiffListingJSON(page.Created),
		"deleteList":    toDiffListingJSON(page.Deleted),
		"modifyList":    toDiffListingJSON(page.Modified),
	})
}

func toDiffListingJSON(changes []dfs.SnapshotDiffEntry) []diffListingEntryJSON {
	list := make([]diffListingEntryJSON, len(changes))
	for i, c := range changes {
		list[i] = diffListingEntryJSON{uint64(c.Dir), uint64(c.ID), c.Reference, c.Path, c.Target}
	}
	return list
}

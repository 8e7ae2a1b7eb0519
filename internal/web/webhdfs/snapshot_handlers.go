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
		d := &found[i]
		// Omit the flag, which is implied in this listing.
		d.Status.Flags &^= dfs.FlagSnapshotEnabled
		list[i] = snapshottableDir{toFileStatusJSON(&d.Status), d.Parent, d.Snapshots, d.Quota}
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
	list, dir := make([]snapshotJSON, len(found)), path.Join(re.path, ".snapshot")
	for i := range found {
		s := &found[i]
		s.Status.Flags &^= dfs.FlagSnapshotEnabled
		list[i] = snapshotJSON{"ACTIVE", toFileStatusJSON(&s.Status), dir + "/" + s.Status.Name, s.Number - 1}
		if s.Deleted {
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
var diffTypeNames = map[byte]string{dfs.SnapshotModified: "MODIFY", dfs.SnapshotCreated: "CREATE", dfs.SnapshotDeleted: "DELETE", dfs.SnapshotRenamed: "RENAME"}

func (re *request) handleGetSnapshotDiff() error {
	d, err := re.namesystem.SnapshotDiff(re.ctx, &re.caller, re.path, re.args.getString("oldsnapshotname"), re.args.getString("snapshotname"))
	if err != nil {
		return err
	}
	list := []diffEntryJSON{}
	for _, c := range d.Report() {
		list = append(list, diffEntryJSON{c.Path, c.Target, diffTypeNames[c.Kind]})
	}
	return re.replyJSON("SnapshotDiffReport", map[string]any{"diffList": list, "fromSnapshot": d.From, "snapshotRoot": d.Root, "toSnapshot": d.To})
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
	index := int(re.args.getInt("snapshotdiffindex"))
	p, err := re.namesystem.SnapshotDiffPage(re.ctx, &re.caller, re.path, from, to, re.args.getString("snapshotdiffstartpath"), index)
	if err != nil {
		return err
	}
	return re.replyJSON(
		"SnapshotDiffReportListing",
		map[string]any{"isFromEarlier": !p.Reversed, "lastIndex": p.Index, "lastPath": strings.TrimPrefix(p.Path, "/"),
			"createList": toDiffListingJSON(p.Created), "deleteList": toDiffListingJSON(p.Deleted), "modifyList": toDiffListingJSON(p.Modified)},
	)
}

func toDiffListingJSON(changes []dfs.SnapshotDiffEntry) []diffListingEntryJSON {
	list := make([]diffListingEntryJSON, len(changes))
	for i, c := range changes {
		list[i] = diffListingEntryJSON{uint64(c.Dir), uint64(c.ID), c.Reference, c.Path, c.Target}
	}
	return list
}

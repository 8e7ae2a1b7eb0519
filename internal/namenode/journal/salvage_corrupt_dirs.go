package journal

import (
	"errors"

	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// SalvageCorruptDirs repairs a Raft peer's directories so that they open again despite corrupt or
// missing data. It keeps what is intact and quarantines the rest. Use it only if the other peers
// can supply what is missing. An interrupted call can be run again.
//
// A peer that lost acknowledged entries could help elect a leader that lacks them too. The
// markIncomplete callback therefore first rewrites the hard state, if any, to record durably that
// the peer may be missing entries.
func SalvageCorruptDirs(
	fs vfs.FS, dirs, editsDirs []string, markIncomplete func(vote string) string,
) (err error) {
	fs = vfs.RouteToRoots(fs)
	nameDirs := newNameDirs(dirs, editsDirs)
	defer func() {
		for _, d := range nameDirs {
			err = errors.Join(err, d.releaseLock())
		}
	}()

	var scans []*dirScan
	for _, d := range nameDirs {
		if err := d.acquireLock(fs); err != nil {
			return err
		}
		scan, err := scanDir(fs, d)
		if err != nil {
			return err
		}
		if !scan.blank {
			scans = append(scans, scan)
		}
	}

	hist := newLogHistory(scans, 0)
	if hardState := hist.newestHardState(); hardState != nil {
		marked := &hardStateRecord{sequence: hardState.sequence + 1, text: markIncomplete(hardState.text)}
		for _, scan := range scans {
			if err := marked.write(fs, scan.dir.cur); err != nil {
				return err
			}
		}
	}

	report, err := Inspect(fs, dirs, editsDirs...)
	if err != nil || report.Recoverable {
		return err
	}
	if report.HasUnreadableFiles { // startup had not yet read them
		return operatorNeededError{errors.New(report.Problem)}
	}
	if len(report.Choices) > 0 {
		return report.Choices[0].apply(fs)
	}
	return quarantineAllImagesAndLogs(fs, scans, hist)
}

// quarantineAllImagesAndLogs leaves a peer's directories with only its identity and hard state. The
// peer restarts with an empty state and gets an image from the leader.
func quarantineAllImagesAndLogs(fs vfs.FS, scans []*dirScan, hist *logHistory) error {
	mark := watermark{}
	for _, scan := range scans {
		if scan.mark != nil {
			mark.floors = mark.floors.fieldwiseMax(scan.mark.floors)
		}
	}
	mark.starts = []epochStart{{epoch: NextEpoch(hist.newestEpoch()), first: 1}}

	for _, scan := range scans {
		entries, err := fs.ReadDir(scan.dir.cur)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			_, isSegment := editlog.ParseSegmentName(entry.Name)
			_, isImage := fsimage.ParseImageFileName(entry.Name)
			if !isImage && !isSegment && entry.Name != watermarkFile {
				continue
			}
			if err := quarantineFile(fs, scan.dir.cur, entry.Name, corruptSuffix); err != nil {
				return err
			}
		}
	}

	// Start again from an empty image, in a new epoch that keeps the ID floors.
	for _, scan := range scans {
		if scan.dir.role.holdsImages() {
			info := fsimage.Info{Cluster: scan.cluster}
			if _, err := fsimage.Write(fs, scan.dir.cur, info, nil, fsimage.WriteOptions{}); err != nil {
				return err
			}
		}
		if err := scan.dir.recordEpoch(fs, scan.cluster, mark, nil); err != nil {
			return err
		}
	}
	return nil
}

// IsSalvageable reports whether an error from OpenReplicatedLog indicates corrupt or lost data that
// other peers can supply. It is false for unreadable files and directories, which may be intact.
func IsSalvageable(err error) bool {
	needsOperator := errors.As(err, new(operatorNeededError)) ||
		errors.As(err, new(*MissingDirError)) ||
		errors.As(err, new(*ClusterMismatchError))
	return IsCorruptionError(err) && !needsOperator
}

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
func SalvageCorruptDirs(fs vfs.FS, dirs, editsDirs []string, markIncomplete func(vote string) string) (err error) {
	fs = vfs.RouteToRoots(fs)
	all := newNameDirs(dirs, editsDirs)
	defer func() {
		for _, d := range all {
			err = errors.Join(err, d.releaseLock())
		}
	}()
	var surveys []*dirScan
	for _, d := range all {
		if err := d.acquireLock(fs); err != nil {
			return err
		}
		s, err := scanDir(fs, d)
		if err != nil {
			return err
		}
		if !s.blank {
			surveys = append(surveys, s)
		}
	}
	hist := newLogHistory(surveys, 0)
	if m := hist.newestHardState(); m != nil {
		marked := &hardStateRecord{sequence: m.sequence + 1, text: markIncomplete(m.text)}
		for _, s := range surveys {
			if err := marked.write(fs, s.dir.cur); err != nil {
				return err
			}
		}
	}
	rep, err := Inspect(fs, dirs, editsDirs...)
	if err != nil || rep.Recoverable {
		return err
	}
	if rep.HasUnreadableFiles { // startup had not yet read them
		return operatorNeededError{errors.New(rep.Problem)}
	}
	if len(rep.Choices) > 0 {
		return rep.Choices[0].apply(fs)
	}
	return quarantineAllImagesAndLogs(fs, surveys, hist)
}

// quarantineAllImagesAndLogs leaves a peer's directories with only its identity and hard state. The
// peer restarts with an empty state and gets an image from the leader.
func quarantineAllImagesAndLogs(fs vfs.FS, scans []*dirScan, hist *logHistory) error {
	mark := watermark{}
	for _, s := range scans {
		if s.mark != nil {
			mark.floors = mark.floors.fieldwiseMax(s.mark.floors)
		}
	}
	mark.starts = []epochStart{{epoch: NextEpoch(hist.newestEpoch()), first: 1}}
	for _, s := range scans {
		entries, err := fs.ReadDir(s.dir.cur)
		if err != nil {
			return err
		}
		for _, e := range entries {
			_, log := editlog.ParseSegmentName(e.Name)
			if _, image := fsimage.ParseImageFileName(e.Name); !image && !log && e.Name != watermarkFile {
				continue
			}
			if err := quarantineFile(fs, s.dir.cur, e.Name, corruptSuffix); err != nil {
				return err
			}
		}
	}
	for _, s := range scans {
		if s.dir.role.holdsImages() {
			if _, err := fsimage.Write(fs, s.dir.cur, fsimage.Info{Cluster: s.cluster}, nil, fsimage.WriteOptions{}); err != nil {
				return err
			}
		}
		if err := s.dir.recordEpoch(fs, s.cluster, mark, nil); err != nil {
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

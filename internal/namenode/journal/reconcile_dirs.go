package journal

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path"
	"slices"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// reconcileDirs runs the steps of a plan. It skips the remaining steps of a directory that fails,
// and sets its err. It stops with an error when no directory is left for the log.
func (s *store) reconcileDirs(plan *recoveryPlan) error {
	isWorkingLogDir := func(d *nameDir) bool { return d.err == nil && d.role.holdsLog() }
	for _, step := range plan.steps {
		if !slices.ContainsFunc(s.dirs, isWorkingLogDir) {
			return s.allDirsFailedError()
		}

		d := step.dir
		if d.err != nil {
			continue
		}
		d.err = plan.runStep(s.opt.FS, s.cluster, step)
		if d.err == nil && step.warning != "" {
			s.opt.Logger.Warn("recovery: "+step.warning, "dir", d.path)
		}
	}
	return nil
}

// runStep performs one step of a plan durably. It decides nothing.
func (p *recoveryPlan) runStep(fs vfs.FS, cluster dfs.ClusterInfo, step recoveryStep) error {
	d, segment := step.dir, step.segment
	switch step.action {
	case stepBeginCopy:
		return d.beginCopy(fs, cluster)
	case stepRemoveLeftovers:
		return errors.Join(removeTempFiles(fs, d.cur), d.removeFormatMarker(fs))
	case stepRecordEpoch:
		if step.suffix != "" {
			if err := quarantineWatermark(fs, d.cur, step.suffix); err != nil {
				return err
			}
		}
		return d.recordEpoch(fs, cluster, p.mark, p.hardState)
	case stepQuarantine:
		return quarantineFile(fs, d.cur, step.name, step.suffix)
	case stepCopy:
		return copyFile(fs, step.from.cur, d.cur, step.name)
	case stepSync:
		return segment.rewriteUnsyncedTail(fs)
	case stepFinishCopy:
		return d.finishCopy(fs)
	case stepFinalize:
		if !segment.truncated {
			return editlog.FinalizeAt(fs, d.cur, segment.Segment, segment.end, segment.last)
		}
		// Copy first, so that a crash in between leaves the valid records in the directory.
		if err := editlog.CopySegmentPrefix(fs, d.cur, segment.Segment, segment.last); err != nil {
			return err
		}
		return quarantineFile(fs, d.cur, segment.Name, staleSuffix)
	case stepSalvage:
		return copyFilePrefix(fs, segment.String(), path.Join(d.cur, step.name), segment.end)
	case stepWriteVersion:
		return d.replaceVersionFile(fs, cluster)
	case stepWriteFirstImage:
		return p.writeFirstImage(fs, d, cluster)
	}
	panic(fmt.Sprint("journal: unknown recovery step ", step.action))
}

// recordEpoch writes a watermark to a directory that is not in service. The hard state, if not nil,
// comes first, because startup trusts only the hard state of directories in the newest epoch.
func (d *nameDir) recordEpoch(
	fs vfs.FS, cluster dfs.ClusterInfo, mark watermark, hardState *hardStateRecord,
) error {
	if hardState != nil {
		if err := hardState.write(fs, d.cur); err != nil {
			return err
		}
	}
	mark.logElsewhere = !d.role.holdsLog()
	return createLogWatermarkFile(fs, d.cur, cluster, &mark)
}

// replaceVersionFile quarantines the VERSION file, if there is one, and writes a new one.
func (d *nameDir) replaceVersionFile(fs vfs.FS, cluster dfs.ClusterInfo) error {
	err := quarantineFile(fs, d.cur, versionFile, corruptSuffix)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return d.writeVersionFile(fs, cluster)
}

// writeFirstImage writes the image that a format of the cluster has written.
func (p *recoveryPlan) writeFirstImage(fs vfs.FS, d *nameDir, cluster dfs.ClusterInfo) error {
	info := fsimage.Info{Cluster: cluster}
	var sections []dfs.Section
	if p.initialState != nil {
		state := p.initialState(cluster)
		defer state.Release()
		info.Digest, sections = state.Digest(), state.Sections()
	}

	_, err := fsimage.Write(fs, d.cur, info, sections, fsimage.WriteOptions{})
	return err
}

// quarantineWatermark keeps a copy of a corrupt watermark. The original stays until it is replaced,
// if possible, because a crash must not leave the directory without one; see recordsEndOfLog.
func quarantineWatermark(fs vfs.FS, dir, suffix string) error {
	to, err := chooseQuarantineName(fs, dir, watermarkFile, suffix)
	if err == nil {
		err = copyFilePrefix(fs, path.Join(dir, watermarkFile), path.Join(dir, to), watermarkSize)
	}
	if err == nil {
		return nil
	}
	return quarantineFile(fs, dir, watermarkFile, suffix)
}

// rewriteUnsyncedTail makes the last batches of an in-progress segment durable. Syncing is not
// enough: after a failed fsync the kernel still serves their pages, but considers them clean.
func (c *segmentCopy) rewriteUnsyncedTail(fs vfs.FS) error {
	f, err := fs.OpenWrite(c.String())
	if err != nil {
		return err
	}

	_, err = io.Copy(io.NewOffsetWriter(f, c.synced), io.NewSectionReader(f, c.synced, c.end-c.synced))
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

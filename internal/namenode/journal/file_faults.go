package journal

import (
	"errors"
	iofs "io/fs"
	"slices"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
)

// A file that cannot be used has one of three kinds of fault:
//
//	corrupt      it was read, and failed verification     startup may quarantine it
//	unreadable   reading it failed, but it may be intact  only "namenode recover" may
//	forbidden    it needs a newer release or other rights nothing may
//
// Both startup and "namenode recover" plan as if every faulty file were corrupt. Startup then
// applies one more rule, in checkUnreadableFiles: it goes on without a file that may be intact only
// if the plan has all that the file can hold.

// IsCorruptionError reports whether err means that a file has failed verification.
func IsCorruptionError(err error) bool {
	return dfs.Is(err, dfs.Corrupt) ||
		errors.Is(err, editlog.ErrNotEditLog) ||
		errors.Is(err, fsimage.ErrNotImage)
}

// mayBeIntact reports whether err is a fault that proves nothing about the contents of its file.
func mayBeIntact(err error) bool { return err != nil && !IsCorruptionError(err) }

// isUnsupportedFormatError reports whether err means that another release or program wrote a file.
func isUnsupportedFormatError(err error) bool {
	return dfs.Is(err, dfs.IncorrectVersion) ||
		errors.As(err, new(*editlog.VersionError)) ||
		errors.As(err, new(*fsimage.VersionError))
}

// forbidsRepair reports whether err has a remedy that loses nothing, so that its file must not be
// quarantined: another release can read the file, or another user.
func forbidsRepair(err error) bool {
	return isUnsupportedFormatError(err) || errors.Is(err, iofs.ErrPermission)
}

// operatorNeededError is a refusal to start that only an operator may overrule. A Raft peer does not
// repair it by itself, as it does corruption.
type operatorNeededError struct{ error }

func (e operatorNeededError) Unwrap() error { return e.error }

// NeedsRepair reports whether a startup failed because of a missing, corrupt or unreadable file.
// "namenode recover" then lists the repairs.
func NeedsRepair(err error) bool {
	return (IsCorruptionError(err) || errors.As(err, new(operatorNeededError))) && !forbidsRepair(err)
}

// checkVersionFiles returns an error if a directory lacks a usable VERSION file. Startup does not
// write that file again, because an operator may have removed it to take the directory out of use.
func checkVersionFiles(scans []*dirScan) error {
	var faults []error
	for _, s := range scans {
		faults = append(faults, s.versionErr)
	}
	if err := errors.Join(faults...); err != nil {
		return operatorNeededError{err}
	}
	return nil
}

// checkUnreadableFiles returns an error if a file that may be intact may also hold something that
// the plan lacks. Only the names of images and finalized segments show what those files hold. plan
// is nil if there is none.
func checkUnreadableFiles(scans []*dirScan, plan *recoveryPlan) error {
	var faults []error
	for _, scan := range scans {
		faults = append(faults, scan.watermarkErr, scan.hardStateErr)
		for _, image := range scan.images {
			if plan == nil || image.TxID > plan.image.TxID {
				faults = append(faults, image.readErr)
			}
		}
		for _, segment := range scan.segments {
			if plan == nil || segment.InProgress || segment.Last > plan.last {
				faults = append(faults, segment.readErr)
			}
		}
	}

	faults = slices.DeleteFunc(faults, func(err error) bool { return !mayBeIntact(err) })
	if len(faults) > 0 {
		return operatorNeededError{errors.Join(faults...)}
	}
	return nil
}

// listFaults returns the errors of the directory's faulty files.
func (s *dirScan) listFaults() []error {
	faults := []error{s.versionErr, s.watermarkErr, s.hardStateErr}
	for _, image := range s.images {
		faults = append(faults, image.readErr)
	}
	for _, c := range s.segments {
		faults = append(faults, c.readErr)
	}
	return slices.DeleteFunc(faults, func(err error) bool { return err == nil })
}

// hasFault reports whether the error of any faulty file in the directories matches.
func hasFault(scans []*dirScan, match func(error) bool) bool {
	return slices.ContainsFunc(scans, func(s *dirScan) bool {
		return slices.ContainsFunc(s.listFaults(), match)
	})
}

package array

import (
	"errors"
	"fmt"
	"path"
	"strings"
	"time"

	"redoubt/raid"
	"redoubt/vfs"
)

// Limits on an array's number of disks, stripe unit size and number of hot spares.
const (
	MinMembers = raid.MinData + 1
	MaxMembers = raid.MaxData + 1
	maxUnit    = 1 << 20
	maxSpares  = 16
)

// Member is one member disk of an array, represented by a directory.
type Member struct {
	Dir string
	// FS is the file system that holds Dir; nil means Config.FS.
	FS vfs.FS
}

// Config configures an Array. Members is required, and so is FS unless every member has its own.
type Config struct {
	// FS is the file system of members that do not set their own, and of disks added by Replace.
	FS vfs.FS
	// Members lists 3 to 17 directories, in any order. A new array is created if all of them are
	// missing or empty. The list need not be updated after Replace, because the superblocks record
	// the replacement directory.
	Members []Member
	// MustExist makes Open fail instead of creating an array.
	MustExist bool
	// Spares are hot spares that replace failed disks automatically. They must be missing or empty,
	// unless they have already become members.
	Spares []Member
	// Unit is the stripe unit size in bytes, a multiple of 512 up to 1 MiB. It is fixed at
	// creation, where 0 means raid.DefaultUnit. For an existing array it must be 0 or unchanged.
	Unit int64
	// RebuildRate limits a rebuild's writes in bytes per second; 0 means unlimited.
	RebuildRate int64
	// StallTimeout is how long a disk's I/O may block without progress before the array continues
	// without that disk, if it can; 0 means forever.
	StallTimeout time.Duration
	// QuarantineDir, if not empty, is the base name of the directories to which the caller moves
	// corrupt files. Verify skips them, and Status does not count their corrupt stripes.
	QuarantineDir string
	// LogBudget limits, in bytes, both the file data that the metadata log holds and the history after
	// which a log with such data is compacted; 0 means 4 MiB. It is lowered for small disks.
	LogBudget int64
	// OnEvent, if not nil, is called for every Event, serially. It must not call into the array.
	OnEvent func(Event)

	// reservedSpace overrides, for tests, the bytes that each disk keeps free so that the metadata
	// log can still record deletions when the disk is full. 0 means the default.
	reservedSpace int64
}

// EventKind is the type of an Event.
type EventKind string

// The kinds of events.
const (
	MemberFailed  EventKind = "member failed"  // a disk has failed and is no longer used
	MemberMissing EventKind = "member missing" // a disk was not found at startup
	MemberStale   EventKind = "member stale"   // startup found a disk that has missed writes
	// Startup found a disk at a different path than before.
	MemberMoved     EventKind = "member moved"
	RebuildStarted  EventKind = "rebuild started"  // a rebuild onto a replacement or spare disk began
	RebuildFinished EventKind = "rebuild finished" // the array is fully redundant again
	RebuildStopped  EventKind = "rebuild stopped"  // an error stopped the rebuild
	UnitCorrupt     EventKind = "unit corrupt"     // a disk has bad stripe units; at most once a minute
	UnitRepaired    EventKind = "unit repaired"    // a corrupt stripe unit was reconstructed from parity
	StripeCorrupt   EventKind = "stripe damaged"   // a stripe has more corrupt units than parity can repair
	MetadataCorrupt EventKind = "metadata corrupt" // a disk's log or superblock is being rewritten
	SpareRefused    EventKind = "spare refused"    // a spare disk is too small, not empty or broken
)

// Event reports a failure, repair or membership change in an array.
type Event struct {
	Kind EventKind
	Dir  string // directory of the affected member disk, or ""
	File string // the file that the event concerns, or ""
	Err  error  // the error that caused the event; may be nil
}

// String formats the event as a log line.
func (e Event) String() string {
	s := "raid5: " + string(e.Kind)
	if e.Dir != "" {
		s += " " + e.Dir
	}
	if e.File != "" {
		s += " (" + e.File + ")"
	}
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

// Validate returns all errors in the configuration, joined. Members must not share a directory or
// be nested, because they would be lost together.
func (c Config) Validate() error {
	var errs []error
	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("array: "+format, args...))
	}

	if n := len(c.Members); n < MinMembers || n > MaxMembers {
		addError("%d disks: RAID-5 needs %d to %d", n, MinMembers, MaxMembers)
	}
	if n := len(c.Spares); n > maxSpares {
		addError("%d spares exceed the limit of %d", n, maxSpares)
	}
	if c.Unit < 0 || c.Unit > maxUnit || c.Unit%512 != 0 {
		addError("Unit is %d bytes: it must be a multiple of 512, at most %d", c.Unit, maxUnit)
	}
	if c.RebuildRate < 0 {
		addError("invalid RebuildRate of %d bytes per second", c.RebuildRate)
	}
	if c.LogBudget < 0 {
		addError("invalid LogBudget of %d bytes", c.LogBudget)
	}

	all := append(append([]Member(nil), c.Members...), c.Spares...)
	for i, member := range all {
		if member.Dir == "" {
			addError("a disk has no directory")
			continue
		}
		if c.memberDiskFileSystem(member) == nil {
			addError("no file system for %s", member.Dir)
		}
		for _, other := range all[:i] {
			if other.Dir == "" || c.memberDiskFileSystem(member) != c.memberDiskFileSystem(other) {
				continue
			}
			switch classifyDirOverlap(other.Dir, member.Dir) {
			case dirsEqual:
				addError("%s is listed twice", member.Dir)
			case dirsNested:
				addError("one of %s and %s is inside the other", other.Dir, member.Dir)
			}
		}
	}
	return errors.Join(errs...)
}

func (c Config) memberDiskFileSystem(m Member) vfs.FS {
	if m.FS != nil {
		return m.FS
	}
	return c.FS
}

const (
	dirsDisjoint = iota
	dirsEqual
	dirsNested
)

func classifyDirOverlap(a, b string) int {
	a, b = path.Clean(a), path.Clean(b)
	if a == b {
		return dirsEqual
	}
	if a == "/" || b == "/" || strings.HasPrefix(a, b+"/") || strings.HasPrefix(b, a+"/") {
		return dirsNested
	}
	return dirsDisjoint
}

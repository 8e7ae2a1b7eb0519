// Package safemode implements the NameNode's safe mode, during which the namespace is read-only. It
// also tracks the progress of startup, whose last phase is safe mode.
package safemode

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/dfs"
)

// Config determines when a NameNode leaves safe mode after startup.
type Config struct {
	Threshold    float64       // dfs.namenode.safemode.threshold-pct; if negative, no blocks are awaited
	MinDatanodes int           // live DataNodes required (dfs.namenode.safemode.min.datanodes)
	Extension    time.Duration // dfs.namenode.safemode.extension; if negative, there is none
}

// Mode is the safe mode state, like HDFS's BlockManagerSafeMode. Safe mode is on while any of three
// reasons applies:
//
//   - Startup, until enough blocks and DataNodes are reported. Before that, unreported blocks look
//     lost and would be re-replicated needlessly.
//   - An administrator has entered it manually.
//   - There are signs that this NameNode's namespace is outdated, such as replicas that its edit
//     log never assigned. Only "-safemode forceExit" ends that.
type Mode struct {
	threshold float64 // fraction of complete blocks that must have a replica
	minNodes  int
	extension time.Duration

	// on is true while safe mode is on, for any reason. It is atomic so that write operations,
	// which all check it, need not take a lock.
	on atomic.Bool

	incomplete atomic.Pointer[incompleteCount]

	mu              sync.Mutex
	manual          bool
	startup         bool      // whether startup safe mode, including its extension, is on
	reached         time.Time // when the block and DataNode thresholds were met, or zero
	ended           time.Time // when startup safe mode ended, or zero
	lastCounts      Counts
	forceExitReason string       // why safe mode needs "-safemode forceExit", or ""
	loggedStage     startupStage // last startup stage reported in the server log
}

// startupStage is a stage of startup safe mode.
type startupStage int

const (
	stageNone     startupStage = iota // startup has not been logged yet, or has finished
	stageReports                      // waiting for block reports
	stageExtended                     // thresholds reached; the extension is running
)

// Counts holds the inputs for leaving safe mode.
type Counts struct {
	Safe           int64 // complete blocks with at least the minimum of replicas
	Total          int64 // number of complete blocks
	Live           int   // number of live DataNodes
	HasOtherActive bool  // another NameNode is active, so the extension is unnecessary
}

// incompleteCount caches the number of blocks that were still being written or recovered at a given
// transaction ID.
type incompleteCount struct {
	at     dfs.TxID
	blocks int64
}

// IncompleteBlockCount returns the number of incomplete blocks at the given transaction ID, which
// it gets by calling count. Every block report needs this number, so it is cached until the
// transaction ID changes.
func (s *Mode) IncompleteBlockCount(at dfs.TxID, count func() int64) int64 {
	last := s.incomplete.Load()
	if last == nil || last.at != at {
		last = &incompleteCount{at, count()}
		s.incomplete.Store(last)
	}
	return last.blocks
}

// New returns a Mode that is in startup safe mode.
func New(cfg Config) *Mode {
	s := &Mode{threshold: max(cfg.Threshold, 0), minNodes: cfg.MinDatanodes, extension: cfg.Extension, startup: true}
	s.on.Store(true)
	return s
}

// ReenterStartupSafeMode turns startup safe mode on again after the namespace was replaced.
func (s *Mode) ReenterStartupSafeMode() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startup, s.reached = true, time.Time{}
	s.updateSafeModeFlagLocked()
}

// StatusMessageIfStageChanged returns a message to log if startup safe mode has entered a new stage
// (waiting for block reports, or the extension) since the last call, and otherwise "". It does not
// cover safe mode that was entered for other reasons.
func (s *Mode) StatusMessageIfStageChanged(now time.Time) string {
	s.mu.Lock()
	at := stageNone
	if s.startup && s.forceExitReason == "" {
		at = stageReports
		if !s.reached.IsZero() {
			at = stageExtended
		}
	}
	same := at == s.loggedStage
	s.loggedStage = at
	s.mu.Unlock()
	if same || at == stageNone {
		return ""
	}
	return s.StatusMessage(now)
}

// IsOn reports whether the NameNode is in safe mode.
func (s *Mode) IsOn() bool { return s.on.Load() }

// IsStartupSafeMode reports whether the NameNode still waits for its first block reports.
func (s *Mode) IsStartupSafeMode() bool {
	if !s.on.Load() {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.startup
}

// LeaveIfThresholdsMet checks the block and DataNode counts and reports whether safe mode ended. If
// a count drops below its threshold during the extension period, the period restarts.
func (s *Mode) LeaveIfThresholdsMet(c Counts, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastCounts = c
	if !s.startup {
		return false
	}
	if !s.thresholdsMetLocked() || s.forceExitReason != "" {
		s.reached = time.Time{}
		return false
	}
	if s.reached.IsZero() {
		s.reached = now
	}
	// An empty namespace has no block reports to wait for, so it skips the extension.
	if c.Total > 0 && !c.HasOtherActive && now.Sub(s.reached) < s.extension {
		return false
	}
	s.startup, s.ended = false, time.Now()
	s.updateSafeModeFlagLocked()
	return !s.on.Load()
}

// blockReportProgress returns the reported and needed block counts, and when safe mode ended.
func (s *Mode) blockReportProgress() (reported, needed int64, ended time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(s.lastCounts.Safe, s.requiredReportedBlockCount()), s.requiredReportedBlockCount(), s.ended
}

// requiredReportedBlockCount returns the number of blocks that must be reported.
func (s *Mode) requiredReportedBlockCount() int64 {
	return int64(float64(s.lastCounts.Total) * s.threshold)
}

func (s *Mode) thresholdsMetLocked() bool {
	return s.lastCounts.Safe >= s.requiredReportedBlockCount() && s.lastCounts.Live >= s.minNodes
}

func (s *Mode) updateSafeModeFlagLocked() {
	s.on.Store(s.manual || s.startup || s.forceExitReason != "")
}

// RequireForceExit keeps safe mode on until an administrator runs "-safemode forceExit". An empty
// reason lifts the requirement. It reports whether the reason changed.
func (s *Mode) RequireForceExit(reason string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.forceExitReason == reason {
		return false
	}
	s.forceExitReason = reason
	s.updateSafeModeFlagLocked()
	return true
}

// NeedsForceExit reports whether only forceExit can end safe mode.
func (s *Mode) NeedsForceExit() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.forceExitReason != ""
}

// Enter turns safe mode on manually.
func (s *Mode) Enter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.manual = true
	s.updateSafeModeFlagLocked()
}

// Leave ends safe mode, whatever its reason.
func (s *Mode) Leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.startup {
		s.ended = time.Now()
	}
	s.manual = false
	s.startup = false
	s.forceExitReason = ""
	s.updateSafeModeFlagLocked()
}

// RejectIfInSafeMode returns an error if safe mode is on. The error names the rejected operation
// and its path. As in HDFS, "create file" and "append to file" are followed by the path without a
// space, because clients match that text.
func (s *Mode) RejectIfInSafeMode(operation string, path string, now time.Time) error {
	if !s.on.Load() {
		return nil
	}
	switch {
	case operation == "create file" || operation == "append to file":
		operation += path
	case path != "":
		operation += " " + path
	}
	return &dfs.Error{Kind: dfs.SafeMode, Path: path,
		Msg: "Cannot " + operation + ". Name node is in safe mode.\n" + s.StatusMessage(now)}
}

// StatusMessage describes why safe mode is on and what will end it.
func (s *Mode) StatusMessage(now time.Time) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.forceExitReason != "" {
		return s.forceExitReason + ` "dfsadmin -safemode forceExit" ends safe mode anyway.`
	}
	if s.manual {
		return `It was turned on manually; "dfsadmin -safemode leave" turns it off.`
	}
	if !s.startup {
		return "Safe mode is off."
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%d of %d blocks are reported, %d are needed (threshold %.4f). ",
		s.lastCounts.Safe, s.lastCounts.Total, s.requiredReportedBlockCount(), s.threshold)
	if s.minNodes > 0 {
		fmt.Fprintf(&b, "%d DataNodes are live, %d are needed. ", s.lastCounts.Live, s.minNodes)
	}
	if s.reached.IsZero() {
		b.WriteString("It ends automatically once that is reached.")
	} else {
		left := max(0, s.extension-now.Sub(s.reached))
		fmt.Fprintf(&b, "It ends automatically in %d seconds.", int64(left.Seconds()))
	}
	return b.String()
}

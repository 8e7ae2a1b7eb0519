package safemode

import (
	"sync"
	"time"

	"redoubt/internal/namenode/journal"
)

// Phase is a phase of NameNode startup, with HDFS's name for it.
type Phase struct {
	Name, Description string
	File              string // fsimage or edit log file being loaded, or loaded last
	// Done and Total count image bytes, transactions or reported blocks, depending on the phase.
	Done, Total  int64
	Began, Ended time.Time // start and end times of the phase; zero until reached
}

const (
	phaseImage = iota
	phaseEdits
	phaseCheckpoint
	phaseSafeMode
	phaseCount
)

// phaseNames holds the name and the description of each phase.
var phaseNames = [phaseCount]struct{ name, description string }{
	phaseImage:      {"LoadingFsImage", "Loading fsimage"},
	phaseEdits:      {"LoadingEdits", "Loading edits"},
	phaseCheckpoint: {"SavingCheckpoint", "Saving checkpoint"},
	phaseSafeMode:   {"SafeMode", "Safe mode"},
}

// StartupProgress tracks a NameNode's startup, like the HDFS class of that name. It can be read
// before the NameNode exists. The zero value is ready to use.
type StartupProgress struct {
	mu     sync.Mutex
	phases [phaseCount]Phase
	// mode supplies the progress of the safe mode phase. It is nil until the namespace is loaded.
	mode *Mode
}

// RecordLoadProgress records the journal's progress in loading the image or replaying the log.
func (s *StartupProgress) RecordLoadProgress(progress journal.Progress) {
	s.mu.Lock()
	defer s.mu.Unlock()

	index := phaseEdits
	if progress.Image != "" {
		index = phaseImage
	}
	s.enterPhaseLocked(index)

	phase := &s.phases[index]
	if progress.Image != phase.File {
		phase.Done = 0 // the newest fsimage was corrupt, so another is being loaded
	}
	phase.File = progress.Image
	phase.Done = max(phase.Done, progress.Done)
	phase.Total = progress.Total
}

// enterPhaseLocked starts a phase and ends all earlier ones.
func (s *StartupProgress) enterPhaseLocked(phase int) {
	now := time.Now()
	for i := range s.phases[:phase] {
		p := &s.phases[i]
		if p.Began.IsZero() {
			p.Began = now
		}
		if p.Ended.IsZero() {
			p.Ended = now
			p.Done = p.Total
		}
	}
	if s.phases[phase].Began.IsZero() {
		s.phases[phase].Began = now
	}
}

// EnterSafeModePhase records that the namespace is loaded and startup now waits for block reports.
func (s *StartupProgress) EnterSafeModePhase(m *Mode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mode = m
	s.enterPhaseLocked(phaseSafeMode)
}

// Phases returns all startup phases in order.
func (s *StartupProgress) Phases() []Phase {
	s.mu.Lock()
	defer s.mu.Unlock()

	phases := append([]Phase(nil), s.phases[:]...)
	for i, names := range phaseNames {
		phases[i].Name = names.name
		phases[i].Description = names.description
	}

	if s.mode != nil {
		p := &phases[phaseSafeMode]
		p.Done, p.Total, p.Ended = s.mode.blockReportProgress()
	}
	return phases
}

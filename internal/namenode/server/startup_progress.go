package server

import (
	"net/http"
	"time"

	"redoubt/internal/namenode/safemode"
	"redoubt/internal/plainjson"
)

// startupStatus is the response of HDFS's /startupProgress. Times are in milliseconds.
type startupStatus struct {
	Elapsed int64           `json:"elapsedTime"`
	Percent float32         `json:"percentComplete"` // fraction of startup completed, from 0 to 1
	Phases  []phaseProgress `json:"phases"`
}

type phaseProgress struct {
	Name    string         `json:"name"`
	What    string         `json:"desc"`
	Status  string         `json:"status"` // phase status: PENDING, RUNNING or COMPLETE
	Percent float32        `json:"percentComplete"`
	Elapsed int64          `json:"elapsedTime"`
	File    string         `json:"file,omitempty"`
	Size    int64          `json:"size,omitempty"`
	Steps   []stepProgress `json:"steps"`
}

type stepProgress struct {
	Name    string  `json:"name"`
	What    string  `json:"desc"`
	Count   int64   `json:"count"`
	Total   int64   `json:"total"`
	Percent float32 `json:"percentComplete"`
	Elapsed int64   `json:"elapsedTime"`
}

// stepNames holds the step name and description that /startupProgress shows for each startup phase.
// HDFS divides phases into steps; here a phase has only one.
var stepNames = map[string][2]string{
	"LoadingFsImage": {"Inodes", "inodes"},
	"LoadingEdits":   {"Edits", "edits"},
	"SafeMode":       {"AwaitingReportedBlocks", "awaiting reported blocks"},
}

func newStartupStatus(phases []safemode.Phase, now time.Time) startupStatus {
	status := startupStatus{Phases: []phaseProgress{}}
	var begun, ended time.Time
	for _, phase := range phases {
		progress := phaseProgress{
			Name:   phase.Name,
			What:   phase.Description,
			Status: "PENDING",
			File:   phase.File,
			Steps:  []stepProgress{},
		}
		if phase.File != "" {
			progress.Size = phase.Total
		}

		if !phase.Began.IsZero() {
			if begun.IsZero() {
				begun = phase.Began
			}
			progress.Status, ended = "RUNNING", now
			if phase.Total > 0 {
				progress.Percent = float32(phase.Done) / float32(phase.Total)
			}
			if !phase.Ended.IsZero() {
				progress.Status = "COMPLETE"
				progress.Percent = 1
				ended = phase.Ended
			}
			progress.Elapsed = ended.Sub(phase.Began).Milliseconds()
		}

		if step, ok := stepNames[phase.Name]; ok && progress.Status != "PENDING" {
			progress.Steps = append(progress.Steps, stepProgress{
				Name:    step[0],
				What:    step[1],
				Count:   phase.Done,
				Total:   phase.Total,
				Percent: progress.Percent,
				Elapsed: progress.Elapsed,
			})
		}

		status.Percent += progress.Percent / float32(len(phases))
		status.Phases = append(status.Phases, progress)
	}

	if !begun.IsZero() {
		status.Elapsed = ended.Sub(begun).Milliseconds()
	}
	return status
}

// startupProgressHandler serves GET /startupProgress, even while the namespace is loading.
func startupProgressHandler(phases func() []safemode.Phase) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		// Encoding fails only if the client has disconnected.
		_ = plainjson.NewEncoder(w).Encode(newStartupStatus(phases(), time.Now()))
	}
}

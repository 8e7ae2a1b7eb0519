package crashpoints

import "redoubt/dfs"

// Report is the result of a test. Scripts read it as JSON, so never remove a field.
type Report struct {
	PowerFailure bool `json:"power_failure"`

	Points  int `json:"points"` // distinct states; the sum of Checked and Skipped
	Checked int `json:"checked"`
	Skipped int `json:"skipped"`
	Failed  int `json:"failed"`

	Operations []Operation `json:"operations"` // the first is "start", for the state before the job
	Windows    []Window    `json:"windows"`
}

// Result is the outcome of the check at a crash point.
type Result string

const (
	Passed  Result = "ok"
	Failed  Result = "failed"
	Skipped Result = "skipped"
)

// Operation is a change or flush by the job.
type Operation struct {
	Name   string   `json:"name"`
	Paths  []string `json:"paths,omitempty"`  // a destination comes last
	Detail string   `json:"detail,omitempty"` // such as the file's new length
	Point  int      `json:"point"`            // the crash point after it, which equal states share
	Result Result   `json:"result"`

	file      dfs.InodeID // the file whose length is the Detail, or 0
	openFiles []OpenFile
}

// Window is a period of the job in which every checked point fails.
type Window struct {
	// After and Before are indexes of operations. The first one breaks the check, and the second is
	// the next after which it is known to pass.
	After  int `json:"after"`
	Before int `json:"before"`

	// The other fields describe the window's first point.
	OpenFiles []OpenFile `json:"open_files,omitempty"`
	Output    string     `json:"output"` // the text of Err
	Err       error      `json:"-"`
}

// OpenFile is a file that the job was writing at a crash point.
type OpenFile struct {
	Path     string `json:"path"`
	Length   int64  `json:"length"`   // bytes that survive
	Unsynced int64  `json:"unsynced"` // further bytes, which a power failure discards
}

// newReport combines a history with the verdicts of the checked points. The final state has passed.
func newReport(history []Operation, verdicts map[int]error, powerFailure bool) *Report {
	report := &Report{
		PowerFailure: powerFailure,
		Checked:      len(verdicts),
		Operations:   history,
		Windows:      []Window{},
	}
	for _, err := range verdicts {
		if err != nil {
			report.Failed++
		}
	}

	var window *Window
	for i := range history {
		operation := &history[i]
		report.Points = max(report.Points, operation.Point+1)

		switch err, isChecked := verdicts[operation.Point]; {
		case !isChecked:
			operation.Result = Skipped
		case err != nil:
			operation.Result = Failed
			if window == nil {
				window = &Window{After: i, OpenFiles: operation.openFiles, Output: err.Error(), Err: err}
			}
		default:
			operation.Result = Passed
			if window != nil {
				window.Before = i
				report.Windows = append(report.Windows, *window)
				window = nil
			}
		}
	}

	report.Skipped = report.Points - report.Checked
	return report
}

package report

import (
	"encoding/json"
	"fmt"
	"io"

	"redoubt/internal/lab/redundancy/fleet"
	"redoubt/internal/lab/redundancy/result"
)

// Report combines live measurements with the fleet model's results. Either may be nil.
type Report struct {
	Run   *result.Run       `json:"run,omitempty"`
	Fleet *fleet.Comparison `json:"fleet,omitempty"`
}

// New returns a report of the benchmark results in run and the modeled durability of the fleet p.
// The model uses the measured rebuild rates, or those in p if run is nil.
func New(run *result.Run, p fleet.Params, o fleet.Options) (*Report, error) {
	if run != nil {
		if k := run.Setup.Parity; k > 0 { // model the benchmark's RAID width, with enough disks per node
			p.Parity, p.DisksPerNode = k, max(p.DisksPerNode, 2*k+2)
		}
		p = p.WithMeasuredRebuildRates(run)
	}
	model, err := fleet.CompareSchemes(p, o)
	if err != nil {
		return nil, err
	}
	return &Report{Run: run, Fleet: model}, nil
}

// WriteJSON writes the whole report as JSON.
func (r *Report) WriteJSON(w io.Writer) error { return writeJSON(w, r) }

func writeJSON(w io.Writer, v any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("report: writing JSON: %w", err)
	}
	return nil
}

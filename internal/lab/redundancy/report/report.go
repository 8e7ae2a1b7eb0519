package report

import (
	"fmt"
	"io"

	"redoubt/internal/lab/redundancy/fleet"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/plainjson"
)

// Report combines the measurements of a run with the estimates of the reliability model.
type Report struct {
	Run   *result.Run       `json:"run"`
	Fleet *fleet.Comparison `json:"fleet"`
}

// New returns a report of run. The model gets the run's cluster and schemes, with full-size
// hardware.
func New(run *result.Run) *Report {
	cluster := fleet.DefaultCluster()
	cluster.Nodes = run.Setup.Datanodes
	cluster.Racks = run.Setup.Racks
	cluster.DisksPerNode = run.Setup.DisksPerNode

	var schemes []result.Scheme
	for _, s := range run.Schemes {
		schemes = append(schemes, s.Scheme)
	}
	return &Report{Run: run, Fleet: cluster.CompareSchemes(schemes, run.Setup.Parity)}
}

// WriteJSON writes the whole report as JSON.
func (r *Report) WriteJSON(w io.Writer) error { return writeJSON(w, r) }

func writeJSON(w io.Writer, v any) error {
	enc := plainjson.NewEncoder(w)
	enc.SetIndent("", "  ")
	if err := enc.Encode(v); err != nil {
		return fmt.Errorf("report: writing JSON: %w", err)
	}
	return nil
}

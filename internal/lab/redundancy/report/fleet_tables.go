package report

import (
	"fmt"

	"redoubt/internal/lab/redundancy/fleet"
)

// listEstimates returns the estimates of the schemes that fit the modeled cluster.
func (r *Report) listEstimates() (list []fleet.SchemeEstimate) {
	for _, e := range r.Fleet.Schemes {
		if e.Unfit == "" {
			list = append(list, e)
		}
	}
	return list
}

func (r *Report) fleetDurabilityTable() Table {
	c := r.Fleet.Cluster
	t := Table{
		Name: "fleet", Title: "Modeled durability",
		Head: []string{"scheme", "user data", "disk rebuilt after", "node rebuilt after", "annual risk", "lost per year"},
		Note: fmt.Sprintf("The same figures as from fs redundancy estimate --datanodes %d --racks %d --disks %d. "+
			"Risk is the chance of losing any data, even one block. The loss per year is an average, which a "+
			"rare but large loss can dominate.", c.Nodes, c.Racks, c.DisksPerNode),
	}
	formatHours := func(r fleet.Rebuild) string { return formatIf(r.Hours > 0, formatSeconds(3600*r.Hours)) }
	for _, e := range r.listEstimates() {
		t.Rows = append(t.Rows, []string{
			e.Scheme.Title(), formatBytes(e.UserBytes), formatHours(e.DiskRebuild), formatHours(e.NodeRebuild),
			FormatRisk(e.LossProbability), formatBytes(e.LostBytes),
		})
	}
	return t
}

func (r *Report) assumptionsTable() Table {
	t := Table{
		Name: "assumptions", Title: "Annual risk without each kind of failure", Head: []string{"scheme", "with all"},
		Note: "A large drop shows what a scheme is most vulnerable to.",
	}
	for _, a := range fleet.Assumptions() {
		t.Head = append(t.Head, "no "+a.Name)
	}
	for _, e := range r.listEstimates() {
		row := []string{e.Scheme.Title(), FormatRisk(e.LossProbability)}
		for _, p := range e.LossProbabilityWithout {
			row = append(row, FormatRisk(p))
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

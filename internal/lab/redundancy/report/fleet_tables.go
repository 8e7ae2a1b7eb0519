package report

import (
	"fmt"

	"redoubt/internal/lab/redundancy/fleet"
	"redoubt/internal/lab/redundancy/result"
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
	cluster := r.Fleet.Cluster
	table := Table{
		Name:  "fleet",
		Title: "Modeled durability",
		Head: []string{
			"scheme", "user data", "disk rebuilt after", "node rebuilt after", "annual risk", "expected loss/PB",
		},
		Note: fmt.Sprintf("The same figures as from fs redundancy estimate "+
			"--datanodes %d --racks %d --disks %d. "+
			"Risk is the chance of losing any data, even one block. "+
			"The expected loss per year is an average, which a rare but large loss can dominate.",
			cluster.Nodes, cluster.Racks, cluster.DisksPerNode),
	}

	formatHours := func(rebuild fleet.Rebuild) string {
		return formatIf(rebuild.Hours > 0, formatSeconds(3600*rebuild.Hours))
	}
	for _, estimate := range r.listEstimates() {
		table.Rows = append(table.Rows, []string{
			estimate.Scheme.Title(),
			formatBytes(estimate.UserBytes),
			formatHours(estimate.DiskRebuild),
			formatHours(estimate.NodeRebuild),
			FormatRisk(estimate.LossProbability),
			FormatLossPerPB(estimate.LostShare()),
		})
	}
	return table
}

// namespaceRiskTable returns the risk of losing the namespace on the modeled cluster. The risk
// depends mostly on what all copies share, so one machine and one rack are shown for comparison.
func (r *Report) namespaceRiskTable() Table {
	table := Table{
		Name:  "namespace",
		Title: "Annual risk of losing the namespace",
		Head:  []string{"cluster", "one copy", "default", "high availability"},
		Note: "By default, up to three DataNodes keep a copy of the name directory. " +
			"A restore from them is needed as often as one copy is lost, and may lose the last second of changes. " +
			"High availability has three NameNodes, in different racks if possible.",
	}

	addRow := func(name string, nodes, racks int) {
		cluster := r.Fleet.Cluster
		cluster.Nodes, cluster.Racks = nodes, racks
		risk := cluster.EstimateNamespaceRisk()
		table.Rows = append(table.Rows, []string{
			name, FormatRisk(risk.OneCopy), FormatRisk(risk.Default), formatIf(risk.HAFits, FormatRisk(risk.HA)),
		})
	}

	nodes, racks := r.Fleet.Cluster.Nodes, r.Fleet.Cluster.Racks
	addRow("1 node", 1, 1)
	if nodes > 1 {
		addRow(fmt.Sprintf("%d nodes in 1 rack", nodes), nodes, 1)
	}
	if racks > 1 {
		addRow(fmt.Sprintf("%d nodes in %d racks", nodes, racks), nodes, racks)
	}
	return table
}

// failureRatesTable returns the assumed failure rates with their plausible ranges and sources.
func (r *Report) failureRatesTable() Table {
	table := Table{
		Name:  "rates",
		Title: "Assumed failure rates",
		Head:  []string{"failure", "assumed", "low end", "high end", "source"},
		Note: "The ends of the plausible ranges are our choice. " +
			"The detection time is the NameNode's default. The hardware, the file size, " +
			"the share of bandwidth for rebuilds and the replacement time are our guesses.",
	}

	for _, a := range fleet.Assumptions() {
		low, high := a.FindRange(r.Fleet.Cluster)
		table.Rows = append(table.Rows, []string{
			a.Name, a.Format(r.Fleet.Cluster), a.Format(low), a.Format(high), a.Source,
		})
	}
	return table
}

// newEqualCostTable returns the figures behind the verdict: how each hardware-style scheme compares
// with software redundancy that takes no more space.
func newEqualCostTable(c *fleet.Comparison) Table {
	table := Table{
		Name:  "equal-cost",
		Title: "Loss relative to software at equal or lower cost",
		Head:  []string{"scheme", "relative to", "annual risk", "expected loss", "winner"},
		Note: "Each ratio is for the assumed failure rates, followed by its range " +
			"at their plausible extremes.",
	}

	describe := func(e *fleet.SchemeEstimate) string {
		return e.Scheme.Title() + " (" + formatRatio(e.Overhead) + ")"
	}
	for _, scheme := range []result.Scheme{result.RAIDNode, result.RAIDReplicas} {
		hardware := c.LookUp(scheme)
		if hardware == nil {
			continue
		}

		row := []string{describe(hardware), "no software scheme is as cheap", emptyCell, emptyCell, emptyCell}
		if software := c.FindBestSoftware(hardware.Overhead); software != nil {
			contrast := c.CompareLoss(scheme, software.Scheme)
			row = []string{
				describe(hardware),
				describe(software),
				formatRatioWithRange(contrast.Risk),
				formatRatioWithRange(contrast.Loss),
				nameWinner(scheme, software.Scheme, contrast),
			}
		}
		table.Rows = append(table.Rows, row)
	}
	return table
}

// contrastTable returns the figures behind the recommendations: how each scheme compares with the
// baseline over the plausible range of the failure rates.
func (r *Report) contrastTable() Table {
	table := Table{
		Name:  "contrast",
		Title: "Loss relative to a software scheme",
		Head:  []string{"scheme", "annual risk", "expected loss", "conclusion"},
		Note: "Each ratio is for the assumed failure rates, followed by its range " +
			"at their plausible extremes. " +
			"A scheme is safer only if neither ratio ever exceeds 1.",
	}

	baseline := r.Fleet.FindBaseline()
	if baseline == nil {
		return table
	}
	table.Title = "Loss relative to " + baseline.Scheme.Title()

	for _, estimate := range r.listEstimates() {
		if estimate.Scheme == baseline.Scheme {
			continue
		}

		contrast := r.Fleet.CompareLoss(estimate.Scheme, baseline.Scheme)
		conclusion := map[fleet.Order]string{
			fleet.Lower:   "safer",
			fleet.Similar: "about as safe",
			fleet.Higher:  "less safe",
			fleet.Depends: "the measures disagree",
		}[contrast.Order()]
		if contrast.Risk.Order == fleet.Depends || contrast.Loss.Order == fleet.Depends {
			conclusion = "depends on " + nameDecidingAssumptions(contrast)
		}
		table.Rows = append(table.Rows, []string{
			estimate.Scheme.Title(),
			formatRatioWithRange(contrast.Risk),
			formatRatioWithRange(contrast.Loss),
			conclusion,
		})
	}
	return table
}

func (r *Report) assumptionsTable() Table {
	table := Table{
		Name:  "assumptions",
		Title: "Annual risk without each kind of failure",
		Head:  []string{"scheme", "with all"},
		Note:  "A large drop shows what a scheme is most vulnerable to.",
	}
	for _, a := range fleet.Assumptions() {
		table.Head = append(table.Head, "no "+a.Name)
	}

	for _, estimate := range r.listEstimates() {
		row := []string{estimate.Scheme.Title(), FormatRisk(estimate.LossProbability)}
		for _, p := range estimate.LossProbabilityWithout {
			row = append(row, FormatRisk(p))
		}
		table.Rows = append(table.Rows, row)
	}
	return table
}

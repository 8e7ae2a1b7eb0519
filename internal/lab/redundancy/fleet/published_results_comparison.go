package fleet

import (
	"fmt"
	"math"
)

// FigureCheck compares a number from a published paper with the model's result for the same inputs.
type FigureCheck struct {
	Source  string  `json:"source"`
	What    string  `json:"what"`
	Unit    string  `json:"unit"`
	Printed float64 `json:"printed"`
	Ours    float64 `json:"ours"`
	Digits  int     `json:"digits"` // significant digits of the published figure
	// Met reports whether the model matches the published figure to within 1 in its last digit.
	Met  bool   `json:"met"`
	Note string `json:"note,omitempty"`
}

func newPublishedValueCheck(source, quantity, unit string, published, computed float64, digits int, note string) FigureCheck {
	unitOfLast := math.Pow(10, math.Floor(math.Log10(published))-float64(digits-1))
	return FigureCheck{Source: source, What: quantity, Unit: unit, Printed: published, Ours: computed, Digits: digits,
		Met: math.Abs(published-computed) <= unitOfLast*1.0001, Note: note}
}

// newMDSCodeGroup returns a redundancy group of n blocks that tolerates the loss of any m.
func newMDSCodeGroup(n, m int, mttf float64, serialRepair bool, repairHours ...float64) RedundancyGroup {
	return RedundancyGroup{Units: n, Survive: survivalProbsForTolerance(m), Serial: serialRepair, Causes: []FailureCause{{Name: "unit", Rate: 1 / mttf, Repair: repairHours}}}
}

// CompareWithPublishedResults recomputes figures from the literature from their stated inputs.
// Figures that cannot be reproduced are included with a note on the difference.
func CompareWithPublishedResults() []FigureCheck {
	var all []FigureCheck
	all = append(all, checkTextbookMTTDLTable()...)
	for _, x := range []struct {
		bytes, ber float64
		sources    float64
		printed    float64
		what       string
	}{
		{4e12, 1e-14, 3, 62, "4 TB disks, 3 read, 1e-14"}, {4e12, 1e-15, 3, 9.2, "4 TB disks, 3 read, 1e-15"},
		{16e12, 1e-15, 7, 59, "16 TB disks, 7 read, 1e-15"},
	} {
		all = append(all, newPublishedValueCheck("RAID-5 rebuild meets an unreadable sector", x.what, "%", x.printed, 100*ReadErrorProbability(x.bytes*x.sources, x.ber), 2, ""))
	}
	all = append(all, compareWithXorbasPaper()...)
	all = append(all, compareWithAzurePaper()...)
	return append(all, compareWithFordPaper()...)
}

// checkTextbookMTTDLTable compares the model with textbook mean times to data loss for replication,
// RAID-5 and Reed-Solomon, given a disk MTTF of 1e6 hours.
func checkTextbookMTTDLTable() []FigureCheck {
	var all []FigureCheck
	for _, x := range []struct {
		name      string
		n, m      int
		day, hour float64
	}{
		{"2 replicas", 2, 1, 2.4e6, 5.7e7}, {"3 replicas", 3, 2, 6.6e10, 3.8e13},
		{"RAID-5 3+1", 4, 1, 4.0e5, 9.5e6}, {"RAID-5 4+1", 5, 1, 2.4e5, 5.7e6}, {"RAID-5 7+1", 8, 1, 8.5e4, 2.0e6},
		{"XOR-2-1", 3, 1, 7.9e5, 1.9e7}, {"RS-3-2", 5, 2, 6.6e9, 3.8e12}, {"RS-6-3", 9, 3, 1.6e13, 2.3e17}, {"RS-10-4", 14, 4, 3.4e16, 1.1e22},
	} {
		all = append(all,
			newPublishedValueCheck("birth-death chain, MTTF 1e6 h", x.name+", repair 24 h", "years", x.day, SolveExactDataLossRate(newMDSCodeGroup(x.n, x.m, 1e6, false, 24)).MTTDLYears(), 2, ""),
			newPublishedValueCheck("birth-death chain, MTTF 1e6 h", x.name+", repair 1 h", "years", x.hour, SolveExactDataLossRate(newMDSCodeGroup(x.n, x.m, 1e6, false, 1)).MTTDLYears(), 2, ""))
	}
	return all
}

// compareWithXorbasPaper reproduces Table 1 of Sathiamoorthy et al., XORing Elephants, PVLDB 2013:
// 30 PB, a node MTTF of 4 years, 256 MB blocks and 1 Gb/s for repair. Binary size units and 365-day
// years make the first figure match in all digits.
func compareWithXorbasPaper() []FigureCheck {
	const source = "Xorbas, Table 1"
	const block, link, mttf = 256 << 20, 1 << 30 / 8, 4 * HoursPerYear
	readHours := func(units float64) float64 { return units * block / link / 3600 }
	clusterMTTDLDays := func(g RedundancyGroup, n float64) float64 {
		return SolveExactDataLossRate(g).MTTDL / 24 / (30 * (1 << 50) / (n * block))
	}
	replicas := newMDSCodeGroup(3, 2, mttf, true, readHours(1))
	rs := newMDSCodeGroup(14, 4, mttf, true, readHours(10))
	lrc := newMDSCodeGroup(16, 4, mttf, true, readHours(5), readHours(10))
	note := func(n, m int, printed, units float64) string {
		// Work backwards from the paper's MTTDL to the number of blocks that it assumes are read
		// per repair.
		product := MTTDL(n, m, mttf, readHours(1), true) / 24 / (30 * (1 << 50) / (float64(n) * block)) / printed
		return fmt.Sprintf("the same rule with %v blocks read per repair; the printed figure would take %.0f. The rates of repair "+
			"that the paper used for its codes are not in the text we have. The order of the three is the paper's.", units, math.Pow(product, 1/float64(m)))
	}
	return []FigureCheck{
		newPublishedValueCheck(source, "3 replicas", "days", 2.3079e10, clusterMTTDLDays(replicas, 3), 5, ""),
		newPublishedValueCheck(source, "RS(10,4)", "days", 3.3118e13, clusterMTTDLDays(rs, 14), 5, note(14, 4, 3.3118e13, 10)),
		newPublishedValueCheck(source, "LRC(10,6,5)", "days", 1.2180e15, clusterMTTDLDays(lrc, 16), 5, note(16, 4, 1.2180e15, 5)),
	}
}

// compareWithAzurePaper reproduces Table 1 of Huang et al., Erasure Coding in Windows Azure
// Storage, ATC 2012: 400 nodes of 16 TB, 1 Gb/s, and 30 minutes for detection. Three inputs are
// inferred because they yield all three figures: a node MTTF of 5 years, 10 % of the bandwidth for
// repair, and the same time for the first repair in all schemes.
func compareWithAzurePaper() []FigureCheck {
	const source, note = "Azure LRC, Table 1", "life of 5 years, a tenth of the links, and one time for the first repair of all three are inferred"
	const mttf = 5 * HoursPerYear
	firstRepair := 16 * (1 << 40) / (0.1 * 399 * (1 << 30) / 8) / 3600
	lrc := newMDSCodeGroup(10, 4, mttf, true, firstRepair, 0.5)
	lrc.Survive = []float64{1, 1, 1, 0.86} // the code survives 86 % of the ways to lose four blocks
	return []FigureCheck{
		newPublishedValueCheck(source, "3 replicas", "years", 3.5e9, SolveExactDataLossRate(newMDSCodeGroup(3, 2, mttf, true, firstRepair, 0.5)).MTTDLYears(), 2, note),
		newPublishedValueCheck(source, "RS(6,3)", "years", 6.1e11, SolveExactDataLossRate(newMDSCodeGroup(9, 3, mttf, true, firstRepair, 0.5)).MTTDLYears(), 2, note),
		newPublishedValueCheck(source, "LRC(6,2,2)", "years", 2.6e12, SolveExactDataLossRate(lrc).MTTDLYears(), 2, note),
	}
}

// ModelFordPaperMTTFs returns the MTTFs in days for R=3, RS(6,3) and RS(9,4), without and with
// bursts, in the setting of Ford et al., Availability in Globally Distributed Storage Systems, OSDI
// 2010. Unit lifetime and repair time are fitted to the paper's R=2 and R=3 figures without bursts.
// The bursts, every four years with a hit probability of 6 %, are fitted to R=3 and RS(9,4).
func ModelFordPaperMTTFs() (independent, bursts [3]float64) {
	const r2, r3 = 4.99e5 * 24, 1.35e9 * 24
	ratio := 1.5 * r3 / r2 // ratio of lifetime to repair time, solved from the paper's two MTTFs
	mttf := 2 * r2 / ratio
	for i, x := range [][2]int{{3, 2}, {9, 3}, {13, 4}} {
		g := newMDSCodeGroup(x[0], x[1], mttf, false, mttf/ratio)
		independent[i] = SolveExactDataLossRate(g).MTTDL / 24
		g.Bursts = []Burst{{Rate: 1 / (4.1 * HoursPerYear), Hit: 0.06}}
		bursts[i] = SolveExactDataLossRate(g).MTTDL / 24
	}
	return independent, bursts
}

func compareWithFordPaper() []FigureCheck {
	const source = "Ford, stripe MTTF"
	independent, bursts := ModelFordPaperMTTFs()
	inputs := "no inputs are printed: life and repair from R=2 and R=3"
	fitted := "bursts fitted to R=3 and RS(9,4): the flip is the paper's, RS(6,3) shows what other bursts and placement it had"
	return []FigureCheck{
		newPublishedValueCheck(source, "R=3, independent", "days", 1.35e9, independent[0], 3, inputs),
		newPublishedValueCheck(source, "RS(6,3), independent", "days", 4.95e12, independent[1], 3, inputs+"; the order is the paper's"),
		newPublishedValueCheck(source, "RS(9,4), independent", "days", 9.01e15, independent[2], 3, inputs+"; the order is the paper's"),
		newPublishedValueCheck(source, "R=3, with bursts", "days", 6.82e6, bursts[0], 3, fitted),
		newPublishedValueCheck(source, "RS(6,3), with bursts", "days", 1.03e7, bursts[1], 3, fitted),
		newPublishedValueCheck(source, "RS(9,4), with bursts", "days", 2.39e6, bursts[2], 3, fitted),
	}
}

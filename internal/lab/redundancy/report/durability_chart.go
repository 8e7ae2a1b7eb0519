package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"redoubt/internal/lab/redundancy/fleet"
)

// durabilityMeasures are the panels of the chart of durability against cost.
var durabilityMeasures = []struct {
	title  string
	get    func(fleet.Estimate) float64
	format func(float64) string
}{
	{"Chance of any loss in a year", func(e fleet.Estimate) float64 { return e.LossProbability }, formatChance},
	{"Expected loss per PB and year", fleet.Estimate.LostShare, FormatLossPerPB},
}

// formatChance is like FormatRisk, but can label the end of an axis with 100%.
func formatChance(p float64) string {
	if p == 1 {
		return "100%"
	}
	return FormatRisk(p)
}

// durabilityCostChart plots both modeled measures of data loss against the measured storage
// overhead of each scheme. The panels are side by side, or one above the other on a phone.
func (r *Report) durabilityCostChart() Chart {
	panels := make([][]point, len(durabilityMeasures))
	for _, scheme := range r.Run.Schemes {
		estimate := r.Fleet.LookUp(scheme.Scheme)
		if estimate == nil || scheme.Space.Ratio == 0 {
			continue
		}
		if estimate.LossProbability <= 0 || estimate.LostBytes <= 0 {
			continue // a logarithmic axis cannot show zero
		}

		familyClasses := map[string]string{"Software": "s-1", "Hardware-style": "s-2"}
		class := cmp.Or(familyClasses[scheme.Scheme.Family()], "c-ink")
		for i, measure := range durabilityMeasures {
			loss := measure.get(estimate.Estimate)
			panels[i] = append(panels[i], point{
				x:      scheme.Space.Ratio,
				y:      -math.Log10(loss),
				class:  class,
				square: class == "s-2",
				label:  capitalize(scheme.Title),
				tip: fmt.Sprintf("%s: %s at %s storage",
					scheme.Title, measure.format(loss), formatRatio(scheme.Space.Ratio)),
			})
		}
	}
	if panels[0] == nil {
		return Chart{}
	}

	const desc = "Two panels with one point for each scheme: the chance of any loss, and the expected loss. " +
		"Storage overhead increases to the right, and both measures of loss decrease upward."
	return renderChart("durability", "Durability against cost", desc, func(c *canvas) {
		c.drawLegend([]legendEntry{
			{class: "s-2", text: "hardware-style", mark: true, square: true},
			{class: "s-1", text: "software", mark: true},
		})

		top := c.h
		for i, measure := range durabilityMeasures {
			frame := box{0, c.h + 30, c.w, c.h + 330}
			if !c.isNarrow() {
				frame = box{float64(i) * c.w / 2, top + 30, float64(i+1) * c.w / 2, top + 330}
			}

			overhead, low, high := 0.0, math.Inf(1), 0.0
			for _, p := range panels[i] {
				overhead = max(overhead, p.x)
				low, high = min(low, p.y), max(high, p.y)
			}

			c.drawText(frame.left+scatterMargin, frame.top-16, "start", "t b", measure.title)
			formatOverhead := func(v float64) string { return formatTick(v) + "x" }
			formatExponent := func(v float64) string {
				return trimTrailingZeros(measure.format(math.Pow10(-int(v))))
			}
			c.drawScatterPlot(frame, panels[i],
				axis{listTicks(1, overhead, 0.5), formatOverhead},
				axis{listTicks(math.Floor(low), high, 1), formatExponent})
			c.h = frame.bottom + 26
		}

		c.drawAxisTitle(0, c.w, c.h+14,
			"Bytes on disk per byte of data. Left is cheaper, and up is more durable.")
	})
}

// listTicks returns two to eight ticks from low to at least high, a multiple of step apart.
func listTicks(low, high, step float64) []float64 {
	step *= max(1, math.Ceil((high-low)/step/7))
	ticks := []float64{low, low + step}
	for last := low + step; last < high-step/100; last += step {
		ticks = append(ticks, last+step)
	}
	return ticks
}

// box is a rectangle on a canvas.
type box struct{ left, top, right, bottom float64 }

func (b box) overlaps(other box) bool {
	return b.left < other.right && other.left < b.right && b.top < other.bottom && other.top < b.bottom
}

// drawLabelNear draws text at the nearest position around the marker at (x, y) that lies within
// bounds and overlaps no occupied box. It returns occupied with the label added. If there is no
// such position, the label is omitted, and only the marker's tooltip identifies it.
func (c *canvas) drawLabelNear(x, y float64, text string, bounds box, occupied []box) []box {
	width := textWidth(text)
	centered := min(max(x-width/2, bounds.left), bounds.right-width)
	for _, offset := range []float64{0, -15, 15, -6, 6, -30, 30} {
		for _, left := range []float64{centered, x + 10, x - 10 - width} {
			label := box{left, y + offset - 7, left + width, y + offset + 7}
			outside := label.left < bounds.left || label.right > bounds.right ||
				label.top < bounds.top || label.bottom > bounds.bottom
			if outside || slices.ContainsFunc(occupied, label.overlaps) {
				continue
			}

			// Right-align a label left of its marker, as its width is only estimated.
			switch {
			case left < x-width:
				c.drawText(label.right, y+offset+4, "end", "t", text)
			case left == centered:
				c.drawText(left+width/2, y+offset+4, "middle", "t", text)
			default:
				c.drawText(left, y+offset+4, "start", "t", text)
			}
			return append(occupied, label)
		}
	}
	return occupied
}

package report

import (
	"fmt"
	"math"
	"strings"
)

// Ratio is one bar of a ratio chart. Its numbers must be positive.
type Ratio struct {
	Label     string // consecutive bars with the same label form a group
	Series    string // selects the color; a chart has at most three series
	Value     float64
	Low, High float64 // min and max over the benchmark rounds
}

// NewRatioChart draws bars that start at 1 on a logarithmic axis, so that a gain and a loss by the
// same factor are equally long. It has no layout for phones.
func NewRatioChart(name, title string, ratios []Ratio) Chart {
	var legend []legendEntry
	var desc []string
	classes := map[string]string{}
	left := 0.0
	low, high := -1.0, 1.0 // the ends of the axis, as powers of two
	for _, ratio := range ratios {
		if classes[ratio.Series] == "" {
			classes[ratio.Series] = fmt.Sprint("s-", len(legend)+1)
			legend = append(legend, legendEntry{class: classes[ratio.Series], text: "vs. " + ratio.Series})
		}
		desc = append(desc, fmt.Sprintf("%s, vs. %s: %.2f.", ratio.Label, ratio.Series, ratio.Value))
		left = max(left, textWidth(ratio.Label)+12)
		low = min(low, math.Floor(math.Log2(ratio.Low)))
		high = max(high, math.Ceil(math.Log2(ratio.High)))
	}

	return renderChart(name, title, strings.Join(desc, " "), func(c *canvas) {
		c.drawLegend(legend)
		right := c.w - 56
		x := func(v float64) float64 { return left + (right-left)*(math.Log2(v)-low)/(high-low) }

		// Draw the bars first, on a canvas of their own: they determine the height of the grid, but
		// must appear on top of it.
		bars := &canvas{w: c.w}
		y := c.h
		for i, ratio := range ratios {
			if i == 0 || ratio.Label != ratios[i-1].Label {
				y += groupGap / 2
				bars.drawText(left-10, y+11.5, "end", "t", ratio.Label)
			}
			from, to := x(min(ratio.Value, 1)), x(max(ratio.Value, 1))
			bars.drawRect(from, y, to-from, barThickness-3, classes[ratio.Series], desc[i])
			bars.drawLine(x(ratio.Low), y+7, x(ratio.High), y+7, "range")
			bars.drawText(c.w, y+11.5, "end", "t v", fmt.Sprintf("%.2fx", ratio.Value))
			y += barThickness
		}

		for exponent := low; exponent <= high; exponent++ {
			tick := math.Exp2(exponent)
			c.drawLine(x(tick), c.h, x(tick), y+4, "grid")
			c.drawText(x(tick), y+18, "middle", "t s", formatTick(tick)+"x")
		}
		c.b.WriteString(bars.b.String())
		c.drawLine(x(1), c.h, x(1), y+4, "cut")
		c.drawAxisTitle(left, right, y+38, title)
	})
}

package report

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// Cost is one line of a growth chart, with a positive value for each size.
type Cost struct {
	Label  string
	Values []float64
}

// NewGrowthChart draws up to three costs against ascending sizes, each relative to its first value.
// The sizes are on a logarithmic axis. It needs at least two, and has no layout for phones.
func NewGrowthChart(name, title string, sizes []float64, costs []Cost) Chart {
	var legend []legendEntry
	var desc []string
	top := 2.0
	for i, cost := range costs {
		legend = append(legend, legendEntry{class: fmt.Sprint("s-", i+1), text: cost.Label})
		desc = append(desc, fmt.Sprintf("%s: %.2f times at the largest size.",
			cost.Label, cost.Values[len(sizes)-1]/cost.Values[0]))
		top = max(top, slices.Max(cost.Values)/cost.Values[0])
	}

	return renderChart(name, title, strings.Join(desc, " "), func(c *canvas) {
		c.drawLegend(legend)

		const left, height = 48, 200
		right, bottom := c.w-32, c.h+height
		ticks := axisTicks(top)
		x := func(size float64) float64 {
			return left + (right-left)*math.Log(size/sizes[0])/math.Log(sizes[len(sizes)-1]/sizes[0])
		}
		y := func(ratio float64) float64 { return bottom - height*ratio/ticks[len(ticks)-1] }

		for _, tick := range ticks {
			c.drawLine(left, y(tick), right, y(tick), "grid")
			c.drawText(left-8, y(tick)+4, "end", "t s", formatTick(tick)+"x")
		}

		for k, size := range sizes {
			c.drawText(x(size), bottom+18, "middle", "t s", formatTick(size))
			for i, cost := range costs {
				ratio := cost.Values[k] / cost.Values[0]
				if k > 0 {
					c.drawLine(x(sizes[k-1]), y(cost.Values[k-1]/cost.Values[0]), x(size), y(ratio), "cut")
				}
				c.drawMarker(x(size), y(ratio), false, legend[i].class,
					fmt.Sprintf("%s: %.2fx", cost.Label, ratio))
			}
		}

		c.drawAxisTitle(left, right, bottom+40, title)
	})
}

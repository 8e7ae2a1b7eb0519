package report

import (
	"fmt"
	"html"
	"math"
	"slices"
)

// bar is a horizontal bar of one or more stacked segments.
type bar struct {
	parts     []barSegment
	low, high float64 // min and max over the benchmark rounds; not drawn if equal
	label     string  // label shown after the bar, or instead of an empty bar
}

type barSegment struct {
	value float64
	class string
	tip   string
}

func (b bar) totalValue() float64 {
	var total float64
	for _, p := range b.parts {
		total += p.value
	}
	return total
}

// maxPlottedValue returns the larger of the bar's total and the top of its min-max range.
func (b bar) maxPlottedValue() float64 {
	if len(b.parts) == 0 {
		return 0
	}
	return max(b.totalValue(), b.high)
}

// barGroup is a named group of bars.
type barGroup struct {
	name string
	bars []bar
}

const (
	barThickness = 17.0
	groupGap     = 12.0
)

// newBarChart draws groups of horizontal bars on a common scale, or returns the zero Chart if none.
func newBarChart(name, title, desc, axisTitle string, legend []legendEntry, groups []barGroup) Chart {
	if len(groups) == 0 {
		return Chart{}
	}

	return renderChart(name, title, desc, func(c *canvas) {
		c.drawLegend(legend)

		left, top := 0.0, 0.0
		for _, group := range groups {
			if !c.isNarrow() {
				left = max(left, textWidth(group.name)+12)
			}
			for _, b := range group.bars {
				top = max(top, b.maxPlottedValue())
			}
		}
		ticks := axisTicks(top)
		axisEnd := ticks[len(ticks)-1]

		// Narrow the plot until every label fits after its bar.
		plotWidth := c.w - left - 16
		for _, group := range groups {
			for _, b := range group.bars {
				if v := b.maxPlottedValue(); v > 0 {
					plotWidth = min(plotWidth, (c.w-left-textWidth(b.label)-10)*axisEnd/v)
				}
			}
		}
		plotWidth = max(plotWidth, 40)

		// Draw the bars first, on a canvas of their own: they determine the height of the grid, but
		// must appear on top of it.
		x := func(v float64) float64 { return left + plotWidth*v/axisEnd }
		begin, y := c.h, c.h+8
		body := &canvas{w: c.w}
		for _, group := range groups {
			y = body.drawBarGroup(group, left, y, x)
		}

		for _, v := range ticks {
			c.drawLine(x(v), begin, x(v), y-groupGap+8, "grid")
			if v == 0 || plotWidth/float64(len(ticks)-1) > textWidth(formatTick(axisEnd)) {
				c.drawText(max(x(v), 4), y+8, "middle", "t s", formatTick(v))
			}
		}
		c.b.WriteString(body.b.String())
		c.drawAxisTitle(left, left+plotWidth, y+26, axisTitle)
	})
}

// drawBarGroup draws a group of bars at the vertical position y, and returns the y below it.
func (c *canvas) drawBarGroup(group barGroup, left, y float64, valueToX func(float64) float64) float64 {
	if c.isNarrow() {
		c.drawText(0, y+9, "start", "t b", group.name)
		y += 15
	}

	groupTop := y
	for _, b := range group.bars {
		stacked := 0.0
		for _, part := range b.parts {
			c.drawRect(valueToX(stacked), y, valueToX(stacked+part.value)-valueToX(stacked),
				barThickness-3, part.class, part.tip)
			stacked += part.value
		}

		if b.high > b.low && len(b.parts) > 0 {
			c.drawLine(valueToX(b.low), y+7, valueToX(b.high), y+7, "range")
			c.drawLine(valueToX(b.low), y+4, valueToX(b.low), y+10, "range")
			c.drawLine(valueToX(b.high), y+4, valueToX(b.high), y+10, "range")
		}
		c.drawText(valueToX(b.maxPlottedValue())+6, y+11.5, "start", "t v", b.label)
		y += barThickness
	}

	if !c.isNarrow() {
		c.drawText(left-10, (groupTop+y)/2+3, "end", "t", group.name)
	}
	return y + groupGap
}

// point is a marker in a scatter chart.
type point struct {
	x, y      float64
	low, high float64 // min and max of y over the benchmark rounds; not drawn if equal
	class     string
	square    bool
	label     string // drawn next to the marker; may be empty
	tip       string
}

// newScatterChart draws points on linear axes from 0, or returns the zero Chart if there are none.
func newScatterChart(
	name, title, desc, xAxis, yAxis string, legend []legendEntry, points []point,
) Chart {
	if len(points) == 0 {
		return Chart{}
	}

	return renderChart(name, title, desc, func(c *canvas) {
		c.drawLegend(legend)

		var xTop, yTop float64
		for _, p := range points {
			xTop, yTop = max(xTop, p.x), max(yTop, p.y, p.high)
		}
		frame := box{0, c.h + 10, c.w, c.h + 310}
		c.drawScatterPlot(frame, points, axis{axisTicks(xTop), formatTick}, axis{axisTicks(yTop), formatTick})

		fmt.Fprintf(&c.b,
			`<text transform="translate(13 %.1f) rotate(-90)" text-anchor="middle" class="t s">%s</text>`+"\n",
			(frame.top+frame.bottom)/2, html.EscapeString(yAxis))
		c.drawAxisTitle(scatterMargin, c.w, frame.bottom+38, xAxis)
	})
}

// axis is a linear scale from its first to its last tick.
type axis struct {
	ticks  []float64
	format func(float64) string
}

// locate returns the position of v as a fraction of the axis's length.
func (a axis) locate(v float64) float64 {
	return (v - a.ticks[0]) / (a.ticks[len(a.ticks)-1] - a.ticks[0])
}

// scatterMargin is the room for the tick labels to the left of a scatter plot.
const scatterMargin = 62.0

// drawScatterPlot draws a grid and the points within frame, and the horizontal tick labels below
// it.
func (c *canvas) drawScatterPlot(frame box, points []point, xAxis, yAxis axis) {
	left, right := frame.left+scatterMargin, frame.right-24
	x := func(v float64) float64 { return left + (right-left)*xAxis.locate(v) }
	y := func(v float64) float64 { return frame.bottom - (frame.bottom-frame.top)*yAxis.locate(v) }

	for _, v := range xAxis.ticks {
		c.drawLine(x(v), frame.top, x(v), frame.bottom, "grid")
		c.drawText(x(v), frame.bottom+18, "middle", "t s", xAxis.format(v))
	}
	for _, v := range yAxis.ticks {
		c.drawLine(left, y(v), right, y(v), "grid")
		c.drawText(left-8, y(v)+4, "end", "t s", yAxis.format(v))
	}

	var occupied []box
	for _, p := range points {
		at := x(p.x)
		if p.high > p.low {
			c.drawLine(at, y(p.low), at, y(p.high), "span "+p.class)
		}
		c.drawMarker(at, y(p.y), p.square, p.class, p.tip)
		occupied = append(occupied, box{at - 7, y(p.y) - 7, at + 7, y(p.y) + 7})
	}

	// Place the labels after all markers, so that no label covers a marker.
	for i, p := range slices.Backward(points) {
		if p.label != "" {
			bounds := box{left, frame.top - 8, frame.right, frame.bottom + 6}
			occupied = c.drawLabelNear(occupied[i].left+7, y(p.y), p.label, bounds, occupied)
		}
	}
}

// dumbbell is one row of a dumbbell chart: a hollow and a filled marker joined by a line.
type dumbbell struct {
	name         string
	hollow, full float64
	class, label string
	tips         [2]string
}

// newDumbbellChart draws one pair of connected markers per row, on a logarithmic axis.
func newDumbbellChart(name, title, desc, axisTitle string, legend []legendEntry, rows []dumbbell) Chart {
	return renderChart(name, title, desc, func(c *canvas) {
		c.drawLegend(legend)

		left := 0.0
		right := 0.0
		rowHeight := 32.0
		var values []float64
		for _, row := range rows {
			values = append(values, row.hollow, row.full)
			left = max(left, textWidth(row.name)+12)
			right = max(right, textWidth(row.label)+16)
		}
		if c.isNarrow() { // on phones, put the row's name and label above its markers
			left = 6
			right = 10
			rowHeight = 44
		}

		low, high := enclosingPowersOfTen(values)
		plotWidth := c.w - left - right - 10
		x := func(v float64) float64 {
			return left + 10 + (plotWidth-10)*(math.Log10(v)-low)/(high-low)
		}

		begin := c.h
		bottom := begin + rowHeight*float64(len(rows)) + 8
		step := math.Ceil((high - low) / math.Min(10, math.Floor(plotWidth/42)))
		for exponent := low; exponent <= high; exponent += step {
			at := x(math.Pow(10, exponent))
			c.drawLine(at, begin, at, bottom, "grid")
			c.drawPowerOfTenLabel(at, bottom+17, exponent)
		}

		for i, row := range rows {
			y := begin + 24 + rowHeight*float64(i)
			if c.isNarrow() {
				c.drawText(0, y-6, "start", "t b", row.name)
				c.drawText(c.w-2, y-6, "end", "t v", row.label)
				y += 10
			} else {
				c.drawText(left-8, y+4, "end", "t", row.name)
				c.drawText(c.w-right+10, y+4, "start", "t v", row.label)
			}
			c.drawDumbbell(row, x, y)
		}

		c.drawAxisTitle(left, left+plotWidth, bottom+36, axisTitle)
	})
}

// drawDumbbell draws the two markers of a row and the line between them.
func (c *canvas) drawDumbbell(row dumbbell, valueToX func(float64) float64, y float64) {
	if row.hollow > 0 && row.full > 0 {
		c.drawLine(valueToX(row.hollow), y, valueToX(row.full), y, "span "+row.class)
	}
	if row.hollow > 0 {
		c.drawMarker(valueToX(row.hollow), y, false, "hollow "+row.class, row.tips[0])
	}
	if row.full > 0 {
		c.drawMarker(valueToX(row.full), y, false, row.class, row.tips[1])
	}
}

// enclosingPowersOfTen returns the exponents of the powers of ten that bound the positive values.
func enclosingPowersOfTen(values []float64) (low, high float64) {
	low, high = math.Inf(1), math.Inf(-1)
	for _, v := range values {
		if v > 0 {
			low = min(low, math.Floor(math.Log10(v)))
			high = max(high, math.Ceil(math.Log10(v)+0.01))
		}
	}

	if math.IsInf(low, 0) {
		return 0, 1
	}
	return low, high
}

func (c *canvas) drawPowerOfTenLabel(x, y, exponent float64) {
	if exponent >= -2 && exponent <= 3 {
		c.drawText(x, y, "middle", "t s", formatTick(math.Pow(10, exponent)))
		return
	}
	fmt.Fprintf(&c.b,
		`<text x="%.1f" y="%.1f" text-anchor="middle" class="t s">`+
			`10<tspan dy="-4" class="up">%.0f</tspan></text>`+"\n",
		x, y, exponent)
}

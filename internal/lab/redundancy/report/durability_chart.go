package report

import (
	"fmt"
	"math"
	"slices"

	"redoubt/internal/lab/redundancy/result"
)

// durabilityCostChart plots the modeled durability of each scheme against its measured storage
// overhead. It returns the zero Chart unless the report has both.
func (r *Report) durabilityCostChart() Chart {
	if r.Run == nil || r.Fleet == nil {
		return Chart{}
	}
	var points []point
	for _, s := range r.Run.Schemes {
		model := r.Fleet.ResultForScheme(s.Scheme)
		if model == nil || s.Space.Ratio == 0 || model.Correlated.LostPerPB <= 0 {
			continue
		}
		const petabyte = 1e15
		lost := model.Correlated.LostPerPB
		class := "s-1"
		switch s.Scheme {
		case result.None, result.RAIDBoth:
			class = "c-ink"
		case result.RAIDNode:
			class = "s-2"
		}
		points = append(points, point{
			x: s.Space.Ratio, y: -math.Log10(lost / petabyte), class: class, square: s.Scheme == result.RAIDNode,
			label: capitalize(s.Title),
			tip:   fmt.Sprintf("%s: %s storage, %s lost per petabyte per year", s.Title, formatRatio(s.Space.Ratio), formatBytes(lost)),
		})
	}
	legend := []legendEntry{
		{class: "s-2", text: "hardware-style", mark: true, square: true},
		{class: "s-1", text: "software", mark: true},
	}
	return newScatterChart("durability", "Durability against cost",
		"One point for each scheme. Storage overhead increases to the right, and annual durability upward.",
		"storage overhead (bytes on disk per user byte)", "annual durability (number of nines)", legend, points)
}

// box is a rectangle on a canvas.
type box struct{ left, top, right, bottom float64 }

func (bo box) overlaps(b box) bool {
	return bo.left < b.right && b.left < bo.right && bo.top < b.bottom && b.top < bo.bottom
}

// drawLabelNear draws text at the nearest position around the marker at (x, y) that lies within
// bounds and overlaps no occupied box. It returns occupied with the label added. If there is no
// such position, the label is omitted, and only the marker's tooltip identifies it.
func (c *canvas) drawLabelNear(x, y float64, text string, bounds box, occupied []box) []box {
	width := textWidth(text)
	for _, offset := range []float64{0, -15, 15, -30, 30} {
		for _, left := range []float64{x + 10, x - 10 - width, min(max(x-width/2, bounds.left), bounds.right-width)} {
			label := box{left, y + offset - 7, left + width, y + offset + 7}
			if label.left < bounds.left || label.right > bounds.right || label.top < bounds.top ||
				label.bottom > bounds.bottom || slices.ContainsFunc(occupied, label.overlaps) {
				continue
			}
			// Right-align a label left of its marker, as its width is only estimated.
			if left < x-width {
				c.drawText(label.right, y+offset+4, "end", "t", text)
			} else {
				c.drawText(left, y+offset+4, "start", "t", text)
			}
			return append(occupied, label)
		}
	}
	return occupied
}

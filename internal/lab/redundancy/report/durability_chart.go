package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
)

// durabilityCostChart plots the modeled annual risk of each scheme against its measured storage
// overhead.
func (r *Report) durabilityCostChart() Chart {
	var points []point
	for _, s := range r.Run.Schemes {
		e := r.Fleet.LookUp(s.Scheme)
		if e == nil || s.Space.Ratio == 0 || e.LossProbability <= 0 {
			continue
		}
		class := cmp.Or(map[string]string{"Software": "s-1", "Hardware-style": "s-2"}[s.Scheme.Family()], "c-ink")
		points = append(points, point{
			x: s.Space.Ratio, y: -math.Log10(e.LossProbability), class: class, square: class == "s-2",
			label: capitalize(s.Title),
			tip:   fmt.Sprintf("%s: %s storage, %s annual risk", s.Title, formatRatio(s.Space.Ratio), FormatRisk(e.LossProbability)),
		})
	}
	legend := []legendEntry{
		{class: "s-2", text: "hardware-style", mark: true, square: true},
		{class: "s-1", text: "software", mark: true},
	}
	return newScatterChart("durability", "Durability against cost",
		"One point for each scheme. Storage overhead increases to the right, and annual durability upward.",
		"storage overhead (bytes on disk per user byte)", "chance of a year without loss (nines)", legend, points)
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

package report

import (
	"fmt"
	"html"
	"html/template"
	"math"
	"strconv"
	"strings"
)

// Chart is a rendered SVG chart in two widths, one for desktops and documents and one for phones.
type Chart struct {
	Name  string // file name without extension
	Title string
	Desc  string // description for screen readers

	wide, narrow drawing
}

// drawing is the SVG content of a chart at one width.
type drawing struct {
	svg  string // SVG markup without the enclosing svg element
	w, h float64
}

const (
	chartWidth  = 780.0
	narrowWidth = 340.0
)

// canvas collects the elements of a chart.
type canvas struct {
	b    strings.Builder
	w, h float64
}

// isNarrow reports whether the canvas is too narrow for row labels beside the plot.
func (c *canvas) isNarrow() bool { return c.w < 500 }

// renderChart renders a chart twice with the function draw: at desktop width and at phone width.
func renderChart(name, title, desc string, draw func(*canvas)) Chart {
	render := func(w float64) drawing {
		c := &canvas{w: w}
		draw(c)
		return drawing{svg: c.b.String(), w: w, h: math.Ceil(c.h)}
	}
	return Chart{Name: name, Title: title, Desc: desc, wide: render(chartWidth), narrow: render(narrowWidth)}
}

func (c *canvas) drawRect(x, y, w, h float64, cssClass, tooltip string) {
	fmt.Fprintf(&c.b, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" rx="1.5" class="%s">`,
		x, y, max(w, 0), h, cssClass)
	c.writeTooltip(tooltip)
	c.b.WriteString("</rect>\n")
}

func (c *canvas) writeTooltip(tip string) {
	if tip != "" {
		fmt.Fprintf(&c.b, "<title>%s</title>", html.EscapeString(tip))
	}
}

func (c *canvas) drawLine(x1, y1, x2, y2 float64, cssClass string) {
	fmt.Fprintf(&c.b, `<line x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f" class="%s"/>`+"\n",
		x1, y1, x2, y2, cssClass)
}

// drawText draws s with its baseline at y. anchor is start, middle or end.
func (c *canvas) drawText(x, y float64, anchor, cssClass, s string) {
	fmt.Fprintf(&c.b, `<text x="%.1f" y="%.1f" text-anchor="%s" class="%s">%s</text>`+"\n",
		x, y, anchor, cssClass, html.EscapeString(s))
}

// drawMarker draws a circular or square marker. The CSS class decides whether it is filled.
func (c *canvas) drawMarker(x, y float64, square bool, cssClass, tooltip string) {
	if square {
		fmt.Fprintf(&c.b, `<rect x="%.1f" y="%.1f" width="11" height="11" class="%s">`, x-5.5, y-5.5, cssClass)
		c.writeTooltip(tooltip)
		c.b.WriteString("</rect>\n")
		return
	}
	fmt.Fprintf(&c.b, `<circle cx="%.1f" cy="%.1f" r="6" class="%s">`, x, y, cssClass)
	c.writeTooltip(tooltip)
	c.b.WriteString("</circle>\n")
}

func (c *canvas) drawDot(x, y float64, cssClass, tooltip string) {
	fmt.Fprintf(&c.b, `<circle cx="%.1f" cy="%.1f" r="3.5" class="%s">`, x, y, cssClass)
	c.writeTooltip(tooltip)
	c.b.WriteString("</circle>\n")
}

// textWidth returns a generous estimate of the rendered width of s.
func textWidth(s string) float64 { return 7.3 * float64(len([]rune(s))) }

// legendEntry is one entry of a chart's legend.
type legendEntry struct {
	class, text string
	square      bool
	mark        bool // draw the legend symbol as a point marker, not a rectangle
}

// drawLegend draws the entries, wrapping as needed, and advances the canvas below them.
func (c *canvas) drawLegend(items []legendEntry) {
	x := 0.0
	c.h += 14
	for _, entry := range items {
		width := 22 + textWidth(entry.text) + 14
		if x > 0 && x+width > c.w {
			x = 0
			c.h += 20
		}

		if entry.mark {
			c.drawMarker(x+7, c.h-4.5, entry.square, entry.class, "")
		} else {
			c.drawRect(x, c.h-10, 14, 11, entry.class, "")
		}
		c.drawText(x+20, c.h, "start", "t", entry.text)
		x += width
	}
	c.h += 14
}

// drawAxisTitle draws wrapped text centered between the x coordinates from and to, and extends the
// canvas's height to include it.
func (c *canvas) drawAxisTitle(from, to, y float64, text string) {
	line := ""
	for word := range strings.FieldsSeq(text) {
		if line != "" && textWidth(line+" "+word) > c.w {
			c.drawAxisTitleLine(from, to, y, line)
			line = ""
			y += 16
		}
		line = strings.TrimPrefix(line+" "+word, " ")
	}
	c.drawAxisTitleLine(from, to, y, line)
	c.h = y + 8
}

func (c *canvas) drawAxisTitleLine(left, right, y float64, line string) {
	half := textWidth(line) / 2
	c.drawText(max(half, min((left+right)/2, c.w-half)), y, "middle", "t s", line)
}

// SVG returns the chart as a standalone SVG file with embedded styles.
func (c Chart) SVG() []byte {
	wide := c.wide
	background := fmt.Sprintf(`<rect width="%.0f" height="%.0f" class="bg"/>`, wide.w+32, wide.h+32)
	return []byte(c.svgStartTag(wide, "", ` xmlns="http://www.w3.org/2000/svg"`) +
		"<style>" + svgStyle + "</style>\n" +
		background +
		`<g transform="translate(16 16)">` + "\n" + wide.svg + "</g>\n</svg>\n")
}

func (c Chart) svgStartTag(d drawing, idSuffix, attrs string) string {
	w, h := d.w, d.h
	if strings.Contains(attrs, "xmlns") { // a standalone file has a margin and a fixed size
		w, h = w+32, h+32
		attrs += fmt.Sprintf(` width="%.0f" height="%.0f"`, w, h)
	}

	id := c.Name + idSuffix
	return fmt.Sprintf(`<svg%s viewBox="0 0 %.0f %.0f" role="img" aria-labelledby="%s-t %s-d">`+
		`<title id="%s-t">%s</title><desc id="%s-d">%s</desc>`+"\n",
		attrs, w, h, id, id, id, html.EscapeString(c.Title), id, html.EscapeString(c.Desc))
}

// inlineSVG returns the desktop and phone versions as inline SVG. CSS shows the one that fits.
func (c Chart) inlineSVG() template.HTML {
	wide := c.svgStartTag(c.wide, "", ` class="wide"`) + c.wide.svg + "</svg>"
	narrow := c.svgStartTag(c.narrow, "-n", ` class="narrow"`) + c.narrow.svg + "</svg>"
	return template.HTML(wide + narrow)
}

// axisTicks returns about five round tick values, from 0 up to at least the value top.
func axisTicks(top float64) []float64 {
	if top <= 0 || math.IsInf(top, 0) || math.IsNaN(top) {
		return []float64{0, 1}
	}

	step := math.Pow(10, math.Floor(math.Log10(top/4)))
	for _, factor := range []float64{1, 2, 2.5, 5, 10} {
		if top/(step*factor) <= 5 {
			step *= factor
			break
		}
	}

	var ticks []float64
	for i := 0; ; i++ {
		tick := step * float64(i)
		ticks = append(ticks, tick)
		if tick >= top*0.999 {
			return ticks
		}
	}
}

// formatTick formats an axis value with as few digits as possible.
func formatTick(x float64) string {
	if near, err := strconv.ParseFloat(strconv.FormatFloat(x, 'g', 12, 64), 64); err == nil {
		x = near // remove floating-point noise, as in 3*0.1
	}

	text := strconv.FormatFloat(x, 'f', -1, 64)
	if len(text) > 6 {
		text = formatScientific(x)
	}
	if !strings.Contains(text, ".") && !strings.Contains(text, "e") {
		text = groupThousands(text)
	}
	return text
}

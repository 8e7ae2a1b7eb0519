package recoveryline

import (
	"fmt"
	"html"
	"slices"
	"strings"
)

const (
	maxDrawnEvents   = 300 // the diagram shows at most this many of the latest events
	maxLabeledEvents = 40  // a diagram with more events than this has no labels
)

// Diagram dimensions, in SVG units.
const (
	leftX, topY           = 90.0, 40.0
	minStepX              = 30.0 // horizontal distance between consecutive events
	maxStepX, targetWidth = 80.0, 1000.0
)

// diagram renders the space-time diagram of a trace and its recovery line as SVG.
type diagram struct {
	t       *Trace
	out     *strings.Builder
	x       [][]float64 // x coordinate by process and event; hidden events lie off the left edge
	width   float64
	stepX   float64
	rowY    float64
	boxSize float64 // side length of a checkpoint's square
	line    *Line
	labeled bool
}

func (t *Trace) drawDiagram(out *strings.Builder, line *Line, label string) {
	d := &diagram{
		t:       t,
		out:     out,
		line:    line,
		x:       make([][]float64, len(t.Processes)),
		stepX:   minStepX,
		rowY:    70,
		boxSize: 11,
	}
	hidden := max(0, len(t.Events)-maxDrawnEvents)
	d.labeled = len(t.Events) <= maxLabeledEvents
	if d.labeled {
		d.stepX = min(maxStepX, max(minStepX, (targetWidth-leftX)/float64(len(t.Events)+2)))
		d.rowY = 100
		d.boxSize = 17
	}

	for i, e := range t.Events {
		d.x[e.Process] = append(d.x[e.Process], leftX+float64(i-hidden+1)*d.stepX)
	}
	d.width = leftX + float64(len(t.Events)-hidden+2)*d.stepX
	height := d.timelineYCoordinate(len(t.Processes)-1) + topY

	fmt.Fprintf(out, `<svg width="%.0f" height="%.0f" viewBox="0 0 %.0f %.0f" role="img" aria-label="%s">`,
		d.width, height, d.width, height, html.EscapeString(label))
	out.WriteString(`<defs>` +
		`<marker id="head" viewBox="0 0 8 8" refX="8" refY="4" ` +
		`markerWidth="7" markerHeight="7" orient="auto">` +
		`<path d="M0 0L8 4L0 8z"/></marker></defs>`)

	for p := range t.Processes {
		d.drawProcess(p)
	}
	for _, m := range t.Messages {
		d.drawMessage(m)
	}
	if d.labeled {
		d.drawRollbackSteps()
	}
	for p := range t.Processes {
		d.drawCheckpoints(p)
	}
	d.drawCut("cut", line.Cut)
	out.WriteString("</svg>")
}

func (d *diagram) timelineYCoordinate(process int) float64 { return topY + float64(process)*d.rowY }

// cutXCoordinate returns the x coordinate at which cut crosses the timeline of process p.
func (d *diagram) cutXCoordinate(cut Cut, p int) float64 {
	switch at := cut[p]; {
	case at == len(d.x[p]) && p != d.line.Steps[0].Process:
		return d.width - d.stepX
	case at == 0:
		return leftX + d.stepX/3
	default:
		return max(d.x[p][at-1]+d.stepX/3, leftX+d.stepX/3)
	}
}

func (d *diagram) drawProcess(process int) {
	y, end := d.timelineYCoordinate(process), d.width-d.stepX
	if from := d.cutXCoordinate(d.line.Cut, process); from < end {
		fmt.Fprintf(d.out, `<rect class="gone" x="%.1f" y="%.1f" width="%.1f" height="26"/>`,
			from, y-13, end-from)
	}

	fmt.Fprintf(d.out,
		`<text x="8" y="%.1f">%s</text><line class="process" x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f"/>`,
		y+4, html.EscapeString(truncateName(d.t.Processes[process])), leftX, y, end, y)
	if process == d.line.Steps[0].Process {
		fmt.Fprintf(d.out, `<path class="fails" d="M%.1f %.1fl12 12m0 -12l-12 12"/>`, end-6, y-6)
	}
}

func truncateName(name string) string {
	if r := []rune(name); len(r) > 10 {
		return string(r[:9]) + "…"
	}
	return name
}

// drawCheckpoints draws the checkpoints of process p, numbered as in the rollback steps.
func (d *diagram) drawCheckpoints(p int) {
	number := 0
	for i, e := range d.t.local[p] {
		if e.Kind != Checkpoint {
			continue
		}
		number++
		x, y := d.x[p][i], d.timelineYCoordinate(p)
		if x <= leftX {
			continue
		}

		fmt.Fprintf(d.out, `<rect class="checkpoint" x="%.1f" y="%.1f" width="%.0f" height="%.0f"/>`,
			x-d.boxSize/2, y-d.boxSize/2, d.boxSize, d.boxSize)
		if d.labeled {
			fmt.Fprintf(d.out, `<text class="number" x="%.1f" y="%.1f">%d</text>`, x, y+4, number)
		}
	}
}

func (d *diagram) drawMessage(msg Message) {
	x1 := d.x[msg.From][msg.Sent]
	y1 := d.timelineYCoordinate(msg.From)

	// A message in transit has no receive event, so its arrow ends on the way to the receiver.
	x2 := x1 + d.stepX
	y2 := y1 + (d.timelineYCoordinate(msg.To)-y1)*0.4
	if msg.Received >= 0 {
		x2, y2 = d.x[msg.To][msg.Received], d.timelineYCoordinate(msg.To)
	}
	if x2 <= leftX {
		return
	}

	class := "message"
	sent := msg.Sent < d.line.Cut[msg.From]
	received := msg.Received >= 0 && msg.Received < d.line.Cut[msg.To]
	switch {
	case !sent && d.causesRollback(msg):
		class += " orphan"
	case !sent || !received:
		class += " undone"
	}

	x1 = max(x1, leftX)
	fmt.Fprintf(d.out, `<path class="%s" d="M%.1f %.1fL%.1f %.1f"><title>%s</title></path>`,
		class, x1, y1, x2, y2, html.EscapeString(msg.Name))
	if d.labeled {
		fmt.Fprintf(d.out, `<text class="name" x="%.1f" y="%.1f">%s</text>`,
			(x1+x2)/2-6, (y1+y2)/2+4, html.EscapeString(truncateName(msg.Name)))
	}
}

// causesRollback reports whether m forced its receiver to roll back.
func (d *diagram) causesRollback(m Message) bool {
	return slices.ContainsFunc(d.line.Steps, func(s Rollback) bool {
		return s.Message >= 0 && d.t.Messages[s.Message] == m
	})
}

func (d *diagram) drawCut(cssClass string, cut Cut) {
	var points []string
	for p := range d.t.Processes {
		points = append(points, fmt.Sprintf("%.1f,%.1f", d.cutXCoordinate(cut, p), d.timelineYCoordinate(p)))
	}
	fmt.Fprintf(d.out, `<polyline class="%s" points="%s"/>`, cssClass, strings.Join(points, " "))
}

// drawRollbackSteps draws the cut after each rollback step, and the step's number at the process
// that rolled back. The last cut is the recovery line, which is drawn separately.
func (d *diagram) drawRollbackSteps() {
	cut := d.t.CurrentCut()
	for i, step := range d.line.Steps[:min(maxStepsShown, len(d.line.Steps))] {
		cut[step.Process] = d.t.checkpoints[step.Process][step.Checkpoint]
		if i < len(d.line.Steps)-1 {
			d.drawCut("domino", cut)
		}

		x, y := d.cutXCoordinate(cut, step.Process), d.timelineYCoordinate(step.Process)+24
		if step.Process == 0 {
			y -= 48
		}
		fmt.Fprintf(d.out,
			`<circle class="step" cx="%.1f" cy="%.1f" r="8"/><text class="step" x="%.1f" y="%.1f">%d</text>`,
			x, y, x, y+4, i+1)
	}
}

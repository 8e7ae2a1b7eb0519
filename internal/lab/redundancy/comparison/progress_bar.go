package comparison

import (
	"fmt"
	"io"
	"strings"
	"time"

	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/redundancy"
)

// progressBar shows the benchmark's progress on one line. On a terminal it redraws the line, with
// the time left and the current step. Elsewhere it only appends to the bar.
type progressBar struct {
	w         io.Writer
	tty       bool
	begun     time.Time
	lastWidth int // length of the line on screen, in runes
	filled    int // number of '#' marks printed so far, if the output is no terminal
}

func newProgressBar(w io.Writer) *progressBar {
	return &progressBar{w: cli.UnfilteredWriter(w), tty: cli.IsTerminal(w), begun: time.Now()}
}

const (
	barWidth = 16
	// lineWidth leaves the last column free, because some terminals wrap when it is written.
	lineWidth = 79
)

func (p *progressBar) showStep(step redundancy.Step) {
	filled := barWidth * step.Done / max(1, step.Total)
	if !p.tty {
		if p.lastWidth == 0 {
			p.lastWidth, _ = fmt.Fprintf(p.w, "Measuring for about %s [", formatRoughDuration(step.Left))
		}
		fmt.Fprint(p.w, strings.Repeat("#", max(0, filled-p.filled)))
		p.filled = max(p.filled, filled)
		return
	}

	text := fmt.Sprintf("%s: %s", step.Scheme.Title(), step.Doing)
	if step.Rounds > 1 {
		text = fmt.Sprintf("%d/%d %s", step.Round, step.Rounds, text)
	}
	clock := fmt.Sprintf("%s, %s left", formatMinSec(time.Since(p.begun)), formatMinSec(step.Left))
	bar := strings.Repeat("#", filled) + strings.Repeat(".", barWidth-filled)
	line := truncateLine(fmt.Sprintf("[%s] %s  %s", bar, clock, text), lineWidth)

	// Pad the line with spaces, to erase the rest of a longer previous line.
	width := len([]rune(line))
	fmt.Fprintf(p.w, "\r%s%s", line, strings.Repeat(" ", max(0, p.lastWidth-width)))
	p.lastWidth = width
}

// formatMinSec formats d as minutes and seconds, such as 2:05.
func formatMinSec(d time.Duration) string {
	s := int(d.Seconds())
	return fmt.Sprintf("%d:%02d", s/60, s%60)
}

func truncateLine(s string, width int) string {
	if r := []rune(s); len(r) > width {
		return string(r[:width])
	}
	return s
}

// finish removes the bar from a terminal, or else ends its line.
func (p *progressBar) finish() {
	switch {
	case p.tty:
		fmt.Fprintf(p.w, "\r%s\r", strings.Repeat(" ", p.lastWidth))
	case p.lastWidth > 0:
		fmt.Fprintf(p.w, "%s]\n", strings.Repeat(".", barWidth-p.filled))
	}
}

package report

import (
	"fmt"
	"io"
	"strings"

	"redoubt/internal/lab/redundancy/result"
)

// TasksReport is the report of the "fs redundancy tasks" command, which compares how flat and
// hierarchical process groups handle faults.
type TasksReport struct{ Run *result.Tasks }

// Tables returns the tables of job time, results and total work, by process group and fault.
func (t TasksReport) Tables() []Table {
	newTable := func(name, title, note string, cell func(*result.Job) string) Table {
		out := Table{Name: name, Title: title, Note: note, Head: []string{"group"}}
		for _, m := range result.TaskFaults() {
			out.Head = append(out.Head, m.Title())
		}
		for _, g := range result.ProcessGroupKinds() {
			row := []string{g.Title()}
			for _, m := range result.TaskFaults() {
				if j := t.Run.FindJobResult(g, m); j != nil {
					row = append(row, cell(j))
				} else {
					row = append(row, emptyCell)
				}
			}
			out.Rows = append(out.Rows, row)
		}
		return out
	}
	s := &t.Run.Setup
	return []Table{
		newTable(
			"tasks-time",
			"How long the job takes",
			fmt.Sprintf(
				"%d blocks; a node needs %s for each. The next table shows whether the answers were right.",
				s.Blocks,
				formatSeconds(s.BlockTransferSeconds()),
			),
			func(j *result.Job) string {
				if j.Right+j.Wrong == 0 {
					return "did not finish"
				}
				return formatSeconds(j.Seconds)
			},
		),
		newTable("tasks-answers", "Correctness of the results", "The nodes are not told which results are wrong.", describeJobOutcome),
		newTable("tasks-work", "Total work", "What all nodes of the group have read. 1.0x is each block once.",
			func(j *result.Job) string { return fmt.Sprintf("%.1fx", j.Work) }),
	}
}

// describeJobOutcome summarizes a job's wrong and missing results in a few words.
func describeJobOutcome(j *result.Job) string {
	switch {
	case j.Right+j.Wrong == 0:
		return "no answer"
	case j.Wrong+j.Missing == 0:
		return "right"
	case j.Missing == 0:
		return fmt.Sprint(j.Wrong, " wrong")
	case j.Wrong == 0:
		return fmt.Sprint(j.Missing, " missing")
	}
	return fmt.Sprintf("%d wrong, %d missing", j.Wrong, j.Missing)
}

// taskChartGuides holds the explanatory text for each fault's timeline chart.
var taskChartGuides = map[result.TaskFault]string{
	result.Healthy: "In a flat group every node processes every block. In a hierarchical one a coordinator, the first node, hands out the blocks, so the job speeds up by the number of workers.",
	result.Crash:   "A flat group doesn't even notice. A coordinator gives the block of the dead worker to another one, and the job continues with fewer workers.",
	result.Slow: "The second node has a tenth of its rate. A flat group waits for the fast ones only. A hierarchical one waits for the block that the slow node was given, " +
		"unless idle workers do such blocks a second time.",
	result.ByzantineNode:     "The second node answers immediately, without reading anything. A group that accepts the first answer accepts its wrong results. A coordinator even gives it most of the work, because it is always free. Only a majority outvotes it.",
	result.ByzantineMajority: "More than half of the nodes lie, with the same wrong result. No vote helps against that: against k liars a group needs 2k + 1 members.",
	result.CoordinatorCrash: "A hierarchical group without its coordinator still has workers and results, but no node " +
		"combines them. If the workers can elect a new coordinator, it collects their results and " +
		"continues. Flat groups have no such single point of failure.",
}

// Charts returns one timeline chart per fault, which shows each node's work.
func (t TasksReport) Charts() (all []Chart) {
	for _, m := range result.TaskFaults() {
		var jobs []*result.Job
		for _, g := range result.ProcessGroupKinds() {
			if j := t.Run.FindJobResult(g, m); j != nil {
				jobs = append(jobs, j)
			}
		}
		if len(jobs) > 0 {
			all = append(all, t.timelineChart(m, jobs))
		}
	}
	return all
}

const laneHeight = 13.0

// attemptStyles holds the color and legend text for each outcome of a task attempt.
var attemptStyles = []struct {
	outcome     result.Outcome
	class, text string
}{
	{result.Used, "s-1", "a block done"},
	{result.Redundant, "s-wait", "also done by another node"},
	{result.Wrong, "s-2", "a wrong answer"},
	{result.Aborted, "cut", "lost"},
}

func (t TasksReport) timelineChart(fault result.TaskFault, jobs []*result.Job) Chart {
	title := strings.ToUpper(fault.Title()[:1]) + fault.Title()[1:]
	return renderChart(
		"tasks-"+string(fault),
		title,
		"For each group a line for each of its nodes, with a bar for every block that the node worked on, over time. A cross is a crash, a dot an election.",
		func(c *canvas) {
			var legend []legendEntry
			for _, a := range attemptStyles {
				legend = append(legend, legendEntry{class: a.class, text: a.text})
			}
			c.drawLegend(legend)
			top := 0.0
			for _, j := range jobs {
				top = max(top, j.Seconds)
			}
			scale := axisTicks(top)
			const left = 22.0
			x := func(s float64) float64 { return left + (c.w-left-16)*min(s/scale[len(scale)-1], 1) }
			begin, y := c.h, c.h+8
			body := &canvas{w: c.w}
			for _, j := range jobs {
				y = body.drawJobTimeline(j, t.Run.Setup.Nodes, y, x)
			}
			for _, v := range scale {
				c.drawLine(x(v), begin, x(v), y, "grid")
				c.drawText(x(v), y+14, "middle", "t s", formatTick(v))
			}
			c.b.WriteString(body.b.String())
			c.drawAxisTitle(left, c.w-16, y+32, "seconds")
		},
	)
}

// drawJobTimeline draws one timeline per node at vertical position y, and returns the y below.
func (c *canvas) drawJobTimeline(j *result.Job, numNodes int, y float64, secondsToX func(float64) float64) float64 {
	c.drawText(0, y+9, "start", "t b", j.Group.Title())
	c.drawText(c.w, y+9, "end", "t s", formatSeconds(j.Seconds)+", "+describeJobOutcome(j))
	y += 16
	middle := func(node int) float64 { return y + laneHeight*float64(node-1) + laneHeight/2 }
	for n := range numNodes {
		c.drawText(10, middle(n+1)+4, "end", "t s", fmt.Sprint(n+1))
	}
	for _, a := range j.Attempts {
		for _, kind := range attemptStyles {
			if kind.outcome == a.Outcome {
				c.drawRect(
					secondsToX(a.From),
					middle(a.Node)-4,
					max(2, secondsToX(a.To)-secondsToX(a.From)-1),
					8,
					kind.class,
					fmt.Sprintf("node %d, block %d: %s", a.Node, a.Block+1, kind.text),
				)
			}
		}
	}
	for _, e := range j.Events {
		at, m := secondsToX(e.At), middle(e.Node)
		if e.What != "crashed" {
			c.drawDot(at, m, "c-ink", fmt.Sprintf("node %d: %s", e.Node, e.What))
			continue
		}
		c.drawLine(at-5, m-5, at+5, m+5, "range")
		c.drawLine(at-5, m+5, at+5, m-5, "range")
	}
	return y + laneHeight*float64(numNodes) + groupGap
}

// WriteText writes the tables for a terminal.
func (t TasksReport) WriteText(w io.Writer) error { return writeText(w, t.warnings(), t.Tables()) }

// WriteJSON writes all results as JSON, including every attempt by a node to process an input
// block.
func (t TasksReport) WriteJSON(w io.Writer) error { return writeJSON(w, t.Run) }

func (t TasksReport) warnings() []string {
	if t.Run.Interrupted {
		return []string{"The run was interrupted. The completed jobs are shown."}
	}
	return nil
}

// WriteHTML writes a page with the tables and charts.
func (t TasksReport) WriteHTML(w io.Writer) error {
	s := &t.Run.Setup
	p := page{Title: "Groups of tasks", When: "Measured on " + t.Run.Begun.UTC().Format("2 January 2006, 15:04 UTC") + ".", Errors: t.warnings(),
		Command: "fs redundancy tasks", Data: "tasks.json",
		Lead: "Redundant data survives a node. For a computation to survive one, several processes form a " +
			"group. Here the same job, the checksums of some blocks, is done by a flat group, by a " +
			"hierarchical one and by a hybrid, while one of their nodes crashes, is slow or lies."}
	glance := section{ID: "glance", Title: "At a glance"}
	for _, table := range t.Tables() {
		glance.Parts = append(glance.Parts, sectionItem{Tables: []Table{table}})
	}
	seen := section{
		ID:    "seen",
		Title: "What each node did",
		Text:  "A line is a node, and a bar a block that it worked on. A cross is a crash, a dot an election.",
	}
	for i, m := range t.faultsWithCharts() {
		c := t.Charts()[i]
		seen.Parts = append(seen.Parts, sectionItem{Title: c.Title, Text: taskChartGuides[m], Chart: c.inlineSVG()})
	}
	how := section{
		ID:    "how",
		Title: "How it was measured",
		Text:  "The blocks come from the DataNodes of a live cluster. The nodes of a group have emulated links, over which they read and talk to each other.",
		Facts: trimZerosFromValues([]fact{
			{"Group", fmt.Sprintf("%d nodes, a coordinator among them where there is one", s.Nodes)},
			{"Job", fmt.Sprintf("%d blocks of %s", s.Blocks, formatBinaryBytes(s.BlockBytes))},
			{"Links", fmt.Sprintf("%s, %s", formatRate(s.LinkRate), formatSeconds(s.LinkLatency))},
			{"Seed", fmt.Sprint(s.Seed)},
		}),
	}
	p.Sections = []section{glance, seen, how}
	return p.writeHTML(w)
}

// faultsWithCharts returns the faults that have a chart, in the order of Charts.
func (t TasksReport) faultsWithCharts() (all []result.TaskFault) {
	for _, m := range result.TaskFaults() {
		for _, j := range t.Run.Jobs {
			if j.Fault == m {
				all = append(all, m)
				break
			}
		}
	}
	return all
}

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
		table := Table{Name: name, Title: title, Note: note, Head: []string{"group"}}
		for _, fault := range result.TaskFaults() {
			table.Head = append(table.Head, fault.Title())
		}

		for _, group := range result.ProcessGroupKinds() {
			row := []string{group.Title()}
			for _, fault := range result.TaskFaults() {
				if job := t.Run.FindJobResult(group, fault); job != nil {
					row = append(row, cell(job))
				} else {
					row = append(row, emptyCell)
				}
			}
			table.Rows = append(table.Rows, row)
		}
		return table
	}

	setup := &t.Run.Setup
	timeNote := fmt.Sprintf(
		"%d blocks; a node needs %s for each. The next table shows whether the answers were right.",
		setup.Blocks, formatSeconds(setup.BlockTransferSeconds()))
	formatTime := func(job *result.Job) string {
		if job.Right+job.Wrong == 0 {
			return "did not finish"
		}
		return formatSeconds(job.Seconds)
	}
	formatWork := func(job *result.Job) string { return fmt.Sprintf("%.1fx", job.Work) }

	return []Table{
		newTable("tasks-time", "How long the job takes", timeNote, formatTime),
		newTable("tasks-answers", "Correctness of the results",
			"The nodes are not told which results are wrong.", describeJobOutcome),
		newTable("tasks-work", "Total work",
			"What all nodes of the group have read. 1.0x is each block once.", formatWork),
	}
}

// describeJobOutcome summarizes a job's wrong and missing results in a few words.
func describeJobOutcome(job *result.Job) string {
	switch {
	case job.Right+job.Wrong == 0:
		return "no answer"
	case job.Wrong+job.Missing == 0:
		return "right"
	case job.Missing == 0:
		return fmt.Sprint(job.Wrong, " wrong")
	case job.Wrong == 0:
		return fmt.Sprint(job.Missing, " missing")
	}
	return fmt.Sprintf("%d wrong, %d missing", job.Wrong, job.Missing)
}

// taskChartGuides holds the explanatory text for each fault's timeline chart.
var taskChartGuides = map[result.TaskFault]string{
	result.Healthy: "In a flat group every node processes every block. " +
		"In a hierarchical one a coordinator, the first node, hands out the blocks, " +
		"so the job speeds up by the number of workers.",
	result.Crash: "A flat group doesn't even notice. " +
		"A coordinator gives the block of the dead worker to another one, " +
		"and the job continues with fewer workers.",
	result.Slow: "The second node has a tenth of its rate. " +
		"A flat group waits for the fast ones only. " +
		"A hierarchical one waits for the block that the slow node was given, " +
		"unless idle workers do such blocks a second time.",
	result.ByzantineNode: "The second node answers immediately, without reading anything. " +
		"A group that accepts the first answer accepts its wrong results. " +
		"A coordinator even gives it most of the work, because it is always free. " +
		"Only a majority outvotes it.",
	result.ByzantineMajority: "More than half of the nodes lie, with the same wrong result. " +
		"No vote helps against that: against k liars a group needs 2k + 1 members.",
	result.CoordinatorCrash: "A hierarchical group without its coordinator still has workers and results, " +
		"but no node combines them. If the workers can elect a new coordinator, " +
		"it collects their results and continues. Flat groups have no such single point of failure.",
}

// Charts returns one timeline chart per fault, which shows each node's work.
func (t TasksReport) Charts() (all []Chart) {
	for _, fault := range result.TaskFaults() {
		var jobs []*result.Job
		for _, group := range result.ProcessGroupKinds() {
			if job := t.Run.FindJobResult(group, fault); job != nil {
				jobs = append(jobs, job)
			}
		}
		if len(jobs) > 0 {
			all = append(all, t.timelineChart(fault, jobs))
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
	const desc = "For each group a line for each of its nodes, " +
		"with a bar for every block that the node worked on, over time. A cross is a crash, a dot an election."

	return renderChart("tasks-"+string(fault), title, desc, func(c *canvas) {
		var legend []legendEntry
		for _, style := range attemptStyles {
			legend = append(legend, legendEntry{class: style.class, text: style.text})
		}
		c.drawLegend(legend)

		longest := 0.0
		for _, job := range jobs {
			longest = max(longest, job.Seconds)
		}
		ticks := axisTicks(longest)
		const left = 22.0
		x := func(seconds float64) float64 { return left + (c.w-left-16)*min(seconds/ticks[len(ticks)-1], 1) }

		// Draw the timelines first, on a canvas of their own: they determine the height of the
		// grid, but must appear on top of it.
		begin, y := c.h, c.h+8
		body := &canvas{w: c.w}
		for _, job := range jobs {
			y = body.drawJobTimeline(job, t.Run.Setup.Nodes, y, x)
		}

		for _, tick := range ticks {
			c.drawLine(x(tick), begin, x(tick), y, "grid")
			c.drawText(x(tick), y+14, "middle", "t s", formatTick(tick))
		}
		c.b.WriteString(body.b.String())
		c.drawAxisTitle(left, c.w-16, y+32, "seconds")
	})
}

// drawJobTimeline draws one timeline per node at vertical position y, and returns the y below.
func (c *canvas) drawJobTimeline(
	job *result.Job, numNodes int, y float64, secondsToX func(float64) float64,
) float64 {
	c.drawText(0, y+9, "start", "t b", job.Group.Title())
	c.drawText(c.w, y+9, "end", "t s", formatSeconds(job.Seconds)+", "+describeJobOutcome(job))
	y += 16

	middle := func(node int) float64 { return y + laneHeight*float64(node-1) + laneHeight/2 }
	for n := range numNodes {
		c.drawText(10, middle(n+1)+4, "end", "t s", fmt.Sprint(n+1))
	}

	for _, attempt := range job.Attempts {
		for _, style := range attemptStyles {
			if style.outcome == attempt.Outcome {
				c.drawRect(
					secondsToX(attempt.From),
					middle(attempt.Node)-4,
					max(2, secondsToX(attempt.To)-secondsToX(attempt.From)-1),
					8,
					style.class,
					fmt.Sprintf("node %d, block %d: %s", attempt.Node, attempt.Block+1, style.text),
				)
			}
		}
	}

	for _, event := range job.Events {
		at, laneY := secondsToX(event.At), middle(event.Node)
		if event.What != "crashed" {
			c.drawDot(at, laneY, "c-ink", fmt.Sprintf("node %d: %s", event.Node, event.What))
			continue
		}
		c.drawLine(at-5, laneY-5, at+5, laneY+5, "range")
		c.drawLine(at-5, laneY+5, at+5, laneY-5, "range")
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
	setup := &t.Run.Setup
	p := page{
		Title:   "Groups of tasks",
		When:    "Measured on " + t.Run.Begun.UTC().Format("2 January 2006, 15:04 UTC") + ".",
		Errors:  t.warnings(),
		Command: "fs redundancy tasks",
		Data:    "tasks.json",
		Lead: "Redundant data survives a node. For a computation to survive one, several processes form a " +
			"group. Here the same job, the checksums of some blocks, is done by a flat group, by a " +
			"hierarchical one and by a hybrid, while one of their nodes crashes, is slow or lies.",
	}

	glance := section{ID: "glance", Title: "At a glance"}
	for _, table := range t.Tables() {
		glance.Parts = append(glance.Parts, sectionItem{Tables: []Table{table}})
	}

	seen := section{
		ID:    "seen",
		Title: "What each node did",
		Text:  "A line is a node, and a bar a block that it worked on. A cross is a crash, a dot an election.",
	}
	for i, fault := range t.faultsWithCharts() {
		chart := t.Charts()[i]
		seen.Parts = append(seen.Parts, sectionItem{
			Title: chart.Title,
			Text:  taskChartGuides[fault],
			Chart: chart.inlineSVG(),
		})
	}

	how := section{
		ID:    "how",
		Title: "How it was measured",
		Text: "The blocks come from the DataNodes of a live cluster. " +
			"The nodes of a group have emulated links, over which they read and talk to each other.",
		Facts: trimZerosFromValues([]fact{
			{"Group", fmt.Sprintf("%d nodes, a coordinator among them where there is one", setup.Nodes)},
			{"Job", fmt.Sprintf("%d blocks of %s", setup.Blocks, formatBinaryBytes(setup.BlockBytes))},
			{"Links", fmt.Sprintf("%s, %s", formatRate(setup.LinkRate), formatSeconds(setup.LinkLatency))},
			{"Seed", fmt.Sprint(setup.Seed)},
		}),
	}

	p.Sections = []section{glance, seen, how}
	return p.writeHTML(w)
}

// faultsWithCharts returns the faults that have a chart, in the order of Charts.
func (t TasksReport) faultsWithCharts() (all []result.TaskFault) {
	for _, fault := range result.TaskFaults() {
		for _, job := range t.Run.Jobs {
			if job.Fault == fault {
				all = append(all, fault)
				break
			}
		}
	}
	return all
}

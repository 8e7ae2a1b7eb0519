package console

import "redoubt/internal/protocol/health"

// Problem is a health.Problem in the form that static/components.js renders.
type Problem struct {
	Level  string // CSS class: "bad" or "warn"
	Text   string
	Remedy string
	Page   string // page with details, which is linked if the server has it; "" for none
}

var (
	severityClasses = map[health.Severity]string{health.Critical: "bad", health.Warning: "warn"}
	areaPages       = map[health.Area]string{
		health.AreaBlocks:   "redundancy",
		health.AreaDataNode: "datanodes",
		health.AreaHA:       "namenodes",
	}
)

// ListProblems returns the problems for an overview page, most severe first.
func ListProblems(problems health.Problems) []Problem {
	list := []Problem{}
	for _, p := range problems.Abridge() {
		list = append(list, Problem{
			Level:  severityClasses[p.Severity],
			Text:   p.Headline(),
			Remedy: p.Remedy,
			Page:   areaPages[p.Code.Area()],
		})
	}
	return list
}

package recoveryline

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"strings"
)

//go:embed page.css
var css string

//go:embed page.html
var pageHTML string

// WriteHTML writes a self-contained page with each failure's diagram and the protocols' costs.
func (a *Analysis) WriteHTML(w io.Writer, title string) error {
	page, err := template.New("page").Option("missingkey=error").Parse(pageHTML)
	if err != nil {
		return err
	}

	var failures, protocols []map[string]any
	for i, failure := range a.Failures {
		var diagram strings.Builder
		a.trace.drawDiagram(&diagram, a.lines[i], "What the failure of "+failure.Process+" undoes")
		shown := min(len(failure.Explanations), maxStepsShown)
		failures = append(failures, map[string]any{
			"process":   failure.Process,
			"cost":      failure.describeLostWork(a.Events),
			"diagram":   template.HTML(diagram.String()), // the diagram's text is already HTML-escaped
			"steps":     failure.Explanations[:shown],
			"moreSteps": len(failure.Explanations) - shown,
		})
	}

	for _, protocol := range a.Protocols {
		protocols = append(protocols, map[string]any{
			"name":  protocol.Name,
			"about": protocol.About,
			"numbers": []any{
				protocol.Cost.Checkpoints, protocol.Cost.Forced, protocol.Cost.Messages, protocol.Cost.Logged,
				fmt.Sprintf("%.1f", protocol.MeanLost), protocol.MaxLost, protocol.MaxRolledBack,
			},
		})
	}

	return page.Execute(w, map[string]any{
		"title":        title,
		"style":        template.CSS(css),
		"failures":     failures,
		"hiddenEvents": max(0, len(a.trace.Events)-maxDrawnEvents),
		"protocols":    protocols,
		"verdict":      a.summarizeCheckpointProtocols(),
	})
}

package pages

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// delayWarnings begin the messages that say only that something was slow, which is true on a busy
// machine.
var delayWarnings = []string{
	"the namespace lock was held for long",
	"DataNode is down",
	"DataNode is stale",
	"volume has stalled",
	"name directory has stalled",
}

var (
	warningLine     = regexp.MustCompile(`.*level=(?:WARN|ERROR) msg=(?:"((?:[^"\\]|\\.)*)"|(\S+)).*`)
	wordWithDigit   = regexp.MustCompile(`\w*\d\w*`) // may differ from run to run
	provokesComment = regexp.MustCompile(`<!-- provokes: (.+?) -->`)
)

// findUnexpectedWarnings returns, by message, the warnings and errors that are logged in output,
// and that the page neither shows in a session nor provokes.
func findUnexpectedWarnings(page, output string) map[string]string {
	expected := slices.Clone(delayWarnings)
	for _, m := range provokesComment.FindAllStringSubmatch(page, -1) {
		expected = append(expected, strings.Split(m[1], " | ")...)
	}
	var shown []step
	for _, s := range parseSessions(page) {
		for _, line := range s.output {
			if strings.Trim(line, ". ") != "" {
				shown = append(shown, step{output: []string{line}})
			}
		}
	}
	found := map[string]string{}
	for _, m := range warningLine.FindAllStringSubmatch(output, -1) {
		line, message := m[0], m[1]+m[2]
		if !slices.ContainsFunc(shown, func(s step) bool { return s.matches(line + "\n") }) &&
			!slices.ContainsFunc(expected, func(e string) bool { return strings.HasPrefix(message, e) }) {
			found[wordWithDigit.ReplaceAllString(message, "N")] = line
		}
	}
	return found
}

func TestOnlyShownAndProvokedWarningsAreExpected(t *testing.T) {
	page := "<!-- provokes: disk failed | node -->\n" +
		"```console\n$ serve\n...\n... level=WARN msg=shown key=...\n```"
	assert.Equal(t, map[string]string{
		"block is missing": `time=6 level=WARN msg="block is missing" path=/f`,
		"failed":           "time=7 level=ERROR msg=failed",
	}, findUnexpectedWarnings(page, `time=1 level=INFO msg=serving
time=2 level=WARN msg=shown key=1
time=3 level=ERROR msg="disk failed" dir=/a
time=4 level=WARN msg="node is dead"
time=5 level=WARN msg="DataNode is stale"
time=6 level=WARN msg="block is missing" path=/f
time=7 level=ERROR msg=failed
`))
}

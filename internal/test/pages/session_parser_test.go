package pages

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

// step is one input of a shell session in the documentation, with its expected output.
type step struct {
	line           int    // line number in the page, counted from 1
	terminal       string // title of the console block; "" means the default terminal
	input          string
	typed          bool // input goes to the running command, not to the shell
	mayKeepRunning bool // the command need not exit after printing the expected output
	eventually     bool
	output         []string
}

var consoleFence = regexp.MustCompile("^( *)```console(?: title=\"([^\"]+)\")?$")

// parseSessions returns the inputs and expected outputs in a Markdown page's "console" code blocks.
func parseSessions(page string) []step {
	var steps []step
	lines := strings.Split(page, "\n")
	eventually := false
	for i := 0; i < len(lines); i++ {
		if strings.TrimSpace(lines[i]) == "<!-- eventually -->" {
			eventually = true
		}
		fence := consoleFence.FindStringSubmatch(lines[i])
		if fence == nil {
			continue
		}
		indent, title := fence[1], fence[2]
		first := len(steps)
		for i++; i < len(lines) && lines[i] != indent+"```"; i++ {
			line := strings.TrimPrefix(lines[i], indent)
			command, isCommand := strings.CutPrefix(line, "$ ")
			if isCommand || len(steps) == first {
				steps = append(steps, step{
					line: i + 1, terminal: title, input: command, typed: !isCommand, eventually: eventually,
				})
				continue
			}
			last := &steps[len(steps)-1]
			if rest, ok := strings.CutPrefix(line, "> "); ok && len(last.output) == 0 {
				last.input += "\n" + rest
			} else {
				last.output = append(last.output, line)
			}
		}
		if title != "" && len(steps) > first {
			steps[len(steps)-1].mayKeepRunning = true
		}
		eventually = false
	}
	return steps
}

// outputPattern returns a regular expression for output that begins with the expected lines.
func (s step) outputPattern() string {
	pattern := "^"
	for _, line := range s.output {
		if line == "..." {
			pattern += `(?:.*\n)*?`
			continue
		}
		quoted := regexp.QuoteMeta(strings.TrimRight(line, " "))
		pattern += strings.ReplaceAll(quoted, `\.\.\.`, ".*") + ` *\n`
	}
	return pattern
}

// matches reports whether the given output is what the documentation shows for this step.
func (s step) matches(output string) bool { return matchOutput(s.outputPattern()+"$", output) }

// matchesPrefix reports whether the given output begins with what the documentation shows.
func (s step) matchesPrefix(output string) bool { return matchOutput(s.outputPattern(), output) }

// matchOutput reports whether a command's output matches pattern, either as is or with logged
// warnings removed. Their position is unpredictable, so findUnexpectedWarnings checks them.
func matchOutput(pattern, output string) bool {
	re := regexp.MustCompile(pattern)
	return re.MatchString(output) || re.MatchString(removeWarnings(output))
}

var loggedWarning = regexp.MustCompile(`(?m)^time=\S+ level=WARN .*\n`)

func removeWarnings(output string) string { return loggedWarning.ReplaceAllString(output, "") }

func TestParseSessions(t *testing.T) {
	page := strings.ReplaceAll(`'''console title="Server"
$ cd /
$ serve \
>   --fast
ready
'''

'''sh
$ ignored
'''

<!-- eventually -->

1. In a list:

    '''console
    $ status
    up ... s
    '''

'''console title="Server"
stop
ok
'''`, "'''", "```")
	assert.Equal(t, []step{
		{line: 2, terminal: "Server", input: "cd /"},
		{line: 3, terminal: "Server", input: "serve \\\n  --fast", mayKeepRunning: true, output: []string{"ready"}},
		{line: 17, input: "status", eventually: true, output: []string{"up ... s"}},
		{line: 22, terminal: "Server", input: "stop", typed: true, mayKeepRunning: true, output: []string{"ok"}},
	}, parseSessions(page))
}

func TestExpectedOutputMatching(t *testing.T) {
	s := step{output: []string{"up ... s", "...", "done"}}
	assert.True(t, s.matches("up 3 s\ndone\n"))
	assert.True(t, s.matches("up 3 s\na\nb\ndone\n"))
	assert.False(t, s.matches("up 3 s\ndone\nerror\n"))
	assert.False(t, s.matches("warning\nup 3 s\ndone\n"))
	assert.True(t, s.matches("time=12:00 level=WARN msg=slow\nup 3 s\ndone\n"))
	assert.False(t, step{}.matches("error\n"))
}

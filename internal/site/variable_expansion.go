package site

import (
	"fmt"
	"strings"
)

// maxExpansions limits the ${name} substitutions in one value, as Hadoop does.
const maxExpansions = 20

// maxExpandedLen limits the length of an expanded value, to stop exponential growth.
const maxExpandedLen = 1 << 20

// expandVariables replaces each ${name}, innermost first, with a system property, an environment
// variable (${env.NAME}, ${env.NAME-default}, ${env.NAME:-default}) or another key. It stops at the
// first undefined or cyclic name.
func (c *Conf) expandVariables(text string) (string, error) {
	var seen map[string]bool
	for n := 0; ; n++ {
		start, end := findVariableReference(text)
		if start < 0 {
			return text, nil
		}
		if n == maxExpansions {
			return "", fmt.Errorf("at most %d ${} in one value", maxExpansions)
		}

		value, ok := c.lookupVariable(text[start+2 : end])
		reference := text[start : end+1]
		if !ok || seen[text] || strings.Contains(value, reference) {
			return text, nil
		}
		if len(text)+len(value) > maxExpandedLen {
			return "", fmt.Errorf("at most %d characters once ${} is replaced", maxExpandedLen)
		}

		if seen == nil {
			seen = map[string]bool{}
		}
		seen[text] = true
		text = text[:start] + value + text[end+1:]
	}
}

// findVariableReference returns the indexes of "${" and "}" in the first ${name} whose name has no
// space, "$" or "}". It returns -1, -1 if there is none.
func findVariableReference(s string) (open, end int) {
	open = -1
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '$':
			open = -1
			if i+1 < len(s) && s[i+1] == '{' {
				open = i
				i++
			}
		case ' ':
			open = -1
		case '}':
			if open >= 0 && i > open+2 {
				return open, i
			}
			open = -1
		}
	}
	return -1, -1
}

func (c *Conf) lookupVariable(name string) (string, bool) {
	if rest, ok := strings.CutPrefix(name, "env."); ok {
		return c.expandEnvReference(rest)
	}
	if value, ok := c.sources.Properties[name]; ok {
		return value, true
	}

	name = c.currentKeyName(name)
	if s, ok := c.values[name]; ok {
		return s.raw, true
	}
	if k := c.keys[name]; k != nil {
		return k.DefaultText(), true
	}
	return "", false
}

func (c *Conf) expandEnvReference(expr string) (string, bool) {
	dash := strings.IndexByte(expr, '-')
	if dash < 0 {
		return c.getenv(expr)
	}

	name, defaultIfEmpty := strings.CutSuffix(expr[:dash], ":")
	if value, ok := c.getenv(name); ok && (value != "" || !defaultIfEmpty) {
		return value, true
	}
	return expr[dash+1:], true
}

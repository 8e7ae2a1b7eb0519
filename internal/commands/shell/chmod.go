package shell

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

var chmodCommand = &command{
	name: "chmod", args: "[-R] <MODE[,MODE]... | OCTALMODE> PATH...",
	help: "Changes permissions. MODE is [ugoa]+[+-=][rwxXt], OCTALMODE three digits or four with the sticky bit.\n" +
		"  -R  recursive",
	run: runChmod,
}

// runChmod implements -chmod. It skips paths that already have the requested mode, so these cause
// no permission errors.
func runChmod(ctx context.Context, sh *shell, args []string) error {
	f := cli.Flags{Min: 2, Max: -1, Names: []string{"R"}, Lenient: true} // accept unknown options: "-w" means remove write permission
	args, err := f.Parse(args)
	if err != nil {
		return err
	}
	change, err := parseModeChange(args[0])
	if err != nil {
		return err
	}
	set := func(it *pathItem) error {
		mode := change.apply(it.stat.Mode, it.isDir())
		if mode == it.stat.Mode {
			return nil
		}
		return attributeChangeError("permissions", it, it.fs.chmod(ctx, it.path, mode))
	}
	return sh.forEachExistingPath(ctx, args[1:], func(it *pathItem) error { return sh.walkTree(ctx, it, f.Given["R"], set) })
}

// attributeChangeError returns the shell's error for a failed change of a path's attribute, or nil
// if err is nil.
func attributeChangeError(attribute string, it *pathItem, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("changing %s of '%s': %s", attribute, it, errorMessage(err))
}

// modeChange is a parsed chmod argument. It holds the change to each of the mode's four octal
// digits, in the order sticky, user, group, others.
type modeChange struct {
	octal bool
	parts [4]modePart
}

// modePart is the change that chmod makes to one octal digit of a file mode.
type modePart struct {
	op   byte // operator: '+', '-' or '='
	bits dfs.Mode
	exec bool // the mode argument contains X (conditional execute)
}

// Regular expressions for one clause, such as u+x, of a symbolic file mode or umask.
const (
	modeClausePattern  = `^\s*([ugoa]*)([+=-]+)([rwxXt]+)\s*$`
	umaskClausePattern = `^\s*([ugoa]*)([+=-]+)([rwx]*)\s*$`
)

// parseModeChange parses the mode argument of -chmod.
func parseModeChange(s string) (*modeChange, error) {
	if c := parseOctalOrSymbolicMode(s, modeClausePattern); c != nil {
		return c, nil
	}
	return nil, cli.Usagef("chmod : mode '%s' does not match the expected pattern.", s)
}

// parseOctalOrSymbolicMode parses an octal mode or symbolic clauses such as u+x. It returns nil if
// s is invalid.
func parseOctalOrSymbolicMode(s string, clauseRegexp string) *modeChange {
	c := &modeChange{}
	for i := range c.parts {
		c.parts[i].op = '+'
	}
	if m := regexp.MustCompile(`^\s*[+]?([01]?)([0-7]{3})\s*$`).FindStringSubmatch(s); m != nil {
		c.octal = true
		c.parts[0] = modePart{op: '='}
		if m[1] != "" {
			c.parts[0].bits = dfs.Mode(m[1][0] - '0')
		}
		for i := range 3 {
			c.parts[1+i] = modePart{op: '=', bits: dfs.Mode(m[2][i] - '0')}
		}
		return c
	}
	parts := regexp.MustCompile(clauseRegexp)
	for _, part := range strings.Split(s, ",") {
		m := parts.FindStringSubmatch(part)
		if m == nil {
			return nil
		}
		c.addSymbolicClause(m[1], m[2][len(m[2])-1], m[3])
	}
	return c
}

// addSymbolicClause records a chmod clause such as u+x. It replaces any earlier clause for the same
// class (user, group or others).
func (c *modeChange) addSymbolicClause(userClasses string, op byte, permLetters string) {
	p := modePart{op: op}
	sticky := false
	for _, w := range permLetters {
		switch w {
		case 'r':
			p.bits |= 4
		case 'w':
			p.bits |= 2
		case 'x':
			p.bits |= 1
		case 'X':
			p.bits |= 1
			p.exec = true
		case 't':
			sticky = true
		}
	}
	all := userClasses == "" || strings.Contains(userClasses, "a")
	if all || strings.Contains(userClasses, "u") {
		c.parts[1] = p
	}
	if all || strings.Contains(userClasses, "g") {
		c.parts[2] = p
	}
	if all || strings.Contains(userClasses, "o") {
		c.parts[3] = p
		c.parts[0] = modePart{op: op}
		if sticky {
			c.parts[0].bits = 1
		}
	}
}

func (c *modeChange) apply(m dfs.Mode, isDir bool) dfs.Mode {
	executable := isDir || m&0o111 != 0
	var out dfs.Mode
	for i, p := range c.parts {
		old := m >> (3 * (3 - i)) & 7
		bits := p.bits
		switch p.op {
		case '+':
			bits |= old
		case '-':
			bits = old &^ bits
		}
		if p.exec && !executable && bits&1 != 0 && old&1 == 0 {
			bits &^= 1
		}
		out |= bits << (3 * (3 - i))
	}
	return out
}

package shell

import (
	"context"
	"fmt"
	"strings"

	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/cli/glob"
)

var findCommand = &command{
	name: "find",
	args: "<path> ... <expression> ...",
	help: "Prints the paths below each path for which the expression is true.\n" +
		"Expressions: -name PATTERN, -iname PATTERN, -print, -print0, " +
		"EXPRESSION -a EXPRESSION (-and, or implied).",
	run: runFind,
}

// findTerm evaluates one test or action of the -find command, such as -name or -print, on a path.
type findTerm func(item *pathItem) (bool, error)

// runFind implements -find. Its arguments are the paths, followed by the search expression.
func runFind(ctx context.Context, sh *shell, args []string) error {
	if len(args) == 0 {
		return cli.Usagef("Not enough arguments: expected 1 but got 0")
	}

	var paths []string
	for len(args) > 0 && (!strings.HasPrefix(args[0], "-") || args[0] == "-") {
		paths = append(paths, args[0])
		args = args[1:]
	}
	if len(paths) == 0 {
		paths = []string{"."}
	}

	terms, prints, depthFirst, err := sh.parseFindExpression(args)
	if err != nil {
		return err
	}
	if !prints {
		terms = append(terms, sh.newFindPrintTerm("\n"))
	}

	evaluate := func(item *pathItem) error {
		for _, term := range terms {
			if ok, err := term(item); !ok || err != nil {
				return err
			}
		}
		return nil
	}
	if !depthFirst {
		return sh.forEachExistingPath(ctx, paths, func(item *pathItem) error {
			return sh.walkTree(ctx, item, true, evaluate)
		})
	}

	// With -depth, a directory comes after its entries.
	var visit func(item *pathItem) error
	visit = func(item *pathItem) error {
		if item.isDir() {
			if err := sh.forEachChild(ctx, item, visit); err != nil {
				return err
			}
		}
		return evaluate(item)
	}
	return sh.forEachExistingPath(ctx, paths, visit)
}

// parseFindExpression parses the tests and actions of a -find expression. prints is true if there
// is an explicit print action, which disables the implicit -print.
func (sh *shell) parseFindExpression(args []string) (terms []findTerm, prints, depthFirst bool, err error) {
	needTerm := false
	for len(args) > 0 {
		name := args[0]
		args = args[1:]

		switch name {
		case "-name", "-iname":
			if len(args) == 0 {
				return nil, false, false, cli.Usagef("Unexpected argument: %s", name)
			}
			term, err := newFindNameTerm(args[0], name == "-iname")
			if err != nil {
				return nil, false, false, err
			}
			terms = append(terms, term)
			args = args[1:]
		case "-print":
			terms = append(terms, sh.newFindPrintTerm("\n"))
			prints = true
		case "-print0":
			terms = append(terms, sh.newFindPrintTerm("\x00"))
			prints = true
		case "-a", "-and":
			if len(terms) == 0 || len(args) == 0 || needTerm {
				return nil, false, false, cli.Usagef("Unexpected argument: %s", name)
			}
			needTerm = true
			continue
		case "-d", "-depth":
			depthFirst = true
		default:
			return nil, false, false, fmt.Errorf("Unexpected argument: %s", name)
		}
		needTerm = false
	}
	return terms, prints, depthFirst, nil
}

// newFindPrintTerm returns the -find action that prints each path and the given terminator.
func (sh *shell) newFindPrintTerm(end string) findTerm {
	return func(item *pathItem) (bool, error) {
		_, err := fmt.Fprint(sh.out, item.String(), end)
		return true, err
	}
}

// newFindNameTerm returns the -find test that matches a path's base name against a glob.
func newFindNameTerm(pattern string, ignoreCase bool) (findTerm, error) {
	if ignoreCase {
		pattern = strings.ToLower(pattern)
	}
	re, err := glob.CompileToRegexp(pattern)
	if err != nil {
		return nil, err
	}

	matches := func(name string) bool { return name == glob.Unescape(pattern) }
	if re != nil {
		matches = re.MatchString
	}
	return func(item *pathItem) (bool, error) {
		name := baseName(item.path)
		if ignoreCase {
			name = strings.ToLower(name)
		}
		return matches(name), nil
	}, nil
}

package cli

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"syscall"

	"redoubt/client"
	"redoubt/dfs"
)

// PrintError prints the first line of err, prefixed with the command name, to standard error. On a
// terminal it adds a hint if there is one.
func (e *Env) PrintError(command string, err error) {
	line, _, _ := strings.Cut(ErrorMessage(err), "\n")
	fmt.Fprintf(e.Stderr, "%s: %s\n", command, line)
	e.PrintHint(err)
}

// errorHints maps error message patterns to troubleshooting hints. Matching is by text because HDFS
// has no distinct exception classes for these errors. A pattern must match from the start of a
// message or of its cause, or else it could match a path in another error. In a hint, "FS" is
// replaced by the program name.
var errorHints = []struct{ pattern, help string }{
	{
		`^File .* could only be written to .* in this operation\..* no volume with enough free space`,
		"FS status shows the free space. A small file fits with -D dfs.blocksize=1m.",
	},
	{
		`^File .* could only be written to \d+ of the \d+ required nodes for`,
		"FS ec -verifyClusterSetup -policy NAME checks whether there are enough DataNodes for a policy.",
	},
	{
		`^Policy '.*' does not match any enabled erasure coding policies`,
		"FS ec -listPolicies shows the names, and FS ec -enablePolicy -policy NAME enables a policy.",
	},
	{`^The (policy name|given erasure coding policy) \S+ does not exist`, "FS ec -listPolicies shows the names."},
	{
		`(^|: )Token .*(can't be found in cache|has expired)`,
		"The delegation token was cancelled or has expired. " +
			"Unset HADOOP_TOKEN_FILE_LOCATION, and run kinit. FS fetchdt gets a new token.",
	},
}

// PrintHint prints a troubleshooting hint for err, if any, when standard error is a terminal.
func (e *Env) PrintHint(err error) {
	if !IsTerminal(e.Stderr) {
		return
	}
	for _, hint := range errorHints {
		if regexp.MustCompile(hint.pattern).MatchString(ErrorMessage(err)) {
			fmt.Fprintln(e.Stderr, strings.ReplaceAll(hint.help, "FS ", ProgramName()+" "))
			return
		}
	}

	// A refused connection to this machine suggests that no cluster has been started.
	var dfsErr *dfs.Error
	if !errors.Is(err, syscall.ECONNREFUSED) || !errors.As(err, &dfsErr) {
		return
	}
	if addr, err := netip.ParseAddrPort(dfsErr.Path); err == nil && addr.Addr().IsLoopback() {
		fmt.Fprintf(e.Stderr, "Is the cluster running? %s minicluster starts one.\n", ProgramName())
	}
}

const unreachableDataNodesHint = `The NameNode responds, but the DataNodes don't (tried %[1]s).
They may be down: %[2]s status shows which ones to start.
If they run in another network, see "external port" in the troubleshooting guide.
If you use that port already: %[2]s dfsadmin -fs hdfs://HOST:PORT -setPublicAddress HOST:PORT
`

// PrintDataNodeHint names the likely causes if a file's data could not be read or written because
// no DataNode was reachable. Unlike other hints it needs no terminal, since containers often have
// none.
func (e *Env) PrintDataNodeHint(err error) {
	if cause, ok := errors.AsType[*client.UnreachableError](err); ok {
		fmt.Fprintf(e.Stderr, unreachableDataNodesHint, cause.Addr, ProgramName())
	}
}

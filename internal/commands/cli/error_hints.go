package cli

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
	"syscall"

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
// has no distinct exception classes for these errors. In a hint, "FS" is replaced by the program
// name.
var errorHints = []struct{ pattern, help string }{
	{`could only be written to .* no volume with enough free space`, "FS status shows the free space. A small file fits with -D dfs.blocksize=1m."},
	{`Could not obtain block: .*dial tcp|could only be written to 0 of .* and [1-9]\d* node\(s\) are excluded`,
		"Can this machine reach the DataNodes? Behind a mapped port, a DataNode needs the same port inside and outside, and a name in\n" +
			"dfs.datanode.hostname. Then use that name: -D dfs.client.use.datanode.hostname=true"},
	{
		`could only be written to \d+ of the \d+ required nodes for`,
		"FS ec -verifyClusterSetup -policy NAME checks whether there are enough DataNodes for a policy.",
	},
	{`does not match any enabled erasure coding policies`, "FS ec -listPolicies shows the names, and FS ec -enablePolicy -policy NAME enables a policy."},
	{`(policy name|erasure coding policy) \S+ does not exist`, "FS ec -listPolicies shows the names."},
	{
		`Token .*(can't be found in cache|has expired)`,
		"The delegation token was cancelled or has expired. Unset HADOOP_TOKEN_FILE_LOCATION, and run kinit. FS fetchdt gets a new token.",
	},
}

// PrintHint prints a troubleshooting hint for err, if any, when standard error is a terminal.
func (e *Env) PrintHint(err error) {
	if !IsTerminal(e.Stderr) {
		return
	}
	for _, a := range errorHints {
		if regexp.MustCompile(a.pattern).MatchString(err.Error()) {
			fmt.Fprintln(e.Stderr, strings.ReplaceAll(a.help, "FS ", ProgramName()+" "))
			return
		}
	}
	var dfsErr *dfs.Error
	if !errors.Is(err, syscall.ECONNREFUSED) || !errors.As(err, &dfsErr) {
		return
	}
	if at, err := netip.ParseAddrPort(dfsErr.Path); err == nil && at.Addr().IsLoopback() {
		fmt.Fprintf(e.Stderr, "Is the cluster running? %s minicluster starts one.\n", ProgramName())
	}
}

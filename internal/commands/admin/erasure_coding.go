package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/wire/hadooprpc"
)

// exitSetPolicyFailed is the exit code of ec -setPolicy when the NameNode rejects the request.
const exitSetPolicyFailed = 3

var requiredPolicyOption = [][2]string{{"-policy", "Please specify the policy name."}}

// ecTool implements hdfs ec, which manages erasure coding policies. It does not cover Redoubt's
// RAID-5 across DataNodes, which is enabled through a storage policy.
var ecTool = adminTool{
	"ec",
	[]toolCommand{
		{
			name: "-listPolicies",
			help: "Lists the erasure coding policies and whether they are enabled.",
			run:  listECPolicies,
		},
		{
			name:     "-getPolicy",
			args:     "-path <path>",
			help:     "Shows the erasure coding policy of a file or directory.",
			required: [][2]string{{"-path", "Please specify the path with -path."}},
			run:      getECPolicy,
		},
		{
			name: "-setPolicy",
			args: "-path <path> [-policy <policy>] [-replicate]",
			help: "Sets the policy for new files below a directory; with -replicate they are replicated.",
			required: [][2]string{
				{"-path", "Please specify the path for setting the EC policy."},
			},
			optional:    []string{"-policy"},
			flags:       []string{"-replicate"},
			failureCode: exitSetPolicyFailed,
			run:         setECPolicy,
		},
		{
			name:     "-unsetPolicy",
			args:     "-path <path>",
			help:     "Unsets a directory's policy, so that it inherits its parent's.",
			required: [][2]string{{"-path", "Please specify a path."}},
			run:      unsetECPolicy,
		},
		{name: "-listCodecs", help: "Lists the codecs, each with its coders.", run: listECCodecs},
		{
			name:     "-enablePolicy",
			args:     "-policy <policy>",
			help:     "Enables a policy.",
			required: requiredPolicyOption,
			run:      newECPolicyCommand("enable", client.Admin.EnableECPolicy),
		},
		{
			name:     "-disablePolicy",
			args:     "-policy <policy>",
			help:     "Disables a policy.",
			required: requiredPolicyOption,
			run:      newECPolicyCommand("disable", client.Admin.DisableECPolicy),
		},
		{
			name:     "-removePolicy",
			args:     "-policy <policy>",
			help:     "Removes a user-defined policy.",
			required: requiredPolicyOption,
			run:      newECPolicyCommand("remove", client.Admin.RemoveECPolicy),
		},
		{
			name:     "-addPolicies",
			args:     "-policyFile <file>",
			help:     "Adds the policies of a local XML file. They are initially disabled.",
			required: [][2]string{{"-policyFile", "Please specify the path with -policyFile."}},
			run:      addECPolicies,
		},
		{
			name: "-verifyClusterSetup",
			args: "[-policy <policy>...<policy>]",
			help: "Checks whether there are enough DataNodes and racks for the enabled policies, " +
				"or for the given ones.",
			flags:       []string{"-policy"},
			maxOperands: 1 << 10,
			run:         verifyECClusterSetup,
		},
	},
}

// EC runs fs ec, which lists, sets and manages erasure coding policies.
func EC(ctx context.Context, e *cli.Env, args []string) int { return ecTool.run(ctx, e, args) }

func listECPolicies(ctx context.Context, a *adminSession, _ *subcommandArgs) error {
	policies, err := a.c.ECPolicies(ctx)
	if err != nil {
		return err
	}
	if len(policies) == 0 {
		fmt.Fprintln(a.out, "There is no erasure coding policies in the cluster.")
		return nil
	}

	slices.SortFunc(policies, func(x, y client.ECPolicy) int { return cmp.Compare(x.Name, y.Name) })
	fmt.Fprintln(a.out, "Erasure Coding Policies:")
	for _, p := range policies {
		fmt.Fprintf(a.out, "ErasureCodingPolicy=[Name=%s, "+
			"Schema=[ECSchema=[Codec=%s, numDataUnits=%d, numParityUnits=%d]], "+
			"CellSize=%d, Id=%d], State=%s\n",
			p.Name, p.Codec, p.Data, p.Parity, p.CellSize, p.ID, p.State)
	}
	return nil
}

func listECCodecs(ctx context.Context, a *adminSession, _ *subcommandArgs) error {
	coders, err := a.c.ECCodecs(ctx)
	if err != nil {
		return err
	}
	if len(coders) == 0 {
		fmt.Fprintln(a.out, "No erasure coding codecs are supported on the cluster.")
		return nil
	}

	fmt.Fprintln(a.out, "Erasure Coding Codecs: Codec [Coder List]")
	for _, codec := range slices.Sorted(maps.Keys(coders)) {
		fmt.Fprintf(a.out, "\t%s [%s]\n", strings.ToUpper(codec), strings.ToUpper(coders[codec]))
	}
	return nil
}

func getECPolicy(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	pathArg := in.values["-path"]
	path, err := a.resolvePath(pathArg)
	if err != nil {
		return err
	}

	policy, err := a.c.ECPolicy(ctx, path)
	switch {
	case err != nil:
		return err
	case policy == nil:
		fmt.Fprintf(a.out, "The erasure coding policy of %s is unspecified\n", pathArg)
	default:
		fmt.Fprintln(a.out, policy.Name)
	}
	return nil
}

func setECPolicy(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	if in.given["-replicate"] && in.given["-policy"] {
		return &exitError{exitToolFailed,
			"-setPolicy: -replicate and -policy cannot been used at the same time"}
	}

	name, kind := in.values["-policy"], cmp.Or(in.values["-policy"], "default")
	if in.given["-replicate"] {
		name, kind = dfs.ReplicationEC, dfs.ReplicationEC
	}
	return a.changeDirECPolicy(ctx, in, func(path string) error { return a.c.SetECPolicy(ctx, path, name) },
		"Set "+kind+" erasure coding policy on", "setting", kind+" erasure coding policy")
}

// unsetECPolicy runs ec -unsetPolicy. If the directory has no policy of its own, it suggests
// -setPolicy -replicate.
func unsetECPolicy(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	unset := func(path string) error { return a.c.UnsetECPolicy(ctx, path) }
	err := a.changeDirECPolicy(ctx, in, unset,
		"Unset erasure coding policy from", "unsetting", "replicated data.")

	var remote *hadooprpc.RemoteError
	if errors.As(err, &remote) && strings.HasSuffix(remote.Class, ".NoECPolicySetException") {
		return &exitError{exitToolFailed, javaExceptionPrefix(err) + cli.ErrorMessage(err) +
			"\nUse '-setPolicy -path <PATH> -replicate' to enforce default replication policy " +
			"irrespective of EC policy defined on parent."}
	}
	return err
}

// changeDirECPolicy sets or unsets the erasure coding policy of the -path directory and prints the
// result. If the directory is not empty, it warns that existing files are not converted.
func (a *adminSession) changeDirECPolicy(
	ctx context.Context,
	in *subcommandArgs,
	change func(path string) error,
	successMsg, warningVerb, newLayout string,
) error {
	path := ""
	changeAndKeepPath := func(resolved string) error {
		path = resolved
		return change(resolved)
	}
	if err := a.runOnPathAndPrintSuccess(in.values["-path"], changeAndKeepPath, successMsg); err != nil {
		return err
	}

	if list, err := a.c.List(ctx, path); err == nil && len(list) > 0 {
		fmt.Fprintf(a.out, "Warning: %s erasure coding policy on a non-empty directory "+
			"will not automatically convert existing files to %s\n", warningVerb, newLayout)
	}
	return nil
}

func newECPolicyCommand(
	action string, change func(client.Admin, context.Context, string) error,
) func(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	return func(ctx context.Context, a *adminSession, in *subcommandArgs) error {
		name := in.values["-policy"]
		err := change(a.c.Admin(), ctx, name)
		if err != nil {
			return err
		}
		fmt.Fprintf(a.out, "Erasure coding policy %s is %sd\n", name, action)
		if action != "enable" {
			return nil
		}

		// The policy is enabled even if the cluster is too small for it, so this is only a warning.
		ok, reason, err := a.c.Admin().CheckECTopology(ctx, []string{name})
		if err == nil && !ok {
			_ = a.out.Flush()
			fmt.Fprintf(a.Stderr, "Warning: The cluster setup does not support EC policy %s. Reason: %s\n",
				name, reason)
		}
		return err
	}
}

func verifyECClusterSetup(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	switch {
	case in.given["-policy"] && len(in.operands) == 0:
		return &exitError{cli.ExitUsage,
			"NotEnoughArgumentsException: Not enough arguments: expected 1 but got 0"}
	case !in.given["-policy"] && len(in.operands) > 0:
		return &exitError{exitToolUsage, "-verifyClusterSetup: Too many arguments"}
	}

	ok, reason, err := a.c.Admin().CheckECTopology(ctx, in.operands)
	if dfs.Is(err, dfs.IllegalArgument) {
		return &exitError{cli.ExitUsage, "HadoopIllegalArgumentException: " + cli.ErrorMessage(err)}
	}
	if err != nil {
		return err
	}

	fmt.Fprintln(a.out, reason)
	if !ok {
		return &exitError{code: exitToolFailed}
	}
	return nil
}

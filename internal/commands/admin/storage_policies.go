package admin

import (
	"context"
	"fmt"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

var policyTool = adminTool{
	"storagepolicies",
	[]toolCommand{
		{name: "-listPolicies", help: "Lists the storage policies.", run: listStoragePolicies},
		{
			name: "-setStoragePolicy",
			args: "-path <path> -policy <policy>",
			help: "Sets the policy of a file or directory.",
			required: [][2]string{
				{"-path", "Please specify the path for setting the storage policy."},
				{"-policy", "Please specify the policy name."},
			},
			run: setStoragePolicy,
		},
		{
			name:     "-getStoragePolicy",
			args:     "-path <path>",
			help:     "Shows the effective policy of a file or directory.",
			required: [][2]string{{"-path", "Please specify the path with -path."}},
			run:      getStoragePolicy,
		},
		{
			name: "-unsetStoragePolicy",
			args: "-path <path>",
			help: "Unsets the policy of a file or directory, so that it inherits its parent's.",
			required: [][2]string{
				{"-path", "Please specify the path from which the storage policy will be unset."},
			},
			run: unsetStoragePolicy,
		},
		{
			name:     "-satisfyStoragePolicy",
			args:     "-path <path>",
			help:     "Moves and converts the blocks below a path to satisfy their policy, in the background.",
			required: [][2]string{{"-path", "Please specify the path for satisfying the storage policy."}},
			run:      satisfyStoragePolicy,
		},
	},
}

// StoragePolicies shows and sets storage policies.
func StoragePolicies(ctx context.Context, e *cli.Env, args []string) int {
	return policyTool.run(ctx, e, args)
}

func listStoragePolicies(ctx context.Context, a *adminSession, _ *subcommandArgs) error {
	policies, err := a.c.StoragePolicies(ctx)
	if err != nil {
		return err
	}

	fmt.Fprintln(a.out, "Block Storage Policies:")
	for i := range policies {
		fmt.Fprintf(a.out, "\t%s\n", policies[i])
	}
	return nil
}

// getStoragePolicy prints the effective storage policy of a path, which may be inherited.
func getStoragePolicy(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	pathArg := in.values["-path"]
	path, err := a.resolvePath(pathArg)
	if err != nil {
		return err
	}

	status, err := a.c.Stat(ctx, path)
	if dfs.Is(err, dfs.NotFound) {
		return fmt.Errorf("File/Directory does not exist: %s", path)
	}
	if err != nil {
		return err
	}
	if status.StoragePolicy == dfs.PolicyUnspecified {
		fmt.Fprintf(a.out, "The storage policy of %s is unspecified\n", pathArg)
		return nil
	}

	policies, err := a.c.StoragePolicies(ctx)
	if err != nil {
		return err
	}
	for i := range policies {
		if policies[i].ID == status.StoragePolicy {
			fmt.Fprintf(a.out, "The storage policy of %s:\n%s\n", pathArg, policies[i])
			return nil
		}
	}
	return fmt.Errorf("Cannot identify the storage policy for %s", pathArg)
}

func setStoragePolicy(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	policy := in.values["-policy"]
	set := func(path string) error { return a.c.SetStoragePolicy(ctx, path, policy) }
	return a.runOnPathAndPrintSuccess(in.values["-path"], set, "Set storage policy "+policy+" on")
}

func unsetStoragePolicy(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	unset := func(path string) error { return a.c.UnsetStoragePolicy(ctx, path) }
	return a.runOnPathAndPrintSuccess(in.values["-path"], unset, "Unset storage policy from")
}

func satisfyStoragePolicy(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	satisfy := func(path string) error { return a.c.SatisfyStoragePolicy(ctx, path) }
	return a.runOnPathAndPrintSuccess(in.values["-path"], satisfy,
		"Scheduled blocks to move based on the current storage policy on")
}

// runOnPathAndPrintSuccess runs an operation on the path argument and prints a message on success.
func (a *adminSession) runOnPathAndPrintSuccess(
	pathArg string, do func(path string) error, successMsg string,
) error {
	path, err := a.resolvePath(pathArg)
	if err == nil {
		err = do(path)
	}
	if err == nil {
		fmt.Fprintln(a.out, successMsg, pathArg)
	}
	return err
}

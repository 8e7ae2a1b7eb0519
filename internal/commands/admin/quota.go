package admin

import (
	"context"
	"errors"
	"slices"
	"strings"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/cli/glob"
	"redoubt/internal/site/number"
)

// setNamespaceQuota sets the namespace quota and leaves the space quota unchanged.
func setNamespaceQuota(ctx context.Context, a *adminSession, args []string) error {
	args, err := parsePositionalArgs(args, 2)
	if err != nil {
		return err
	}
	n, err := parseSizeArg(args[0])
	if err != nil {
		return err
	}
	if n <= 0 {
		return cli.Usagef("Invalid values for quota : %d and %d", n, int64(client.KeepQuota))
	}
	return a.forEachGlobMatch(ctx, args[1:], func(p string) error { return a.c.Admin().SetQuota(ctx, p, n, client.KeepQuota) })
}

func clearNamespaceQuota(ctx context.Context, a *adminSession, args []string) error {
	args, err := parsePositionalArgs(args, 1)
	if err != nil {
		return err
	}
	return a.forEachGlobMatch(ctx, args, func(p string) error { return a.c.Admin().SetQuota(ctx, p, client.ClearQuota, client.KeepQuota) })
}

// Hadoop's error messages for an unknown storage type in -setSpaceQuota and -clrSpaceQuota.
const (
	unknownTypeOnSet   = "Storage type %s is not available. Available storage types are [SSD, DISK, ARCHIVE, PROVIDED, NVDIMM]"
	unknownTypeOnClear = "No enum constant org.apache.hadoop.fs.StorageType.%s"
)

// extractStorageTypeOption removes -storageType TYPE from args and returns the type, or 0.
func extractStorageTypeOption(args []string, unknownTypeErrFormat string) ([]string, dfs.StorageType, error) {
	for i, s := range args {
		switch {
		case s != "-storageType":
			continue
		case i+1 == len(args):
			return nil, 0, cli.Usagef("option -storageType requires 1 argument.")
		}
		t, ok := dfs.ParseStorageType(args[i+1])
		if !ok {
			name := args[i+1]
			if unknownTypeErrFormat == unknownTypeOnClear {
				name = strings.ToUpper(name)
			}
			return nil, 0, cli.Usagef(unknownTypeErrFormat, name)
		}
		return append(append([]string(nil), args[:i]...), args[i+2:]...), t, nil
	}
	return args, 0, nil
}

func setSpaceQuota(ctx context.Context, a *adminSession, args []string) error {
	args, err := parsePositionalArgs(args, 2)
	if err != nil {
		return err
	}
	args, typ, err := extractStorageTypeOption(args, unknownTypeOnSet)
	if err != nil {
		return err
	}
	if len(args) < 2 {
		return cli.Usagef("Not enough arguments: expected 2 but got %d", len(args))
	}
	n, err := parseSizeArg(args[0])
	// Recognize a non-numeric quota by its error text, which imitates Java's NumberFormatException.
	if err != nil && strings.HasPrefix(err.Error(), "For input string") {
		return cli.Usagef("\"%s\" is not a valid value for a quota.", number.TrimLikeJava(args[0]))
	}
	if err != nil {
		return err
	}
	if typ != 0 && n <= 0 {
		return cli.Usagef("Invalid values for quota :%d", n)
	}
	return a.forEachGlobMatch(ctx, args[1:], func(p string) error { return a.applySpaceQuota(ctx, p, n, typ) })
}

// clearSpaceQuota removes the space quota. Unlike setSpaceQuota, it extracts -storageType before it
// parses options, so that its error messages match Hadoop's.
func clearSpaceQuota(ctx context.Context, a *adminSession, args []string) error {
	if len(args) == 1 && args[0] == "-storageType" {
		args = nil
	}
	args, typ, err := extractStorageTypeOption(args, unknownTypeOnClear)
	if err == nil {
		args, err = parsePositionalArgs(args, 1)
	}
	if err != nil {
		return err
	}
	return a.forEachGlobMatch(ctx, args, func(p string) error { return a.applySpaceQuota(ctx, p, client.ClearQuota, typ) })
}

// applySpaceQuota sets the quota for storage type typ, or the overall space quota if typ is 0.
func (a *adminSession) applySpaceQuota(ctx context.Context, path string, quotaBytes int64, typ dfs.StorageType) error {
	if typ != 0 {
		if !typ.SupportsQuota() {
			return cli.Usagef("Don't support Quota for storage type : %s", typ)
		}
		return a.c.Admin().SetTypeQuota(ctx, path, quotaBytes, typ)
	}
	return a.c.Admin().SetQuota(ctx, path, client.KeepQuota, quotaBytes)
}

// parseSizeArg parses a quota or a bandwidth argument.
func parseSizeArg(s string) (int64, error) {
	n, err := number.ParseSize(s)
	if err != nil {
		return 0, cli.AsUsageError(err)
	}
	return n, nil
}

// parsePositionalArgs returns the arguments of a command that takes no options. It fails if there
// are too few, or if the first looks like an option, as a negative number does.
func parsePositionalArgs(args []string, minArgs int) ([]string, error) {
	if len(args) > 0 && args[0] == "--" {
		args = args[1:] // as in Hadoop, drop a leading "--" but keep parsing options
	}
	f := cli.Flags{Min: minArgs, Max: -1}
	return f.Parse(args)
}

// forEachGlobMatch expands each argument as a glob and calls f for every match. As in Hadoop, an
// error aborts only the argument that caused it.
func (a *adminSession) forEachGlobMatch(ctx context.Context, dirs []string, f func(path string) error) error {
	paths := make([]cli.URI, len(dirs))
	for i, d := range dirs {
		p, err := cli.ParsePath(d)
		if err == nil {
			err = a.checkPathInCluster(p)
		}
		if err != nil {
			return err
		}
		paths[i] = p
	}
	var failed []error
	for _, p := range paths {
		found, hasWildcard, err := cli.Glob(ctx, glob.FileSystem{Stat: a.c.Stat, List: a.c.List}, a.HomeDir(), p.Path)
		if len(found) == 0 && !hasWildcard && err == nil {
			found = []glob.Match{{Path: cli.JoinPath(a.HomeDir(), glob.Unescape(p.Path))}}
		}
		for i := 0; i < len(found) && err == nil; i++ {
			err = f(found[i].Path)
		}
		if cli.IsUsageError(err) {
			return err
		}
		if err != nil {
			failed = append(failed, err)
		}
	}
	return errors.Join(failed...)
}

// checkPathInCluster returns an error if path p is not in the session's cluster. A path without a
// URI authority is always in the default cluster, even if another argument names a different one.
func (a *adminSession) checkPathInCluster(p cli.URI) error {
	if p.Scheme != "" {
		if err := p.CheckHDFSScheme(); err != nil {
			return err
		}
	}
	if p.Authority != "" {
		return nil // the path's URI authority was checked when the session was opened
	}
	authority, err := a.DefaultHDFSAuthority()
	if err != nil {
		return err
	}
	nodes, err := a.Config.NameNodeRPCAddresses(authority)
	if err == nil && !slices.Equal(nodes, a.nodes) {
		return cli.Usagef("The paths are in two clusters, but the command works on one: hdfs://%s and %s", authority, a.uri)
	}
	return err
}

package admin

import (
	"context"
	"fmt"
	"path"
	"text/tabwriter"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

var requiredPathOption = [2]string{"-path", "You must specify a path with -path."}

// cryptoTool implements hdfs crypto. It manages encryption zones: directories whose files clients
// encrypt with keys from a KMS.
var cryptoTool = adminTool{
	"crypto",
	[]toolCommand{
		{
			name: "-createZone",
			args: "-keyName <keyName> -path <path>",
			help: "Creates an encryption zone, with its own trash, in an empty directory.",
			required: [][2]string{
				requiredPathOption,
				{"-keyName", "You must specify a key name with -keyName."},
			},
			run: createEncryptionZone,
		},
		{name: "-listZones", help: "Lists the encryption zones and their keys.", run: listEncryptionZones},
		{
			name:     "-provisionTrash",
			args:     "-path <path>",
			help:     "Creates the trash directory of an encryption zone.",
			required: [][2]string{requiredPathOption},
			run:      runProvisionTrashCommand,
		},
		{
			name:     "-getFileEncryptionInfo",
			args:     "-path <path>",
			help:     "Shows a file's encryption information.",
			required: [][2]string{requiredPathOption},
			run:      getFileEncryptionInfo,
		},
		{
			name: "-reencryptZone",
			args: "-start|-cancel -path <zone>",
			help: "Re-encrypts the keys of a zone's files with the newest version of the zone key.",
			required: [][2]string{
				{"-path", "You must specify a zone directory with [-path]"},
			},
			flags:       []string{"-start", "-cancel"},
			failureCode: exitReencryptFailed,
			run:         reencryptZone,
		},
		{
			name: "-listReencryptionStatus",
			help: "Shows the re-encryption progress of each zone.",
			run:  listReencryptionStatus,
		},
	},
}

// Crypto runs fs crypto, which manages encryption zones.
func Crypto(ctx context.Context, e *cli.Env, args []string) int { return cryptoTool.run(ctx, e, args) }

func createEncryptionZone(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	dir, err := a.resolvePath(in.values["-path"])
	if err == nil {
		err = a.c.Admin().CreateEncryptionZone(ctx, dir, in.values["-keyName"])
	}
	if err == nil {
		err = createEncryptionZoneTrash(ctx, a, dir)
	}
	if err == nil {
		fmt.Fprintln(a.out, "Added encryption zone", in.values["-path"])
	}
	return err
}

// createEncryptionZoneTrash creates the .Trash directory of an encryption zone. A zone needs its
// own trash because files cannot be renamed out of it.
func createEncryptionZoneTrash(ctx context.Context, a *adminSession, zone string) error {
	trash := path.Join(zone, ".Trash")
	if _, err := a.c.Stat(ctx, trash); err == nil {
		return fmt.Errorf("FileAlreadyExistsException: Will not provision new trash directory "+
			"for encryption zone %s. Path already exists.", zone)
	}

	if err := a.c.Mkdirs(ctx, trash, client.MkdirsOptions{Mode: new(trashMode), NoParents: true}); err != nil {
		return err
	}

	// Set the mode explicitly, because a default ACL can restrict it.
	return a.c.SetPermission(ctx, trash, trashMode)
}

func runProvisionTrashCommand(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	pathArg := in.values["-path"]
	dir, err := a.resolvePath(pathArg)
	if err != nil {
		return err
	}

	zone, err := a.c.EncryptionZoneForPath(ctx, dir)
	switch {
	case err != nil:
		return err
	case zone == nil:
		return &exitError{cli.ExitUsage, "IllegalArgumentException: " + pathArg + " is not an encryption zone."}
	case zone.Path != dir:
		return &exitError{cli.ExitUsage, "IllegalArgumentException: " + pathArg +
			" is not the root of an encryption zone. Do you mean " + zone.Path + "?"}
	}

	if err = createEncryptionZoneTrash(ctx, a, dir); err == nil {
		fmt.Fprintln(a.out, "Created a trash directory for", pathArg)
	}
	return err
}

func listEncryptionZones(ctx context.Context, a *adminSession, _ *subcommandArgs) error {
	zones, err := a.c.Admin().EncryptionZones(ctx)
	if err != nil {
		return err
	}

	tw := tabwriter.NewWriter(a.out, 0, 8, 2, ' ', 0)
	for _, z := range zones {
		fmt.Fprintf(tw, "%s\t%s\n", z.Path, z.Key)
	}
	fmt.Fprintln(tw) // print a blank line even if there are no zones, as Hadoop does
	return tw.Flush()
}

// exitNoFile is the exit code of -getFileEncryptionInfo when the path cannot be looked up.
const exitNoFile = 3

// exitReencryptFailed is the exit code of -reencryptZone when the NameNode rejects the request.
const exitReencryptFailed = 4

func getFileEncryptionInfo(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	file, err := a.resolvePath(in.values["-path"])
	if err != nil {
		return err
	}

	status, err := a.c.Stat(ctx, file)
	switch {
	case err != nil:
		return &exitError{exitNoFile, javaExceptionPrefix(err) + cli.ErrorMessage(err)}
	case status.Encryption == nil:
		return &exitError{exitToolFailed, "No FileEncryptionInfo found for path " + in.values["-path"]}
	}

	info, suite := status.Encryption, "{name: Unknown, algorithmBlockSize: 0}"
	if name := map[uint32]string{dfs.SuiteAES: "AES", dfs.SuiteSM4: "SM4"}[info.Suite]; name != "" {
		suite = "{name: " + name + "/CTR/NoPadding, algorithmBlockSize: 16}"
	}
	fmt.Fprintf(a.out, "{cipherSuite: %s, "+
		"cryptoProtocolVersion: CryptoProtocolVersion{description='Encryption zones', "+
		"version=%d, unknownValue=null}, "+
		"edek: %x, iv: %x, keyName: %s, ezKeyVersionName: %s}\n",
		suite, info.Protocol, info.Wrapped, info.IV, info.Key, info.KeyVersion)
	return nil
}

func reencryptZone(ctx context.Context, a *adminSession, in *subcommandArgs) error {
	cancel, action := in.given["-cancel"], "START"
	if cancel == in.given["-start"] {
		return &exitError{exitToolFailed, "You must specify either [-start] or [-cancel]. "}
	}
	if cancel {
		action = "CANCEL"
	}

	zone, err := a.resolvePath(in.values["-path"])
	if err == nil {
		err = a.c.Admin().Reencrypt(ctx, zone, cancel)
	}
	if err == nil {
		fmt.Fprintf(a.out, "re-encrypt command successfully submitted for zone: %s action: %s\n",
			in.values["-path"], action)
	}
	return err
}

func listReencryptionStatus(ctx context.Context, a *adminSession, _ *subcommandArgs) error {
	zones, err := a.c.Admin().Reencryptions(ctx)
	if err != nil {
		return err
	}

	formatTime := func(ms int64) string { return time.UnixMilli(ms).Format("2006-01-02 15:04:05,000-0700") }
	tw := tabwriter.NewWriter(a.out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(tw, "Zone Name\tStatus\tEZKey Version Name\tSubmission Time\tIs Canceled?\t"+
		"Completion Time\tNumber of files re-encrypted\tNumber of failures")
	for _, zone := range zones {
		state, completed := "Submitted", "N/A"
		if zone.Completed != 0 {
			state, completed = "Completed", formatTime(zone.Completed)
		} else if zone.Running {
			state = "Processing"
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%t\t%s\t%d\t%d\n",
			zone.Path, state, zone.KeyVersion, formatTime(zone.Submitted),
			zone.Canceled, completed, zone.Files, zone.Failures)
	}
	fmt.Fprintln(tw)
	return tw.Flush()
}

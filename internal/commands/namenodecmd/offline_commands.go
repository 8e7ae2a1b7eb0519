package namenodecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"redoubt/blockstore"
	"redoubt/dfs"
	"redoubt/internal/hadoop/importer"
	"redoubt/internal/namecopy"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/prompt"
	"redoubt/internal/protocol/health"
	"redoubt/internal/shellquote"
	"redoubt/vfs"
)

// This file implements the commands that work on the directories of a stopped NameNode. They
// format the directories, bootstrap a standby, save a checkpoint, or recover a NameNode whose peers
// are lost. Existing data is moved aside only with --force, and never deleted.

// bootstrapTimeout is how long bootstrapStandby waits for an active NameNode.
const bootstrapTimeout = time.Minute

// offlineTool runs the commands that work on a stopped NameNode's directories, such as format.
type offlineTool struct {
	Program string // command that starts the NameNode, shown in hints to the user
	Flags   string // its flags that select the configuration, each after a space
	Out     io.Writer
}

// formatCommand returns a command line that runs a subcommand on the same directories.
func (t offlineTool) formatCommand(subcommand string) string {
	return t.Program + " " + subcommand + t.Flags
}

// addRecoveryAdvice appends the suggested command to a startup error that has an obvious remedy.
func (t offlineTool) addRecoveryAdvice(err error, cfg *namenode.Config) error {
	switch {
	case journal.IsUnformattedError(err) && cfg.Group != nil:
		return fmt.Errorf("%w\nOnly for the first NameNode of a new cluster, run: %s\n"+
			"To join the other NameNodes, run: %s",
			err, t.formatCommand("format"), t.formatCommand("bootstrapStandby"))
	case journal.IsUnformattedError(err):
		return fmt.Errorf("%w\nIf the cluster had files, don't format. %s\n"+
			"If %s never had a namespace, create a new cluster there with: %s",
			err, t.formatRestoreAdvice(""), strings.Join(cfg.NameDirs, ", "), t.formatCommand("format"))
	case errors.As(err, new(*journal.MissingDirError)) && errors.Is(err, iofs.ErrNotExist) && cfg.Group == nil:
		// The other directories may have only the images, or only the edit log.
		return fmt.Errorf("%w\nIf it is lost, don't format. %s", err, t.formatRestoreAdvice(""))
	case journal.NeedsRepair(err) && cfg.Group != nil && cfg.Group.Name == cfg.Group.Journal:
		return fmt.Errorf("%w\n%s", err, formatJournalNodeAdvice(cfg))
	case journal.NeedsRepair(err) && cfg.Group != nil:
		return fmt.Errorf("%w\n%s\nOnly if the others are lost too, see the possible repairs with: %s",
			err, t.formatStandbyAdvice(), t.formatCommand("recover"))
	}
	return namenode.AddRecoveryAdvice(err, cfg, t.formatCommand("recover"), anyDataNode+"\n"+anyDataNodeNote)
}

// The argument of "recover --from" in advice that knows of no DataNode, and its explanation.
const (
	anyDataNode     = "HOST:PORT"
	anyDataNodeNote = "(HOST:PORT is the IPC address of a running DataNode: rpc= in its log, with port 9867 by " +
		"default. On its own machine, its data directory will do too, unless that is an array. " +
		"To get the newest copy, list all DataNodes, separated by commas.)"
)

// formatRestoreAdvice says how to restore the namespace from the given DataNodes or volumes, or from
// any DataNode if from is "".
func (t offlineTool) formatRestoreAdvice(from string) string {
	const advice = "To restore the namespace from a DataNode's copy, run: "
	if from == "" {
		return advice + t.formatCommand("recover --from "+anyDataNode) + "\n" + anyDataNodeNote
	}
	return advice + t.formatCommand("recover --from "+shellquote.Quote(from))
}

// addLostDirAdvice appends the remedy for a lost name directory to the error that has stopped a
// standalone NameNode's edit log.
func (t offlineTool) addLostDirAdvice(err error, copies health.NameCopies) error {
	if copies.Wanted == 0 && len(copies.Held) == 0 {
		return err
	}

	var dataNodes []string
	for _, held := range copies.Held {
		dataNodes = append(dataNodes, held.DataNode)
	}
	return fmt.Errorf("%w\nFix the cause, and start the NameNode again. If its directory is lost, don't format. %s",
		err, t.formatRestoreAdvice(strings.Join(dataNodes, ",")))
}

// formatStandbyAdvice says how to replace the directories of an HA NameNode. The NameNode rejoins
// with a new Raft server ID, so it cannot vote twice in a term.
func (t offlineTool) formatStandbyAdvice() string {
	return "The other NameNodes have the whole namespace. To copy it from them, and move this NameNode's " +
		"files aside, wait until one of them is active and run: " + t.formatCommand("bootstrapStandby --force")
}

// formatJournalNodeAdvice is like formatStandbyAdvice for a JournalNode, which bootstraps itself
// whenever it starts with an empty directory.
func formatJournalNodeAdvice(cfg *namenode.Config) string {
	advice := "The NameNodes have the whole edit log. To copy it from them, make sure that both are running, " +
		"move this JournalNode's files aside, and start it again:"
	for _, dir := range cfg.NameDirs {
		aside := path.Join(dir, journal.DiscardedName) + "." + time.Now().Format("20060102-150405")
		advice += fmt.Sprintf("\n  mv %s %s",
			shellquote.Quote(path.Join(dir, "current")), shellquote.Quote(aside))
	}
	return advice
}

// reportDiscarded returns a function that prints the namespaces that were moved aside meanwhile.
func (t offlineTool) reportDiscarded(cfg *namenode.Config) func() {
	dirs := slices.Concat(cfg.NameDirs, cfg.Durable.EditsDirs)
	before := journal.ListDiscarded(cfg.FS, dirs)

	// The event and undo files of one history would pass for those of another.
	advice := fmt.Sprintf("delete it once the cluster works. To restore it instead, rename it to current, "+
		"and delete any directories %s and %s beside it", journal.EventDir, journal.UndoDir)
	if cfg.Group != nil {
		advice = "delete it once the cluster works, and never start a NameNode on it while its peers run"
	}

	return func() {
		for _, dir := range journal.ListDiscarded(cfg.FS, dirs) {
			if !slices.Contains(before, dir) {
				before = append(before, dir)
				fmt.Fprintf(t.Out, "moved the old namespace to %s: %s\n", dir, advice)
			}
		}
	}
}

// Format initializes the name directories of a new, empty cluster.
func (t offlineTool) Format(cfg *namenode.Config, clusterID string, force bool) error {
	defer t.reportDiscarded(cfg)()

	dirs, edits := cfg.NameDirs, cfg.Durable.EditsDirs
	printFormatted := func(info dfs.ClusterInfo) {
		isNameDir := func(dir string) bool { return slices.Contains(dirs, dir) }
		editsOnly := slices.DeleteFunc(slices.Clone(edits), isNameDir)
		for _, dir := range slices.Concat(dirs, editsOnly) {
			fmt.Fprintf(t.Out, "formatted %s for cluster %s, block pool %s\n", dir, info.ClusterID, info.PoolID)
		}
	}
	_, err := namenode.FormatWithCallback(cfg.FS, dirs, edits, clusterID, force, printFormatted)
	return err
}

// formatKeepFilesHint says how to keep the files of DataNodes; from is as in formatRestoreAdvice.
func (t offlineTool) formatKeepFilesHint(from string) string {
	return "  To keep their files, don't format: start the NameNode with its old directory (dfs.namenode.name.dir).\n" +
		"  That directory may be lost. " + strings.ReplaceAll(t.formatRestoreAdvice(from), "\n", "\n  ") + "\n"
}

// WarnOfLocalBlocks prints a warning for each local DataNode volume that holds blocks or a copy of
// a namespace, because formatting the NameNode orphans them.
func (t offlineTool) WarnOfLocalBlocks(fs vfs.FS, volumes []string) {
	for _, dir := range volumes {
		cluster, blocks, err := blockstore.InspectVolume(fs, dir)
		copies, _ := namecopy.ListDirsOfVolume(fs, dir) // an unreadable volume is the DataNode's to report
		if len(copies) == 0 && (err != nil || blocks == 0) {
			continue
		}

		var from, andCopy, lastCopy string
		if len(copies) > 0 {
			from, andCopy = dir, ", and a copy of its namespace"
			lastCopy = " That deletes the copy too, which may be the only one."
		}
		fmt.Fprintf(t.Out, "WARNING: %s holds %d blocks of cluster %s%s. "+
			"The DataNode will refuse to serve a new cluster from there.\n%s"+
			"  To discard them, remove %[1]s/current before the DataNode starts.%[6]s\n",
			dir, blocks, cmp.Or(cluster, "(unknown)"), andCopy, t.formatKeepFilesHint(from), lastCopy)
	}
}

// ConfirmReformat asks the user whether to erase the name directories. It uses Hadoop's prompt,
// which scripts expect. It returns false if the directories are empty or input ends.
func (t offlineTool) ConfirmReformat(ctx context.Context, cfg *namenode.Config, in io.Reader) (bool, error) {
	empty, err := journal.NeedsFormat(cfg.FS, cfg.NameDirs, cfg.Durable.EditsDirs)
	if empty || err != nil {
		return false, err
	}

	for range prompt.MaxAttempts {
		fmt.Fprintf(t.Out, "Re-format filesystem in Storage Directory %s ? "+
			"All files of the cluster are lost then. (Y or N) ", strings.Join(cfg.NameDirs, ", "))
		answer, err := prompt.ReadAnswer(ctx, in)
		if err != nil {
			fmt.Fprintln(t.Out)
			return false, ctx.Err()
		}

		switch answer = strings.ToLower(answer); answer {
		case "y", "yes":
			return true, nil
		case "n", "no":
			return false, nil
		default:
			fmt.Fprintln(t.Out, "Invalid input:", answer)
		}
	}
	return false, nil
}

// FormatIfEmpty initializes the name directories if none holds a namespace. It formats a new
// cluster, or bootstraps a standby if another NameNode creates the cluster.
func (t offlineTool) FormatIfEmpty(ctx context.Context, cfg *namenode.Config) error {
	empty, err := journal.NeedsFormat(cfg.FS, cfg.NameDirs, cfg.Durable.EditsDirs)
	if err != nil || !empty {
		return err
	}
	if namenode.IsRollingBack(cfg) {
		return nil // startup completes the rollback
	}

	if err := checkNameDirsUnused(cfg); err != nil {
		if cfg.Group != nil && len(journal.ListDiscarded(cfg.FS, cfg.NameDirs)) > 0 {
			// The NameNode was interrupted while it joined a new Raft group.
			return t.bootstrapFromActive(ctx, cfg, *cfg.Group)
		}
		return err
	}

	if cfg.Group != nil {
		founder, err := ha.DiscoverGroup(ctx, *cfg.Group)
		if err != nil {
			return err
		}
		if !founder {
			return t.bootstrapFromActive(ctx, cfg, *cfg.Group)
		}
	}

	err = t.Format(cfg, "", false)
	if dfs.Is(err, dfs.AlreadyExists) {
		return nil // the directories are not empty; NameNode startup checks them
	}
	if err == nil && cfg.Group == nil {
		// A container that has lost its volume gets here too.
		fmt.Fprintf(t.Out, "This is a new, empty cluster. If it had files before, stop the NameNode. %s\n",
			t.formatRestoreAdvice(""))
	}
	return err
}

// checkNameDirsUnused returns an error if a name directory contains unrelated files, which suggests
// that the wrong volume is mounted. It ignores hidden files, lost+found and files left by an
// earlier start of the NameNode.
func checkNameDirsUnused(cfg *namenode.Config) error {
	ownNames := []string{"current", "in_use.lock", "logs", "lost+found", importer.MarkerFile}
	dirs := slices.Concat(cfg.NameDirs, cfg.Durable.EditsDirs)
	for _, dir := range dirs {
		entries, _ := cfg.FS.ReadDir(dir) // ignore errors: formatting reports an unreadable directory
		for _, entry := range entries {
			holdsConfiguredDir := slices.ContainsFunc(dirs, func(other string) bool {
				return strings.HasPrefix(path.Clean(other)+"/", path.Join(dir, entry.Name)+"/")
			})
			isDiscarded := strings.HasPrefix(entry.Name, journal.DiscardedName+".")
			isHidden := strings.HasPrefix(entry.Name, ".")
			if !holdsConfiguredDir && !isDiscarded && !isHidden && !slices.Contains(ownNames, entry.Name) {
				return fmt.Errorf("name directory %s is not empty: it holds %s. "+
					"It was left unchanged: choose an empty directory", dir, entry.Name)
			}
		}
	}
	return nil
}

// BootstrapStandby initializes the directories of a NameNode that is to join an HA cluster. The
// NameNode receives the namespace later, when it starts.
func (t offlineTool) BootstrapStandby(ctx context.Context, cfg *namenode.Config, force bool) error {
	if cfg.Group == nil {
		return fmt.Errorf("only one NameNode is configured: list the others in dfs.ha.namenodes.NAME, "+
			"or create a new cluster with: %s", t.formatCommand("format"))
	}
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()

	if force {
		// In HDFS, one NameNode rolls an upgrade back, and the others run this command.
		report := t.reportDiscarded(cfg)
		if isRollback, err := namenode.JoinRollback(ctx, cfg); isRollback || err != nil {
			report()
			if err == nil {
				fmt.Fprintf(t.Out, "The upgrade is rolled back. "+
					"To join the HA cluster, start this NameNode with: %s\n", t.formatCommand("run"))
			}
			return err
		}
	}

	opt := *cfg.Group
	opt.Overwrite = force
	opt.OnWait = func(reason string) {
		if reason != "" {
			fmt.Fprintf(t.Out, "Waiting up to %.0f s for an active NameNode\n", bootstrapTimeout.Seconds())
		}
	}
	if err := t.bootstrapFromActive(ctx, cfg, opt); err != nil {
		return err
	}
	fmt.Fprintf(t.Out, "To join the HA cluster, start it with: %s\n", t.formatCommand("run"))
	return nil
}

// bootstrapFromActive waits for an active NameNode and initializes a new standby's directories.
func (t offlineTool) bootstrapFromActive(ctx context.Context, cfg *namenode.Config, opt ha.Options) error {
	defer t.reportDiscarded(cfg)()

	target := resolveImportTarget(cfg)
	if err := target.Prepare(); err != nil {
		return err
	}
	cluster, err := ha.Bootstrap(ctx, cfg.FS, target.NameDirs, target.EditsDirs, opt)
	if dfs.Is(err, dfs.AlreadyExists) {
		return fmt.Errorf("%w\nNothing was changed. To move the data there aside: %s",
			err, t.formatCommand("bootstrapStandby --force"))
	}
	if err == nil {
		_, err = target.Commit(t.Out)
	}
	if err != nil {
		return err
	}

	fmt.Fprintf(t.Out, "%s is ready for NameNode %s of cluster %s, block pool %s\n",
		strings.Join(cfg.NameDirs, ", "), cfg.Group.Name, cluster.ClusterID, cluster.PoolID)
	return nil
}

// Checkpoint loads the namespace of a stopped NameNode and saves a new fsimage, so that the next
// startup replays fewer edits. It opens no ports.
func (t offlineTool) Checkpoint(ctx context.Context, cfg namenode.Config) error {
	cfg.Durable.Offline = true
	nn, err := namenode.Start(ctx, cfg)
	if err != nil {
		return t.addRecoveryAdvice(err, &cfg)
	}

	txid := nn.LastTxID()
	if err := nn.Close(); err != nil {
		return err
	}
	fmt.Fprintf(t.Out, "checkpoint of %s at transaction %d\n", strings.Join(cfg.NameDirs, ", "), txid)
	return nil
}

// These values of "namenode recover --choice" make a NameNode found a new Raft group without its
// peers, from its own state or from its rollback image.
const (
	leaveGroupChoice    = "leave-group"
	rollbackAloneChoice = "rollback-alone"
)

const leaveGroupPrompt = `
This NameNode is part of an HA cluster. If a majority of its Raft group is permanently lost, and only then:

  --choice %s
    continue with this NameNode's state, as the first peer of a new Raft group
    loses: edits that the lost NameNodes acknowledged and this one had not received. Whether there are any cannot be determined
    the others must never restart with their directories: reinitialize those with bootstrapStandby --force

`

// Recover implements "namenode recover". For an HA NameNode, one repair is to leave the Raft group.
func (t offlineTool) Recover(ctx context.Context, cfg namenode.Config, choice string, in io.Reader) error {
	repairer := journal.Repairer{
		FS:           cfg.FS,
		Names:        cfg.NameDirs,
		Edits:        cfg.Durable.EditsDirs,
		InitialState: namenode.InitialState,
	}
	if cfg.Group == nil {
		repairer.Advice = "A copy may have edits that these directories lack or cannot read. " + t.formatRestoreAdvice("")
		repairer.AdvisesAlways = true
		return journal.RunRecoveryTool(ctx, repairer, choice, in, t.Out)
	}

	repairer.Advice = t.formatStandbyAdvice() +
		"\nThat loses nothing. Repair the files here only if the other NameNodes are lost."
	if choice != leaveGroupChoice && choice != rollbackAloneChoice {
		if err := journal.RunRecoveryTool(ctx, repairer, choice, in, t.Out); err != nil || choice != "" {
			return err
		}

		fmt.Fprintf(t.Out, leaveGroupPrompt+"Type %[1]s to do that now (empty: cancel) ", leaveGroupChoice)
		answer, _ := prompt.ReadAnswer(ctx, in) // no answer cancels
		if answer != leaveGroupChoice {
			fmt.Fprintln(t.Out, "Nothing was changed.")
			return ctx.Err()
		}
		choice = leaveGroupChoice
	}

	// Both choices found a new Raft group, so no peer of the old group may be running.
	alive, err := ha.RunningPeers(ctx, *cfg.Group)
	if err != nil {
		return err
	}
	if len(alive) > 0 {
		return dfs.Errorf(dfs.IllegalState, "still running: %s. "+
			"Stop them first: there must never be two Raft groups in one cluster", strings.Join(alive, ", "))
	}

	if choice == rollbackAloneChoice {
		defer t.reportDiscarded(&cfg)()
		cfg = cfg.WithDefaults()
		err = namenode.RollBackAlone(&cfg)
	} else {
		err = t.leaveGroup(ctx, cfg)
	}
	if err != nil {
		return errors.Join(errors.New("the NameNode did not leave the Raft group"), err)
	}

	fmt.Fprintf(t.Out, "%s: done. This NameNode bootstraps a new Raft group when it starts; "+
		"reinitialize the others with: %s bootstrapStandby --force\n", choice, t.Program)
	return nil
}

// leaveGroup makes a stopped NameNode the founder of a new Raft group. It then saves an image that
// belongs to no group, so that the NameNode can also start without HA.
func (t offlineTool) leaveGroup(ctx context.Context, cfg namenode.Config) error {
	report, err := journal.Inspect(cfg.FS, cfg.NameDirs, cfg.Durable.EditsDirs...)
	switch {
	case err != nil:
		return err
	case !report.Recoverable:
		return fmt.Errorf("%s\nFirst choose a repair with: %s", report.Problem, t.formatCommand("recover"))
	case report.LastDurable == 0:
		return errors.New("it has never received the namespace, so the new group would be empty. " +
			"Choose another NameNode")
	}

	if err := ha.LeaveGroup(cfg.FS, cfg.NameDirs, cfg.Durable.EditsDirs, cfg.Group.Name); err != nil {
		return err
	}
	cfg.Group, cfg.Durable.LeaveGroup = nil, true
	return t.Checkpoint(ctx, cfg)
}

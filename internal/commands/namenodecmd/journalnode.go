package namenodecmd

import (
	"context"

	"redoubt/internal/commands/program"
	"redoubt/internal/config/nnconfig"
	"redoubt/internal/namenode/server"
)

// runJournalNode runs a JournalNode. In a cluster with two NameNodes, one JournalNode is the third
// Raft voter. Any other JournalNode is not needed and stays idle.
func runJournalNode(ctx context.Context, a *program.App, args []string, onStarted func(*server.Server)) int {
	flags := a.NewFlagSet("journalnode",
		"Runs a JournalNode until Ctrl-C or SIGTERM. In a cluster with two NameNodes, one\n"+
			"JournalNode is the third Raft voter and stores the edit log in\n"+
			"dfs.journalnode.edits.dir. Additional JournalNodes stay idle.")
	newLog := a.AddLogFlags(flags)
	rollBack := addRollingUpgradeFlag(flags)
	conf, code, done := a.ParseFlagsAndLoadConfig(flags, args, nnconfig.JournalNodeSettings)
	if done {
		return code
	}
	log, err := newLog()
	if err != nil {
		return a.ReportFailure("journalnode", err, program.ExitUsage)
	}

	idle, err := nnconfig.IdleJournalNodeConfig(conf)
	if err != nil {
		return a.ReportFailure("journalnode", err, program.ExitUsage)
	}
	if idle != nil {
		log.Info("this JournalNode is not needed and stays idle", "reason", idle.Reason)
		ready := func() {
			if onStarted != nil {
				onStarted(nil)
			}
		}
		if err := idle.Run(ctx, ready); err != nil {
			return a.ReportFailure("journalnode", program.AddPortInUseHint(err), program.ExitFailed)
		}
		return program.ExitOK
	}

	cfg, err := nnconfig.ServerConfig(conf, log.Logger)
	if err != nil {
		return a.ReportFailure("journalnode", err, program.ExitUsage)
	}
	cfg.Inside.Log = log
	cfg.NameNode.RollBackUpgrade = *rollBack
	conf.LogWarnings(log.Logger)
	conf.LogDataDirs(log.Logger, "dfs.journalnode.edits.dir")

	if onStarted == nil || !isUnformatted(&cfg.NameNode) {
		return serveNameNode(ctx, a, conf, cfg, true, onStarted)
	}

	// Report readiness before waiting for a NameNode, because scripts start the NameNodes only
	// after the JournalNodes are up.
	cfg.Prepare = func(context.Context) error {
		onStarted(nil)
		return nil
	}
	return serveNameNode(ctx, a, conf, cfg, true, nil)
}

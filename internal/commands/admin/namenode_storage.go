package admin

import (
	"cmp"
	"context"
	"fmt"

	"redoubt/client"
	"redoubt/internal/commands/cli"
)

func saveNamespace(ctx context.Context, a *adminSession, args []string) error {
	// The NameNode skips the checkpoint if the last one is within this time window and transaction
	// gap. Zero values force a checkpoint.
	var window, gap int64
	if len(args) == 1 && args[0] == "-beforeShutdown" {
		// Skip the checkpoint if the last one is recent (under 3 hours and 3 million transactions
		// ago), because replaying those edits is faster.
		window, gap = 10800, 3000000
		fmt.Fprintf(a.out, "Do checkpoint if necessary before stopping namenode. The time window is %d seconds, and the transaction gap is %d\n", window, gap)
	}
	return a.forEachNameNode(ctx, "Save namespace", func(ctx context.Context, c *client.Client, at string) (string, error) {
		saved, err := c.Admin().SaveNamespace(ctx, window, gap)
		switch {
		case saved:
			return "Save namespace successful" + prefixIfNonEmpty(" for ", at), err
		case at == "":
			at = "(not saving namespace)."
		default:
			at = "for " + at
		}
		return "No extra checkpoint has been made " + at, err
	})
}

func rollEdits(ctx context.Context, a *adminSession, _ []string) error {
	tx, err := a.c.Admin().RollEdits(ctx)
	if err == nil {
		fmt.Fprintf(a.out, "Successfully rolled edit logs.\nNew segment starts at txid %d\n", tx)
	}
	return err
}

func restoreFailedStorage(ctx context.Context, a *adminSession, args []string) error {
	switch args[0] {
	case "true", "false", "check":
	default:
		return cli.Usagef("restoreFailedStorage valid args are true|false|check")
	}
	return a.forEachNameNode(ctx, "restoreFailedStorage", func(ctx context.Context, c *client.Client, at string) (string, error) {
		on, err := c.Admin().RestoreFailedStorage(ctx, args[0])
		return fmt.Sprintf("restoreFailedStorage is set to %t", on) + prefixIfNonEmpty(" for ", at), err
	})
}

func queryOrFinalizeUpgrade(ctx context.Context, a *adminSession, args []string) error {
	switch args[0] {
	case "query":
		return a.forEachNameNode(ctx, "Getting upgrade status", func(ctx context.Context, c *client.Client, at string) (string, error) {
			done, err := c.Admin().UpgradeFinalized(ctx)
			return map[bool]string{true: "Upgrade finalized", false: "Upgrade not finalized"}[done] + prefixIfNonEmpty(" for ", at), err
		})
	case "finalize":
		return finalizeUpgrade(ctx, a, nil)
	}
	return errShowUsageAndSucceed
}

func finalizeUpgrade(ctx context.Context, a *adminSession, _ []string) error {
	return a.forEachNameNode(ctx, "Finalize upgrade", func(ctx context.Context, c *client.Client, at string) (string, error) {
		return "Finalize upgrade successful" + prefixIfNonEmpty(" for ", at), c.Admin().FinalizeUpgrade(ctx)
	})
}

func metaSave(ctx context.Context, a *adminSession, args []string) error {
	return a.forEachNameNode(ctx, "metasave", func(ctx context.Context, c *client.Client, at string) (string, error) {
		at = cmp.Or(at, a.uri)
		return fmt.Sprintf("Created metasave file %s in the log directory of namenode %s", args[0], at), c.Admin().MetaSave(ctx, args[0])
	})
}

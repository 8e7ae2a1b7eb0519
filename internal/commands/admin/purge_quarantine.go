package admin

import (
	"context"
	"fmt"

	"redoubt/internal/wire/control"
)

// purgeQuarantine runs dfsadmin -purgeQuarantine.
func purgeQuarantine(ctx context.Context, a *adminSession, args []string) error {
	return a.forEachRAIDDataNode(ctx, args, func(node raidDataNode) error {
		reply, err := node.admin.PurgeQuarantine(ctx, &control.PurgeQuarantineRequest{})
		if err != nil {
			return err
		}

		fmt.Fprintf(a.out, "DataNode %s: freed %s.\n", node.name, formatBytes(reply.Freed))
		if reply.Kept > 0 {
			fmt.Fprintf(a.out, "  Kept %s that may still be needed: "+
				"for blocks that are open, missing, unproven or not\n"+
				"  yet verified, or until safe mode or an upgrade ends. See fs status.\n",
				formatBytes(reply.Kept))
		}
		return nil
	})
}

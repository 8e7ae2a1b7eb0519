package admin

import (
	"context"
	"fmt"

	"redoubt/internal/commands/cli"
	"redoubt/internal/wire/control"
)

func setPublicAddress(ctx context.Context, a *adminSession, args []string) error {
	if len(a.nodes) != 1 {
		return cli.Usagef("Each NameNode has its own public address: "+
			"name one with -fs, as in -fs hdfs://%s", a.nodes[0])
	}

	_, err := cli.CallNameNode(a.Env, a.nodes[0], func(c *control.AdminClient) (struct{}, error) {
		return struct{}{}, c.SetPublicAddress(ctx, args[0])
	})
	if err != nil {
		return err
	}

	fmt.Fprintf(a.out, "External clients are now directed to %s\n", args[0])
	return nil
}

package admin

import (
	"context"
	"fmt"

	"redoubt/client"
	"redoubt/internal/commands/cli"
)

// Groups runs the "fs groups" command, which asks the NameNode which groups users belong to.
func Groups(ctx context.Context, e *cli.Env, args []string) int {
	e, args, err := e.ParseGenericOptions(args)
	if err == nil && len(args) > 0 && (args[0] == "--help" || args[0] == "-help") {
		fmt.Fprintln(e.Stdout, "Usage: fs groups [generic options] [username ...]")
		fmt.Fprintln(e.Stdout, "Prints the groups of the given users, or of the current user.")
		return 0
	}

	var c *client.Client
	if err == nil {
		c, err = e.OpenDefaultClient()
	}
	if err != nil {
		e.PrintError("groups", err)
		return cli.ExitUsage
	}
	defer c.Close()

	if len(args) == 0 {
		args = []string{e.User}
	}
	for _, user := range args {
		groups, err := c.Groups(ctx, user)
		if ctx.Err() != nil {
			return cli.ExitInterrupted
		}
		if err != nil {
			e.PrintError("groups", err)
			return cli.ExitUsage
		}

		fmt.Fprintf(e.Stdout, "%s :", user)
		for _, group := range groups {
			fmt.Fprintf(e.Stdout, " %s", group)
		}
		fmt.Fprintln(e.Stdout)
	}
	return 0
}

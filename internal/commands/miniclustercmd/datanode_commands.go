package miniclustercmd

import (
	"context"
	"fmt"
	"strings"

	"redoubt/internal/minicluster"
)

// executeCommand executes one line of --commands and returns its answer, which may be empty.
func (o *options) executeCommand(ctx context.Context, c *minicluster.Cluster, words []string) (string, error) {
	switch name, args := words[0], words[1:]; {
	case name == "add" && len(args) <= 1:
		i, err := c.AddDataNode(ctx, strings.Join(args, ""))
		return fmt.Sprint("dn", i+1), err

	case name == "describe" && len(args) == 1:
		node, err := o.lookupNode(c, args[0])
		if err != nil {
			return "", err
		}
		return node.DescribeDataNode()

	case name == "start" && len(args) == 2 && args[1] == "same-ports":
		node, err := o.lookupNode(c, args[0])
		if err != nil {
			return "", err
		}
		return "", node.StartOnSamePorts(ctx)
	}
	return "", o.executeFaultCommand(ctx, c, words)
}

package miniclustercmd

import (
	"bufio"
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"

	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
)

// faultCommandsHelp lists the fault injection commands that "fs minicluster --commands" reads from
// standard input, one per line. Each gets a one-line response: "ok", "ok: " and an answer, or
// "error: " and the reason.
const faultCommandsHelp = `  kill | stop | start | restart | pause | resume NODE
  powercut NODE (kill it and discard unsynced data, with --in-memory)
  powercut all | start all
  disconnect | reconnect NODE (its network)
  unplug | plug NODE (its first disk)
  corrupt PATH [BLOCK]
  add [RACK] (start another DataNode)
  start NODE same-ports | describe NODE (a DataNode's ID and ports)
  settle (wait until all blocks are repaired)
  status (show the state of each node) | help
  NODE is nn1, dn1, dn2, ...`

// serveFaultInjectionCommands executes commands from standard input until EOF. Nothing waits for it
// to return, so a blocked read does not delay the program's exit.
func serveFaultInjectionCommands(ctx context.Context, e *cli.Env, c *minicluster.Cluster, o *options) {
	lines := bufio.NewScanner(e.Stdin)
	lines.Buffer(nil, math.MaxInt) // a long line must get a response too
	for lines.Scan() {
		words := strings.Fields(lines.Text())
		if len(words) == 0 {
			continue
		}

		response := "ok"
		if words[0] == "help" {
			response += ": " + listFaultCommands()
		} else if words[0] == "status" {
			response += ": " + o.describeNodes(c)
		} else if answer, err := o.executeCommand(ctx, c, words); err != nil {
			reason := strings.TrimPrefix(err.Error(), "minicluster: ")
			response = "error: " + strings.ReplaceAll(reason, "\n", "; ")
		} else if answer != "" {
			response += ": " + answer
		}
		fmt.Fprintln(e.Stdout, response)
	}
}

func listFaultCommands() string {
	return strings.ReplaceAll(strings.TrimSpace(faultCommandsHelp), "\n  ", "; ")
}

// describeNodes returns the state of each node, such as "nn1 active, dn1 running, dn2 stopped".
func (o *options) describeNodes(c *minicluster.Cluster) string {
	var states []string
	add := func(name string, i int, node *minicluster.Node, state string) {
		if !node.IsRunning() {
			state = "stopped"
		} else if !node.Link().IsReachable() {
			state = "unreachable"
		}
		states = append(states, fmt.Sprint(name, i+1, " ", state))
	}

	for i := range o.cfg.NameNodes {
		state := "standby"
		if i == c.Leader() {
			state = "active"
		}
		add("nn", i, c.NameNodeHandle(i), state)
	}
	for i := range c.DataNodeCount() {
		add("dn", i, c.DataNodeHandle(i), "running")
	}
	return strings.Join(states, ", ")
}

func (o *options) executeFaultCommand(ctx context.Context, c *minicluster.Cluster, words []string) error {
	name := words[0]
	switch strings.Join(words, " ") {
	case "settle":
		return c.WaitForRedundancy(ctx)
	case "powercut all":
		return c.CutPower()
	case "start all":
		return c.StartAll(ctx)
	}

	switch {
	case name == "corrupt" && len(words) == 2:
		return c.CorruptBlock(ctx, words[1], 0)
	case name == "corrupt" && len(words) == 3:
		block, err := strconv.Atoi(words[2])
		if err != nil {
			return fmt.Errorf("block %q: want its index in the file, starting at 0", words[2])
		}
		return c.CorruptBlock(ctx, words[1], block)
	}

	// Each of the remaining commands acts on one node.
	action := map[string]func(*minicluster.Node) error{
		"kill": func(n *minicluster.Node) error {
			n.Kill()
			return nil
		},
		"pause": func(n *minicluster.Node) error {
			n.Pause()
			return nil
		},
		"resume": func(n *minicluster.Node) error {
			n.Resume()
			return nil
		},
		"disconnect": func(n *minicluster.Node) error {
			n.Link().Disconnect()
			return nil
		},
		"reconnect": func(n *minicluster.Node) error {
			n.Link().Reconnect()
			return nil
		},
		"unplug": func(n *minicluster.Node) error {
			n.Disk(0).Unplug()
			return nil
		},
		"plug": func(n *minicluster.Node) error {
			n.Disk(0).Plug()
			return nil
		},
		"powercut": (*minicluster.Node).CutPower,
		"stop":     (*minicluster.Node).Stop,
		"start":    func(n *minicluster.Node) error { return n.Start(ctx) },
		"restart":  func(n *minicluster.Node) error { return n.Restart(ctx) },
	}[name]
	if action == nil || len(words) != 2 {
		return fmt.Errorf("%q is not one of: %s", strings.Join(words, " "), listFaultCommands())
	}

	node, err := o.lookupNode(c, words[1])
	if err != nil {
		return err
	}
	return action(node)
}

// lookupNode returns the named node: nn1 is the first NameNode, dn1 the first DataNode.
func (o *options) lookupNode(c *minicluster.Cluster, name string) (*minicluster.Node, error) {
	kinds := map[string]struct {
		count int
		node  func(int) *minicluster.Node
	}{
		"nn": {o.cfg.NameNodes, c.NameNodeHandle},
		"dn": {c.DataNodeCount(), c.DataNodeHandle},
	}
	for prefix, kind := range kinds {
		number, ok := strings.CutPrefix(name, prefix)
		if i, err := strconv.Atoi(number); ok && err == nil && 1 <= i && i <= kind.count {
			return kind.node(i - 1), nil
		}
	}

	return nil, fmt.Errorf("unknown node %s: NameNodes are nn1 to nn%d, DataNodes dn1 to dn%d",
		name, o.cfg.NameNodes, c.DataNodeCount())
}

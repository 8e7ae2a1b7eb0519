package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/commands/cli"
)

// javaDateLayout is the format of Java's Date.toString.
const javaDateLayout = "Mon Jan 02 15:04:05 MST 2006"

// runReconfigCommand starts a reconfiguration of a server, prints its status, or lists the
// reconfigurable properties. The address "livenodes" selects all live DataNodes.
func runReconfigCommand(ctx context.Context, a *adminSession, args []string) error {
	nodeType := args[0]
	addr := args[1]
	operation := args[2]
	isNameNode := strings.EqualFold(nodeType, "namenode")
	if !isNameNode && !strings.EqualFold(nodeType, "datanode") {
		return &exitError{cli.ExitFailed, "Node type " + nodeType + " does not support reconfiguration."}
	}

	operations := map[string]func(context.Context, *client.Node, string, bool) (string, error){
		"start":      startReconfig,
		"status":     getReconfigStatus,
		"properties": listReconfigurableProperties,
	}
	do := operations[strings.ToLower(operation)]
	if do == nil {
		return &exitError{cli.ExitUsage, "Unknown operation: " + operation}
	}

	if !isNameNode && strings.EqualFold(addr, "livenodes") && !strings.EqualFold(operation, "properties") {
		return a.reconfigLiveNodes(ctx, operation, do)
	}

	node, err := a.newNodeAdminClient(addr)
	if !isNameNode {
		node, err = a.newDataNodeAdminClient(ctx, addr)
	}
	if err != nil {
		return err
	}

	text, err := do(ctx, node, addr, isNameNode)
	if err != nil {
		activities := map[string]string{"start": "reconfiguring", "status": "reloading configuration"}
		doing := cmp.Or(activities[strings.ToLower(operation)], "listing properties")
		reason := strings.TrimSuffix(cli.ErrorMessage(err), ".")
		return &exitError{cli.ExitFailed, fmt.Sprintf("Node [%s] %s: %s.", addr, doing, reason)}
	}
	fmt.Fprint(a.out, text)
	return nil
}

// reconfigLiveNodes runs a reconfiguration operation on all live DataNodes concurrently.
func (a *adminSession) reconfigLiveNodes(
	ctx context.Context, operation string,
	do func(context.Context, *client.Node, string, bool) (string, error),
) error {
	nodes, err := a.c.Admin().DataNodeReport(ctx, dfs.ReportLive)
	if err != nil {
		return err
	}

	texts, errs := make([]string, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i := range nodes {
		wg.Go(func() {
			addr := fmt.Sprintf("%s:%d", nodes[i].IP, nodes[i].IPCPort)
			texts[i], errs[i] = do(ctx, a.c.Admin().Node(addr), addr, false)
			if errs[i] != nil {
				errs[i] = fmt.Errorf("Node [%s]: %s", addr, cli.ErrorMessage(errs[i]))
			}
		})
	}
	wg.Wait()

	failed := 0
	for i, text := range texts {
		fmt.Fprint(a.out, text)
		if errs[i] != nil {
			failed++
		}
	}

	doing := "Starting of reconfiguration task"
	if strings.EqualFold(operation, "status") {
		doing = "Retrieval of reconfiguration status"
	}
	fmt.Fprintf(a.out, "%s successful on %d nodes, failed on %d nodes.\n", doing, len(nodes)-failed, failed)
	return errors.Join(errs...)
}

func startReconfig(ctx context.Context, n *client.Node, addr string, isNameNode bool) (string, error) {
	return fmt.Sprintf("Started reconfiguration task on node [%s].\n", addr), n.Reconfigure(ctx, isNameNode)
}

func listReconfigurableProperties(
	ctx context.Context, n *client.Node, addr string, isNameNode bool,
) (string, error) {
	names, err := n.ReconfigurableProperties(ctx, isNameNode)
	return fmt.Sprintf("Node [%s] Reconfigurable properties:\n%s\n", addr, strings.Join(names, "\n")), err
}

func getReconfigStatus(ctx context.Context, n *client.Node, addr string, isNameNode bool) (string, error) {
	status, err := n.ReconfigurationStatus(ctx, isNameNode)
	if err != nil {
		return "", err
	}

	var text strings.Builder
	fmt.Fprintf(&text, "Reconfiguring status for node [%s]: ", addr)
	switch {
	case status.Started.IsZero():
		text.WriteString("no task was found.\n")
	case status.Ended.IsZero():
		fmt.Fprintf(&text, "started at %s and is still running.\n", status.Started.Format(javaDateLayout))
	default:
		fmt.Fprintf(&text, "started at %s and finished at %s.\n",
			status.Started.Format(javaDateLayout), status.Ended.Format(javaDateLayout))
	}

	for _, change := range status.Changes {
		outcome, newValue := "SUCCESS: Changed", change.New
		if change.Err != "" {
			outcome = "FAILED: Change"
		}
		if change.Unset {
			newValue = "default"
		}
		fmt.Fprintf(&text, "%s property %s\n\tFrom: %q\n\tTo: %q\n", outcome, change.Name, change.Old, newValue)
		if change.Err != "" {
			fmt.Fprintf(&text, "\tError: %s.\n", change.Err)
		}
	}
	return text.String(), nil
}

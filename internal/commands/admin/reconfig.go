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
	kind := args[0]
	where := args[1]
	what := args[2]
	nameNode := strings.EqualFold(kind, "namenode")
	if !nameNode && !strings.EqualFold(kind, "datanode") {
		return &exitError{cli.ExitFailed, "Node type " + kind + " does not support reconfiguration."}
	}
	do := map[string]func(context.Context, *client.Node, string, bool) (string, error){
		"start": startReconfig, "status": getReconfigStatus, "properties": listReconfigurableProperties}[strings.ToLower(what)]
	if do == nil {
		return &exitError{cli.ExitUsage, "Unknown operation: " + what}
	}
	if !nameNode && strings.EqualFold(where, "livenodes") && !strings.EqualFold(what, "properties") {
		return a.reconfigLiveNodes(ctx, what, do)
	}
	n, err := a.newNodeAdminClient(where)
	if !nameNode {
		n, err = a.newDataNodeAdminClient(ctx, where)
	}
	if err != nil {
		return err
	}
	text, err := do(ctx, n, where, nameNode)
	if err != nil {
		doing := map[string]string{"start": "reconfiguring", "status": "reloading configuration"}[strings.ToLower(what)]
		doing = cmp.Or(doing, "listing properties")
		return &exitError{cli.ExitFailed, fmt.Sprintf("Node [%s] %s: %s.", where, doing, strings.TrimSuffix(cli.ErrorMessage(err), "."))}
	}
	fmt.Fprint(a.out, text)
	return nil
}

// reconfigLiveNodes runs a reconfiguration operation on all live DataNodes concurrently.
func (a *adminSession) reconfigLiveNodes(ctx context.Context, operation string, do func(context.Context, *client.Node, string, bool) (string, error)) error {
	nodes, err := a.c.Admin().DataNodeReport(ctx, dfs.ReportLive)
	if err != nil {
		return err
	}
	texts, errs := make([]string, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i := range nodes {
		wg.Go(func() {
			at := fmt.Sprintf("%s:%d", nodes[i].IP, nodes[i].IPCPort)
			if texts[i], errs[i] = do(ctx, a.c.Admin().Node(at), at, false); errs[i] != nil {
				errs[i] = fmt.Errorf("Node [%s]: %s", at, cli.ErrorMessage(errs[i]))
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

func listReconfigurableProperties(ctx context.Context, n *client.Node, addr string, isNameNode bool) (string, error) {
	names, err := n.ReconfigurableProperties(ctx, isNameNode)
	return fmt.Sprintf("Node [%s] Reconfigurable properties:\n%s\n", addr, strings.Join(names, "\n")), err
}

func getReconfigStatus(ctx context.Context, n *client.Node, addr string, isNameNode bool) (string, error) {
	r, err := n.ReconfigurationStatus(ctx, isNameNode)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Reconfiguring status for node [%s]: ", addr)
	switch {
	case r.Started.IsZero():
		b.WriteString("no task was found.\n")
	case r.Ended.IsZero():
		fmt.Fprintf(&b, "started at %s and is still running.\n", r.Started.Format(javaDateLayout))
	default:
		fmt.Fprintf(&b, "started at %s and finished at %s.\n", r.Started.Format(javaDateLayout), r.Ended.Format(javaDateLayout))
	}
	for _, c := range r.Changes {
		outcome, to := "SUCCESS: Changed", c.New
		if c.Err != "" {
			outcome = "FAILED: Change"
		}
		if c.Unset {
			to = "default"
		}
		fmt.Fprintf(&b, "%s property %s\n\tFrom: %q\n\tTo: %q\n", outcome, c.Name, c.Old, to)
		if c.Err != "" {
			fmt.Fprintf(&b, "\tError: %s.\n", c.Err)
		}
	}
	return b.String(), nil
}

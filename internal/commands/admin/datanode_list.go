package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"redoubt/client"
	"redoubt/dfs"
)

func refreshNodes(ctx context.Context, a *adminSession, _ []string) error {
	return a.forEachNameNode(ctx, "Refresh nodes", func(ctx context.Context, c *client.Client, at string) (string, error) {
		return "Refresh nodes successful" + prefixIfNonEmpty(" for ", at), c.Admin().RefreshNodes(ctx)
	})
}

// printTopology prints the DataNodes of each rack, including dead ones, with their admin states.
func printTopology(ctx context.Context, a *adminSession, _ []string) error {
	nodes, err := a.c.Admin().DataNodeReport(ctx, dfs.ReportAll)
	if err != nil {
		return err
	}
	if len(nodes) == 0 {
		fmt.Fprintln(a.out, "No DataNodes")
		return nil
	}
	racks := map[string][]string{}
	for i := range nodes {
		n := &nodes[i]
		state := map[dfs.AdminState]string{dfs.AdminNormal: "In Service", dfs.AdminDecommissioning: "Decommission In Progress",
			dfs.AdminDecommissioned: "Decommissioned", dfs.AdminEnteringMaintenance: "Entering Maintenance", dfs.AdminInMaintenance: "In Maintenance"}[n.Admin]
		racks[n.Location] = append(racks[n.Location], fmt.Sprintf("%s:%d (%s) %s", n.IP, n.XferPort, n.Host, state))
	}
	for _, r := range slices.Sorted(maps.Keys(racks)) {
		fmt.Fprintf(a.out, "Rack: %s\n", r)
		slices.Sort(racks[r])
		for _, n := range racks[r] {
			fmt.Fprintf(a.out, "   %s\n", n)
		}
		fmt.Fprintln(a.out)
	}
	return nil
}

// setBalancerBandwidth sends a bandwidth limit for balancing to the NameNode, which passes it on to
// the DataNodes in heartbeat responses.
func setBalancerBandwidth(ctx context.Context, a *adminSession, args []string) error {
	n, err := parseSizeArg(args[0])
	if err != nil {
		return err
	}
	if n < 0 {
		fmt.Fprintln(a.Stderr, "Bandwidth should be a non-negative integer")
		return errReported
	}
	if err = a.c.Admin().SetBalancerBandwidth(ctx, n); err != nil {
		fmt.Fprintln(a.Stderr, "Balancer bandwidth is set failed.")
		return err
	}
	fmt.Fprintf(a.out, "Balancer bandwidth is set to %d\n", n)
	return nil
}

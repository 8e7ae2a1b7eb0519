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
	refresh := func(ctx context.Context, c *client.Client, addr string) (string, error) {
		return "Refresh nodes successful" + prefixIfNonEmpty(" for ", addr), c.Admin().RefreshNodes(ctx)
	}
	return a.forEachNameNode(ctx, "Refresh nodes", refresh)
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

	stateNames := map[dfs.AdminState]string{
		dfs.AdminNormal:              "In Service",
		dfs.AdminDecommissioning:     "Decommission In Progress",
		dfs.AdminDecommissioned:      "Decommissioned",
		dfs.AdminEnteringMaintenance: "Entering Maintenance",
		dfs.AdminInMaintenance:       "In Maintenance",
	}
	racks := map[string][]string{}
	for i := range nodes {
		node := &nodes[i]
		line := fmt.Sprintf("%s:%d (%s) %s", node.IP, node.XferPort, node.Host, stateNames[node.Admin])
		racks[node.Location] = append(racks[node.Location], line)
	}

	for _, rack := range slices.Sorted(maps.Keys(racks)) {
		fmt.Fprintf(a.out, "Rack: %s\n", rack)
		slices.Sort(racks[rack])
		for _, line := range racks[rack] {
			fmt.Fprintf(a.out, "   %s\n", line)
		}
		fmt.Fprintln(a.out)
	}
	return nil
}

// setBalancerBandwidth sends a bandwidth limit for balancing to the NameNode, which passes it on to
// the DataNodes in heartbeat responses.
func setBalancerBandwidth(ctx context.Context, a *adminSession, args []string) error {
	bandwidth, err := parseSizeArg(args[0])
	if err != nil {
		return err
	}
	if bandwidth < 0 {
		fmt.Fprintln(a.Stderr, "Bandwidth should be a non-negative integer")
		return errReported
	}

	if err = a.c.Admin().SetBalancerBandwidth(ctx, bandwidth); err != nil {
		fmt.Fprintln(a.Stderr, "Balancer bandwidth is set failed.")
		return err
	}
	fmt.Fprintf(a.out, "Balancer bandwidth is set to %d\n", bandwidth)
	return nil
}

package admin

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/pflag"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/plainjson"
	"redoubt/internal/protocol/health"
	"redoubt/internal/wire/control"
)

const statusUsage = `Usage: fs status [generic options] [--json]

Shows the health of the cluster: its NameNodes, DataNodes, capacity, versions
and repairs, and each problem with its remedy.

Exit code 0: healthy; 1: warning; 2: critical, or no NameNode responds;
255: the check failed.

`

// Status runs fs status, which prints the cluster's health. Its exit code is the rank of the most
// severe problem.
func Status(ctx context.Context, e *cli.Env, args []string) int {
	fail := func(err error) int {
		fmt.Fprintln(e.Stderr, "fs status:", cli.ErrorMessage(err))
		return cli.ExitUsage
	}
	scoped, args, err := e.ParseGenericOptions(args)
	if err != nil {
		return fail(err)
	}
	flags := pflag.NewFlagSet("fs status", pflag.ContinueOnError)
	asJSON := flags.Bool("json", false, "print the status as JSON")
	flags.Usage = func() { fmt.Fprint(e.Stdout, statusUsage, flags.FlagUsages()) }
	if code, done := e.ParseFlags(flags, args); done {
		return code
	}
	responses, err := queryNameNodes(ctx, scoped)
	if ctx.Err() != nil {
		return cli.ExitInterrupted
	}
	if err != nil {
		return fail(err)
	}
	status, err := mergeStatuses(responses)
	if err != nil {
		return fail(err)
	}
	if *asJSON {
		out := plainjson.NewEncoder(e.Stdout)
		out.SetIndent("", "  ")
		if err := out.Encode(status); err != nil {
			return fail(err)
		}
	} else {
		printStatus(e.Stdout, status)
	}
	return status.Health.Rank()
}

// statusResponse is one NameNode's status, or the error of asking for it.
type statusResponse struct {
	addr   string
	status *health.Status
	err    error
}

// queryNameNodes asks all NameNodes of the default file system for their status, concurrently.
func queryNameNodes(ctx context.Context, e *cli.Env) ([]statusResponse, error) {
	authority, err := e.DefaultHDFSAuthority()
	if err != nil {
		return nil, err
	}
	addrs, err := e.Config.NameNodeRPCAddresses(authority)
	if err != nil {
		return nil, err
	}
	responses := make([]statusResponse, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			status, err := cli.CallNameNode(e, addr, func(c *control.AdminClient) (*health.Status, error) {
				return queryWithTimeout(ctx, c.ClusterStatus)
			})
			responses[i] = statusResponse{addr, status, err}
		})
	}
	wg.Wait()
	return responses, nil
}

// mergeStatuses returns the active NameNode's status, or else a standby's, and adds what only each
// NameNode knows: its version, its exact state and its own problems. It returns an error only if no
// NameNode sent a status, and one of them refused to.
func mergeStatuses(responses []statusResponse) (*health.Status, error) {
	var views []*health.Status
	var failed []statusResponse
	for _, r := range responses {
		if r.err == nil {
			views = append(views, r.status)
		} else {
			failed = append(failed, r)
		}
	}
	if len(views) == 0 {
		return describeOutage(failed)
	}
	active := slices.IndexFunc(views, func(s *health.Status) bool { return describeSelf(s).State == health.StateActive })
	base := views[max(active, 0)]
	s := *base
	s.NameNodes, s.Problems = slices.Clone(s.NameNodes), nil
	for _, view := range views {
		for _, p := range view.Problems {
			own := p.Code.Area() == health.AreaNameNode
			if own && len(responses) > 1 {
				p.Summary = "NameNode " + view.ReportedBy + ": " + p.Summary
			}
			if own || view == base {
				s.Problems = append(s.Problems, p)
			}
		}
		for i := range s.NameNodes {
			if s.NameNodes[i].Name == view.ReportedBy {
				s.NameNodes[i] = describeSelf(view)
			}
		}
	}
	if active < 0 && !slices.ContainsFunc(s.Problems, func(p health.Problem) bool { return p.Code == health.HANoActive }) {
		s.Problems.Add(health.HANoActive, health.Critical,
			"no active NameNode has responded; this is the view of NameNode "+s.ReportedBy+", which may be outdated",
			"Check that the configuration lists all NameNodes, and that this host can reach them.")
	}
	// The Raft group has already reported the NameNodes that are down.
	if len(failed) > countUnreachable(base.NameNodes) {
		addUnreachable(&s.Problems, health.Warning, failed)
	}
	s.Problems = s.Problems.Abridge()
	s.Health = s.Problems.Severity()
	return &s, nil
}

// describeSelf returns what the NameNode that sent s says about itself.
func describeSelf(s *health.Status) health.NameNode {
	for _, n := range s.NameNodes {
		if n.Name == s.ReportedBy {
			return n
		}
	}
	return health.NameNode{Name: s.ReportedBy, State: health.StateStandby} // it has left the Raft group
}

func countUnreachable(nodes []health.NameNode) (count int) {
	for _, n := range nodes {
		if n.State == health.StateUnreachable {
			count++
		}
	}
	return count
}

// describeOutage returns the status of a cluster whose NameNodes are all unreachable.
func describeOutage(failed []statusResponse) (*health.Status, error) {
	s := &health.Status{Health: health.Critical, DataNodes: health.DataNodes{Versions: map[string]int{}}}
	for _, r := range failed {
		switch {
		case isUnknownRPCError(r.err):
			return nil, fmt.Errorf("the NameNode at %s is not Redoubt, or an older release: use fs dfsadmin -report", r.addr)
		case !dfs.Is(r.err, dfs.Unavailable):
			return nil, r.err
		}
		s.NameNodes = append(s.NameNodes, health.NameNode{Name: r.addr, State: health.StateUnreachable})
	}
	addUnreachable(&s.Problems, health.Critical, failed)
	return s, nil
}

func addUnreachable(list *health.Problems, severity health.Severity, failed []statusResponse) {
	for _, r := range failed {
		list.Add(health.HAUnreachable, severity, "NameNode "+r.addr+" sent no status: "+cli.ErrorMessage(r.err),
			"Check that it is running, that the address is right, and that this host can reach it.")
	}
}

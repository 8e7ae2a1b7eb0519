package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"strconv"
	"time"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/wire/control"
)

// raidDataNode is a DataNode together with a client for administering its RAID-5 volumes.
type raidDataNode struct {
	name  string // data transfer host:port, as shown by dfsadmin -report
	admin *control.ArrayClient
}

// findRAIDDataNodes returns the live DataNode whose data transfer or RPC address is args[0], or all
// live DataNodes if args is empty.
func (a *adminSession) findRAIDDataNodes(ctx context.Context, args []string) ([]raidDataNode, error) {
	report, err := a.c.Admin().DataNodeReport(ctx, dfs.ReportLive)
	if err != nil {
		return nil, err
	}
	auth, err := a.Config.RPCCredentials(true)
	if err != nil {
		return nil, err
	}
	open := func(d *dfs.DataNodeInfo) raidDataNode {
		addr := net.JoinHostPort(d.IP, strconv.Itoa(int(d.IPCPort)))
		return raidDataNode{d.TransferAddr(), control.NewArrayClient(control.ClientConfig{Addr: addr, User: a.User, Auth: auth})}
	}
	if len(args) == 0 {
		var nodes []raidDataNode
		for i := range report {
			nodes = append(nodes, open(&report[i]))
		}
		return nodes, nil
	}

	if d := findDataNodeByAddress(ctx, report, args[0]); d != nil {
		return []raidDataNode{open(d)}, nil
	}
	if _, _, err := net.SplitHostPort(args[0]); err != nil {
		return nil, fmt.Errorf("%s is not HOST:PORT of a DataNode", args[0])
	}
	return nil, fmt.Errorf("no live DataNode has the address %s", args[0])
}

// forEachRAIDDataNode calls f for each selected DataNode in turn and continues after failures.
func (a *adminSession) forEachRAIDDataNode(ctx context.Context, args []string, f func(n raidDataNode) error) error {
	nodes, err := a.findRAIDDataNodes(ctx, args)
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range nodes {
		err := f(n)
		err = cmp.Or(err, n.admin.Close())
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %s", n.name, cli.ErrorMessage(err)))
		}
	}
	return errors.Join(errs...)
}

func printRAIDStatus(ctx context.Context, a *adminSession, args []string) error {
	found := 0
	err := a.forEachRAIDDataNode(ctx, args, func(n raidDataNode) error {
		reply, err := n.admin.ArrayStatus(ctx, &control.ArrayStatusRequest{})
		if err != nil {
			return err
		}
		for i := range reply.Arrays {
			a.printRAIDArrayStatus(n.name, &reply.Arrays[i])
			found++
		}
		return nil
	})
	if found == 0 && err == nil {
		fmt.Fprintln(a.out, "No RAID-5 volumes.")
	}
	return err
}

// describeRAIDArrayHealth returns a one-line status of a RAID-5 array, such as "DEGRADED,
// rebuilding".
func describeRAIDArrayHealth(s *dfs.ArrayStatus) string {
	switch {
	case s.Lost:
		return "LOST: more than one disk has failed"
	case s.Degraded && s.Rebuild.Dir != "":
		return "DEGRADED, rebuilding"
	case s.Degraded:
		return "DEGRADED: the loss of another disk would destroy data"
	}
	if s.CorruptStripes > 0 {
		return "all disks present, but CORRUPT: some stripes can't be repaired; -raidVerify lists them"
	}
	if slices.ContainsFunc(s.Members, dfs.ArrayMember.IsFailing) {
		return "all disks present, but one may be DYING; see fs status"
	}
	return "healthy"
}

func (a *adminSession) printRAIDArrayStatus(node string, s *dfs.ArrayStatus) {
	fmt.Fprintf(a.out, "DataNode %s, array %s: %s\n", node, s.ID, describeRAIDArrayHealth(s))
	fmt.Fprintf(a.out, "  Disks: %d, stripe unit %d KiB, event count %d, files %d\n", len(s.Members), s.Unit>>10, s.Events, s.Files)
	fmt.Fprintf(a.out, "  Capacity: %d (%s), free: %d (%s)\n", s.Capacity, cli.FormatShortSize(s.Capacity), s.Free, cli.FormatShortSize(s.Free))
	for _, m := range s.Members {
		fmt.Fprintf(a.out, "  %2d  %-10s  %s", m.Place, m.State, m.Dir)
		if m.BadUnits > 0 {
			fmt.Fprintf(a.out, "  (bad stripe units: %d)", m.BadUnits)
		}
		if m.Err != "" {
			fmt.Fprintf(a.out, "  (%s)", m.Err)
		}
		fmt.Fprintln(a.out)
	}
	for _, dir := range s.Spares {
		fmt.Fprintf(a.out, "      spare       %s\n", dir)
	}
	for _, dir := range s.MissingSpares {
		fmt.Fprintf(a.out, "      unused      %s  (no spare until its disk is replaced; see fs status)\n", dir)
	}
	if r := s.Rebuild; r.Dir != "" {
		percent := 100.0
		if r.TotalBytes > 0 {
			percent = min(100, 100*float64(r.Bytes)/float64(r.TotalBytes))
		}
		fmt.Fprintf(a.out, "  Rebuild onto %s: %.1f %% (%d of %d bytes, %d of %d files) since %s", r.Dir, percent, r.Bytes, r.TotalBytes,
			r.Files, r.TotalFiles, time.UnixMilli(r.StartedMS).In(a.zone).Format(time.DateTime))
		if r.Err != "" {
			fmt.Fprintf(a.out, "; it has stopped: %s", r.Err)
		}
		fmt.Fprintln(a.out)
	}
	if s.Repaired > 0 || s.CorruptStripes > 0 {
		fmt.Fprintf(a.out, "  Since startup: %d stripe units repaired, %d reads of unrecoverable stripes\n", s.Repaired, s.CorruptStripes)
	}
}

// replaceRAIDDisk replaces a disk of a RAID-5 volume. It does not wait for the rebuild to finish.
func replaceRAIDDisk(ctx context.Context, a *adminSession, args []string) error {
	for _, dir := range args[1:] {
		if !path.IsAbs(dir) {
			return fmt.Errorf("%s: want the absolute path of a directory on the DataNode", dir)
		}
	}
	return a.forEachRAIDDataNode(ctx, args[:1], func(n raidDataNode) error {
		reply, err := n.admin.ArrayReplace(ctx, &control.ArrayReplaceRequest{Old: args[1], New: args[2]})
		if err == nil {
			fmt.Fprintf(a.out, "Array %s on %s is being rebuilt onto %s; -raidStatus shows the progress.\n", reply.ID, n.name, args[2])
		}
		return err
	})
}

// verifyRAIDVolumes scrubs RAID-5 volumes and returns once every stripe has been read.
func verifyRAIDVolumes(ctx context.Context, a *adminSession, args []string) error {
	found := 0
	err := a.forEachRAIDDataNode(ctx, args, func(n raidDataNode) error {
		reply, err := n.admin.ArrayVerify(ctx, &control.ArrayVerifyRequest{})
		if err != nil {
			return err
		}
		corrupt := 0
		for _, v := range reply.Arrays {
			found++
			fmt.Fprintf(a.out, "DataNode %s, array %s: %d files, %d stripes, %s read, %d stripe units repaired, %d stripes corrupt\n",
				n.name, v.ID, v.Files, v.Stripes, cli.FormatShortSize(v.Bytes), v.Repaired, len(v.CorruptStripes))
			for _, d := range v.CorruptStripes {
				fmt.Fprintln(a.out, "  corrupt:", d)
			}
			corrupt += len(v.CorruptStripes)
		}
		if corrupt > 0 {
			return fmt.Errorf("%d stripes can't be repaired here", corrupt)
		}
		return nil
	})
	if found == 0 && err == nil {
		fmt.Fprintln(a.out, "No RAID-5 volumes.")
	}
	return err
}

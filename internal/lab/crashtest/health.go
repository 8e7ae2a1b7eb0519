package crashtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/lab/process"
	"redoubt/internal/wire/control"
)

const (
	// recoveryTimeout limits how long the test waits for the cluster to start or recover. Recovery
	// takes seconds on an idle machine.
	recoveryTimeout = 2 * time.Minute
	pollInterval    = 100 * time.Millisecond
)

// clusterFailure reports that a server has crashed, or that the cluster has not recovered in time.
// Other errors mean that the test itself could not go on.
type clusterFailure struct{ error }

// waitUntil polls check until it returns nil. It returns a clusterFailure if that takes too long or
// a server exits.
func (c *cluster) waitUntil(ctx context.Context, check func(context.Context) error) error {
	limited, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	var last error
	for {
		if err := c.checkNoServerCrashed(); err != nil {
			return err
		}
		err := check(limited)
		if err == nil {
			return nil
		}
		if last == nil || limited.Err() == nil {
			last = err
		}
		if backoff.Sleep(limited, pollInterval) != nil {
			break
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return clusterFailure{fmt.Errorf("after %v: %w", recoveryTimeout, last)}
}

// checkNoServerCrashed returns a clusterFailure if a server has exited without being killed.
func (c *cluster) checkNoServerCrashed() error {
	for _, s := range c.servers() {
		if err := s.Err(); err != nil {
			return clusterFailure{err}
		}
	}
	return nil
}

// findActiveNameNode returns the index and the metrics of the active NameNode. Don't call it while
// a NameNode process is suspended.
func (c *cluster) findActiveNameNode(ctx context.Context) (int, map[string]int64, error) {
	for i, s := range c.nameNodes {
		metrics, err := process.FetchMetrics(ctx, "http://"+s.httpAddr)
		if err == nil && metrics["active"] == 1 {
			return i, metrics, nil
		}
	}
	return 0, nil, errors.New("no NameNode is active")
}

// checkDataNodesReported returns an error unless every DataNode is live and has sent a block report
// since it started.
func (c *cluster) checkDataNodesReported(ctx context.Context) error {
	live, err := c.admin.Admin().DataNodeReport(ctx, dfs.ReportLive)
	if err != nil {
		return err
	}
	for _, s := range c.dataNodes {
		reported := slices.ContainsFunc(live, func(d dfs.DataNodeInfo) bool {
			return strings.HasSuffix(s.rpcAddr, ":"+strconv.Itoa(int(d.IPCPort))) &&
				d.LastReport >= s.started.UnixMilli()
		})
		if !reported {
			return fmt.Errorf("%s has not reported to the active NameNode", s.Name)
		}
	}
	return nil
}

// pendingRepairMetrics are the NameNode's metrics that are all zero in a healthy cluster.
var pendingRepairMetrics = []string{
	"safe_mode",
	`members{state="silent"}`,
	`blocks{state="missing"}`,
	`blocks{state="corrupt"}`,
	`blocks{state="low_redundancy"}`,
	"parity_degraded",
	"parity_lost",
	"striped_groups_low",
	"striped_groups_missing",
}

// checkRedundancy returns an error unless all servers are in service and all data has full
// redundancy.
func (c *cluster) checkRedundancy(ctx context.Context) error {
	if err := c.checkDataNodesReported(ctx); err != nil {
		return err
	}
	for _, s := range c.dataNodes {
		if err := s.checkCorruptionRepaired(); err != nil {
			return err
		}
		if err := c.checkRAIDArrayHealthy(ctx, s); err != nil {
			return err
		}
	}
	_, metrics, err := c.findActiveNameNode(ctx)
	if err != nil {
		return err
	}
	for _, name := range pendingRepairMetrics {
		if metrics[name] != 0 {
			return fmt.Errorf("redoubt_namenode_%s is %d", name, metrics[name])
		}
	}
	return nil
}

// checkRAIDArrayHealthy returns an error if the DataNode has a RAID-5 array that needs repair.
func (c *cluster) checkRAIDArrayHealthy(ctx context.Context, s *server) error {
	if !c.scheme.usesRAIDArrays() {
		return nil
	}
	admin := c.newRAIDAdminClient(s)
	defer admin.Close()
	status, err := admin.ArrayStatus(ctx, &control.ArrayStatusRequest{})
	if err != nil {
		return err
	}
	if len(status.Arrays) != 1 || !status.Arrays[0].IsHealthy() {
		return fmt.Errorf("the RAID-5 array of %s is not healthy", s.Name)
	}
	return nil
}

func (c *cluster) newRAIDAdminClient(s *server) *control.ArrayClient {
	return control.NewArrayClient(control.ClientConfig{Addr: s.rpcAddr, User: c.user})
}

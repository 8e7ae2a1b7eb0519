package namenodecmd

import (
	"context"
	"fmt"
	"time"

	"redoubt/internal/namenode"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/node"
	"redoubt/internal/wire/control"
)

// busyPortTimeout limits the wait for the program that occupies a port to identify itself.
const busyPortTimeout = 2 * time.Second

// nameClusterOnBusyPort prefixes an "address in use" error with the cluster whose NameNode listens
// there, if one responds. DataNodes that are started next would connect to that NameNode.
func nameClusterOnBusyPort(ctx context.Context, err error, cfg *namenode.Config) error {
	port, busy := node.IsAddrInUse(err)
	if !busy {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, busyPortTimeout)
	defer cancel()
	other := control.NewNameNodeClient(control.ClientConfig{Addr: port.Addr, User: cfg.Superuser})
	defer other.Close()
	reply, probeErr := other.Handshake(ctx, &control.HandshakeRequest{})
	if probeErr != nil {
		return err
	}

	own, _ := journal.ReadClusterInfo(cfg.FS, cfg.NameDirs) // unformatted directories have no cluster
	if own.ClusterID == reply.Cluster.ClusterID {
		return fmt.Errorf("a NameNode of this cluster is already running: %w", err)
	}
	return fmt.Errorf("another cluster, %s, is running; stop it, or DataNodes will join it: %w",
		reply.Cluster.ClusterID, err)
}

package crashpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/dfs"
	"redoubt/internal/backoff"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/wire/control"
)

// cluster is a minicluster that can record a job and return to its crash points.
type cluster struct {
	*minicluster.Cluster
	nameNode  *namenode.NameNode
	dataNodes int
	superuser *protocol.Caller
	recorder  *recorder

	snapshottableDirs int // after the setup
}

func startCluster(ctx context.Context, cfg minicluster.Config, powerFailure bool) (*cluster, error) {
	cfg.Datanodes = cmp.Or(cfg.Datanodes, DefaultDataNodes)
	c := &cluster{dataNodes: cfg.Datanodes, recorder: newRecorder(powerFailure)}
	var hasHistoryWindow bool
	cfg.NameNode = func(n *namenode.Config) {
		n.InterceptEdit = c.recorder.interceptEdit
		c.superuser = &protocol.Caller{User: n.Superuser}
		hasHistoryWindow = n.Files.History.Window > 0
	}
	cfg.DataNode = func(_ int, d *dataserver.Config) { d.DataNode.BeforeAck = c.recorder.recordPacket }

	var err error
	if c.Cluster, err = minicluster.New(ctx, cfg); err != nil {
		return nil, err
	}

	if hasHistoryWindow {
		err = errors.New("a crash test creates its own restore points: " +
			"do not set redoubt.namenode.history.window")
	} else {
		err = c.MakeHome(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	c.nameNode = c.NameNode()
	return c, nil
}

// recordJob runs the job, and returns its operations.
func (c *cluster) recordJob(ctx context.Context, job Step) ([]Operation, error) {
	if err := c.closeOpenFiles(ctx); err != nil {
		return nil, err
	}
	dirs, err := c.nameNode.SnapshottableDirs(c.superuser)
	if err != nil {
		return nil, err
	}
	c.snapshottableDirs = len(dirs)

	c.recorder.start(c.nameNode)
	jobErr := job(ctx, c.Cluster)
	history, err := c.recorder.stop()
	if jobErr != nil {
		return nil, fmt.Errorf("the job failed, even without a crash: %w", jobErr)
	}
	if err := cmp.Or(c.checkReversible("job"), err); err != nil {
		return nil, err
	}

	if isOn, _ := c.nameNode.SetSafeMode(ctx, c.superuser, dfs.SafeModeGet); isOn {
		return nil, errors.New("the job entered safe mode, which a rollback cannot restore")
	}
	if len(history) == 1 {
		return nil, errors.New("the job changed nothing in HDFS; did it write to the local file system?\n" +
			"It must use the temporary cluster, which a command finds by HADOOP_CONF_DIR or REDOUBT_URI")
	}
	return history, nil
}

// checkReversible returns an error if the named step has done something that outlasts a rollback.
func (c *cluster) checkReversible(step string) error {
	if c.NameNodeAt(0) != c.nameNode {
		return fmt.Errorf("the NameNode has stopped during the %s", step)
	}
	dirs, err := c.nameNode.SnapshottableDirs(c.superuser)
	if err != nil {
		return err
	}

	change := c.recorder.irreversibleChange()
	if change == "" && len(dirs) < c.snapshottableDirs {
		change = "deleted a snapshottable directory"
	}
	if change != "" {
		return fmt.Errorf("the %s %s, which a rollback cannot undo; only the setup may do that", step, change)
	}
	return nil
}

// restorePoint rolls the cluster back to a crash point, and discards its current state.
func (c *cluster) restorePoint(ctx context.Context, point int) error {
	ctx = withoutInterception(ctx)
	if err := c.closeOpenFiles(ctx); err != nil {
		return err
	}

	request := &control.RollbackRequest{Name: formatPointName(point)}
	reply, err := c.nameNode.Rollback(ctx, c.superuser, request)
	if err != nil {
		return err
	}

	// A file whose last block has grown since the crash point stays open until DataNodes have
	// copied a part of that block.
	if err := c.closeOpenFiles(ctx); err != nil {
		return err
	}
	return c.nameNode.DeleteRestorePoint(ctx, c.superuser, reply.Undo)
}

const leaseRecoveryTimeout = 2 * time.Minute

// closeOpenFiles leaves safe mode, recovers all leases, and waits for the result.
func (c *cluster) closeOpenFiles(ctx context.Context) error {
	if _, err := c.nameNode.SetSafeMode(ctx, c.superuser, dfs.SafeModeLeave); err != nil {
		return err
	}

	for began := time.Now(); !c.nameNode.RecoverAllLeases(ctx); {
		waited := time.Since(began)
		if waited > leaseRecoveryTimeout {
			return fmt.Errorf("files are still open after %v; is a writer still running, or a DataNode down?",
				leaseRecoveryTimeout)
		}

		for i := range c.dataNodes {
			if s := c.DataNode(i); s != nil {
				s.DataNode().TriggerHeartbeat() // its response has the recovery command
			}
		}
		if err := backoff.Sleep(ctx, time.Millisecond+waited/8); err != nil {
			return err
		}
	}
	return nil
}

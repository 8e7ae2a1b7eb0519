package simulate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/blockstore/array"
	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/protocol"
	"redoubt/internal/test/simnet"
	"redoubt/internal/wire/control"
)

// operatorIP is the address from which the operator runs commands.
const operatorIP = "10.0.9.1"

// operatorTimeout is how long Heal and ReplaceLost wait for the cluster.
const operatorTimeout = 10 * time.Minute

// recordFailure records an error for Heal and ReplaceLost to return.
func (c *Cluster) recordFailure(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failures = append(c.failures, fmt.Errorf("simulate: %w", err))
}

func (c *Cluster) recordedFailures() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return errors.Join(c.failures...)
}

// Heal ends all faults, starts stopped nodes and returns working disks to service, as an operator
// would. It does not replace destroyed disks or machines.
//
// Heal returns once a NameNode is active and the remaining DataNodes have registered. It returns an
// error if that does not happen, or if a node has exited or failed to start for a reason other than
// an injected fault.
func (c *Cluster) Heal(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	c.endFaults()
	// Let shutdowns and commands finish first. One that takes this long may be waiting for the end
	// of safe mode, and thus for a volume to be reloaded.
	tasksCtx, cancelTasks := context.WithTimeout(ctx, operatorTimeout/4)
	defer cancelTasks()
	_ = c.waitForTasks(tasksCtx) // the second call reports a task that hangs
	if err := c.retryUntilSuccess(ctx, c.returnNodesToService); err != nil {
		return err
	}
	c.refreshNodes() // a starting NameNode may have missed a change to the hosts file
	return c.waitForTasks(ctx)
}

func (c *Cluster) waitForTasks(ctx context.Context) error {
	return c.waitUntil(ctx, "a shutdown or a command does not finish", func() bool {
		return c.tasks.Load() == 0
	})
}

// retryUntilSuccess calls step until it returns nil. It returns an error early if ctx is done or
// recordFailure has been called.
func (c *Cluster) retryUntilSuccess(ctx context.Context, step func(context.Context) error) error {
	var last error
	err := c.waitUntil(ctx, "the cluster does not recover", func() bool {
		if c.recordedFailures() != nil {
			return true
		}
		last = step(ctx)
		return last == nil
	})
	if err != nil {
		return errors.Join(err, last)
	}
	return c.recordedFailures()
}

// returnNodesToService starts all nodes that have not failed permanently, and puts their working
// disks back in use. It returns an error until all of these nodes are serving.
func (c *Cluster) returnNodesToService(ctx context.Context) error {
	var errs []error
	for _, n := range c.allNodes() {
		if n.IsLost() {
			if c.isNameNode(n) {
				c.Kill(n, simnet.Reset) // an idle NameNode has not noticed that its disk is gone
			}
			continue
		}
		c.startInBackground(n)
		switch {
		case !c.isServing(n):
			errs = append(errs, fmt.Errorf("%v has not finished its startup", n))
		case n.hasArray:
			errs = append(errs, c.replaceFailedArrayDisks(ctx, n))
		case !c.isNameNode(n):
			errs = append(errs, reloadFailedVolumes(n))
		}
	}
	if c.Leader() == nil {
		errs = append(errs, errors.New("no NameNode is active"))
	}
	return errors.Join(errs...)
}

// isServing reports whether a NameNode has started, or a DataNode has registered and reported.
func (c *Cluster) isServing(n *Node) bool {
	if c.isNameNode(n) {
		return n.NameNode() != nil
	}
	dn := n.DataNode()
	if dn == nil || dn.Err() != nil {
		return false
	}
	select {
	case <-dn.Ready():
		return true
	default:
		return false
	}
}

// reloadFailedVolumes makes a DataNode reopen failed volumes whose disks work again, as "dfsadmin
// -reconfig datanode" does.
func reloadFailedVolumes(n *Node) error {
	dn := n.DataNode()
	if dn == nil {
		return fmt.Errorf("%v has stopped", n)
	}
	isUnused := func(d *Disk) bool {
		return !d.IsLost() && slices.Contains(dn.FailedVolumeDirs(), d.Dir)
	}
	if !slices.ContainsFunc(n.Disks, isUnused) {
		return nil
	}
	for _, d := range n.Disks {
		if isUnused(d) && !d.hadFault.Load() {
			return fmt.Errorf("%v is out of service, although it has had no fault", d)
		}
	}
	err := dn.SetVolumes(n.volumes()) // an error is expected if some disks are destroyed
	if slices.ContainsFunc(n.Disks, isUnused) {
		return errors.Join(fmt.Errorf("%v does not accept a working volume", n), err)
	}
	return nil
}

// arrayStatus returns the status of a DataNode's array.
func arrayStatus(n *Node) (dfs.ArrayStatus, error) {
	if dn := n.DataNode(); dn != nil {
		if statuses := dn.RAIDArrayStatuses(); len(statuses) > 0 {
			return statuses[0], nil
		}
	}
	return dfs.ArrayStatus{}, fmt.Errorf("%v has not opened its array", n)
}

// replaceFailedArrayDisks erases a working disk that n's RAID-5 array has marked as failed, and
// starts rebuilding it.
func (c *Cluster) replaceFailedArrayDisks(ctx context.Context, n *Node) error {
	status, err := arrayStatus(n)
	if err != nil {
		return err
	}
	if status.Lost {
		return fmt.Errorf("the array of %v is lost, although only one disk had faults", n)
	}
	for _, member := range status.Members {
		d := n.Disks[slices.Index(n.dirs(), member.Dir)]
		if member.State == array.Failed.String() && !d.IsLost() {
			if !d.hadFault.Load() {
				return fmt.Errorf("%v is out of service, although it has had no fault", d)
			}
			c.reportDamage(d, "")
			d.erase(false)
			return c.replaceArrayDisk(ctx, d)
		}
		if member.State != array.Failed.String() && !d.IsLost() && d.isEmpty() {
			c.stopGracefully(n.currentIncarnation())
			return fmt.Errorf("the idle array of %v has not noticed that %s was replaced", n, d.Dir)
		}
	}
	return nil
}

// runArrayCommand runs a command of dfsadmin on a DataNode's array.
func (c *Cluster) runArrayCommand(ctx context.Context, n *Node,
	command func(context.Context, *control.ArrayClient) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	cfg := control.ClientConfig{Addr: n.dataRPCAddr(), User: User, Dial: c.operator.Dial}
	admin := control.NewArrayClient(cfg)
	if err := errors.Join(command(ctx, admin), admin.Close()); err != nil {
		return fmt.Errorf("array of %v: %w", n, err)
	}
	return nil
}

// replaceArrayDisk makes a RAID-5 array rebuild onto the emptied disk d, like "dfsadmin
// -raidReplace".
func (c *Cluster) replaceArrayDisk(ctx context.Context, d *Disk) error {
	return c.runArrayCommand(ctx, d.Node, func(ctx context.Context, a *control.ArrayClient) error {
		_, err := a.ArrayReplace(ctx, &control.ArrayReplaceRequest{Old: d.Dir, New: d.Dir})
		return err
	})
}

// ReplaceLost replaces lost disks and machines with empty ones, and waits until arrays, name
// directories and the Raft group have their full redundancy. Call it after [Cluster.Heal], once the
// blocks have been repaired. The cluster then tolerates new damage.
func (c *Cluster) ReplaceLost(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	for _, n := range c.allNodes() {
		c.installEmptyDisks(n)
	}
	err := c.retryUntilSuccess(ctx, func(ctx context.Context) error {
		if err := c.returnNodesToService(ctx); err != nil {
			return err
		}
		for _, n := range c.allNodes() {
			if err := c.restoreLocalRedundancy(ctx, n); err != nil {
				return err
			}
		}
		if len(c.NameNodes) > 1 && !c.allNameNodesAreVoters(ctx) {
			return errors.New("a NameNode is not a voter")
		}
		return nil
	})
	for _, n := range c.allNodes() {
		for _, d := range n.Disks {
			d.saveBackup()
			d.hadFault.Store(false)
		}
	}
	return err
}

// installEmptyDisks replaces a node's lost disks, or all its disks if the node is lost.
func (c *Cluster) installEmptyDisks(n *Node) {
	disks := n.lostDisks()
	if n.IsLost() {
		defer c.preventRestart(n)()
		c.Kill(n, simnet.Reset)
		disks = n.Disks
		if c.isNameNode(n) {
			n.setPreparation(prepareByBootstrap)
		}
	}
	for _, d := range disks {
		c.reportDamage(d, "")
		d.erase(false)
	}
}

// restoreLocalRedundancy repairs the array or the name directories of a node that had a faulty
// disk. It returns an error until the node tolerates the loss of any disk again.
func (c *Cluster) restoreLocalRedundancy(ctx context.Context, n *Node) error {
	n.mu.Lock()
	faulty := n.faultyDisk
	n.mu.Unlock()
	hadFault := func(d *Disk) bool { return d.hadFault.Load() }
	var err error
	switch {
	case n.hasArray:
		err = c.checkArray(ctx, n, faulty != nil)
	case c.isNameNode(n) && len(n.Disks) > 1 && (faulty != nil || slices.ContainsFunc(n.Disks, hadFault)):
		err = runAdminCommand(n, restoreFailedNameDirs)
	}
	if err != nil {
		return fmt.Errorf("%v: %w", n, err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faultyDisk = nil
	return nil
}

// checkArray returns an error if n's RAID-5 array is degraded. If verify is set, it also checks the
// parity, like "dfsadmin -raidVerify".
func (c *Cluster) checkArray(ctx context.Context, n *Node, verify bool) error {
	status, err := arrayStatus(n)
	switch {
	case err != nil:
		return err
	case status.Degraded:
		return fmt.Errorf("the array is degraded: %+v", status.Members)
	case !verify:
		return nil
	}
	err = c.runArrayCommand(ctx, n, func(ctx context.Context, a *control.ArrayClient) error {
		reply, err := a.ArrayVerify(ctx, &control.ArrayVerifyRequest{})
		if err == nil && len(reply.Arrays[0].CorruptStripes) > 0 {
			err = fmt.Errorf("corrupt stripes: %v", reply.Arrays[0].CorruptStripes)
		}
		return err
	})
	return errors.Join(err, c.checkArray(ctx, n, false)) // verification may mark a disk as failed
}

// restoreFailedNameDirs saves the namespace, which returns failed name directories to service.
func restoreFailedNameDirs(ctx context.Context, nn *namenode.NameNode) error {
	caller := &protocol.Caller{User: User}
	if _, err := nn.SetSafeMode(ctx, caller, dfs.SafeModeEnter); err != nil {
		return err
	}
	_, saveErr := nn.SaveNamespace(ctx, caller, 0, 0)
	_, leaveErr := nn.SetSafeMode(ctx, caller, dfs.SafeModeLeave)
	errs := []error{saveErr, leaveErr}
	for _, dir := range nn.JournalStats().Dirs {
		if !dir.Alive {
			errs = append(errs, fmt.Errorf("%s is out of service: %s", dir.Dir, dir.Err))
		}
	}
	return errors.Join(errs...)
}

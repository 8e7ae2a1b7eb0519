package simulate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/simnet"
)

// nameDir is the first name directory of every NameNode.
const nameDir = "/name"

// ElectionTimeout is the Raft election timeout of the simulated NameNodes.
const ElectionTimeout = ha.DefaultElectionTimeout

// slowElectionTimeout is the election timeout of a NameNode with [Config].SlowClock.
const slowElectionTimeout = 2 * time.Minute

// rpcAddr returns the address on which a NameNode serves clients and DataNodes.
func (n *Node) rpcAddr() string { return n.IP + ":8020" }

// raftAddr returns the address on which a NameNode serves its Raft peers.
func (n *Node) raftAddr() string { return n.IP + ":8485" }

func (c *Cluster) nameNodeAddrs() (list []string) {
	for _, p := range c.NameNodes {
		list = append(list, p.rpcAddr())
	}
	return list
}

func (c *Cluster) isNameNode(p *Node) bool { return slices.Contains(c.NameNodes, p) }

// startNameNodes formats the first NameNode, bootstraps the others from it and waits until all are
// voters.
func (c *Cluster) startNameNodes(ctx context.Context) error {
	first := c.NameNodes[0]
	first.setPreparation(prepareByFormat)
	if len(c.NameNodes) == 1 {
		return c.startNode(ctx, first)
	}
	if c.cfg.FormationCrashes {
		defer c.endFaults()
		c.crashDuringFormation()
	}
	// Start the NameNodes concurrently: the first may wait for the others to form the Raft group.
	for _, p := range c.NameNodes {
		if p != first {
			p.setPreparation(prepareByBootstrap)
		}
		c.startInBackground(p)
	}
	ctx, cancel := context.WithTimeout(ctx, MaxRepairTime)
	defer cancel()
	return c.retryUntilSuccess(ctx, func(ctx context.Context) error {
		if !c.allNameNodesAreVoters(ctx) || c.Leader() == nil || c.tasks.Load() > 0 {
			return errors.New("the NameNodes do not form a Raft group")
		}
		return nil
	})
}

// crashDuringFormation cuts the power of each NameNode for a while, when it is about to write its
// Raft hard state or its edit log. While a group grows from one voter, it needs every one of them.
func (c *Cluster) crashDuringFormation() {
	in := c.newInjection(Fault{Pick: c.cfg.Seed})
	for _, n := range c.NameNodes {
		isDue := in.newRandomCountdown(8)
		in.observe(Observer{BeforeDiskOp: func(d *Disk, op faultfs.Op) {
			isState := isEditLog(op.Name) || strings.Contains(op.Name, "vote")
			if d != n.Disks[0] || op.Kind != faultfs.Sync || !isState || !isDue() {
				return
			}
			restore := in.powerOff(n)
			c.runTask(func() {
				time.Sleep(time.Duration(in.randomInt(6)) * ElectionTimeout)
				restore()
			})
		}})
	}
}

// prepareNameDirs formats or bootstraps a NameNode's directories if setPreparation requested it.
func (c *Cluster) prepareNameDirs(proc *incarnation) error {
	p := proc.node
	p.mu.Lock()
	preparation := p.preparation
	p.mu.Unlock()
	switch preparation {
	case prepareNothing:
		return nil
	case prepareByFormat:
		var err error
		if c.cfg.OldRelease {
			_, err = namenode.FormatAtLevel(proc.fs, p.dirs(), c.maxFeatureLevel(p))
		} else {
			_, err = namenode.Format(proc.fs, p.dirs(), "", true)
		}
		if err != nil {
			return err
		}
	case prepareByBootstrap:
		opt := c.raftOptions(p, proc.host)
		opt.Overwrite = true
		for { // retry bootstrapStandby until it reaches the leader
			_, err := ha.Bootstrap(proc.ctx, proc.fs, p.dirs(), nil, opt)
			if err == nil {
				break
			}
			if backoff.Sleep(proc.ctx, time.Second) != nil {
				return err
			}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !proc.dead.Load() {
		p.preparation = prepareNothing
	}
	return nil
}

// allNameNodesAreVoters reports whether every NameNode sees all of its peers as Raft voters. It
// ignores lost machines, which are replaced only after the round.
func (c *Cluster) allNameNodesAreVoters(ctx context.Context) bool {
	nameNodes := slices.DeleteFunc(slices.Clone(c.NameNodes), (*Node).IsLost)
	for _, p := range nameNodes {
		nn := p.NameNode()
		if nn == nil {
			return false
		}
		list := nn.RaftNode().Members(ctx)
		voters := countFunc(list, func(m ha.Member) bool { return m.Voter && m.Err == nil })
		if voters < len(nameNodes) || len(list) > len(c.NameNodes) {
			return false
		}
	}
	return true
}

// waitUntil advances virtual time until condition holds or ctx is done.
func (c *Cluster) waitUntil(ctx context.Context, timeoutMsg string, condition func() bool) error {
	for wait := 10 * time.Millisecond; !condition(); wait = min(wait+wait/8, time.Second) {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return fmt.Errorf("simulate: %s: %w", timeoutMsg, ctx.Err())
		}
	}
	return nil
}

func (c *Cluster) raftOptions(nameNode *Node, h *simnet.Host) ha.Options {
	peers := map[string]string{}
	for _, o := range c.NameNodes {
		peers[o.Name] = o.raftAddr()
	}
	var journal string
	if c.cfg.JournalNode {
		journal = c.NameNodes[len(c.NameNodes)-1].Name
	}
	return ha.Options{
		Journal:         journal,
		Name:            nameNode.Name,
		Addr:            nameNode.raftAddr(),
		Peers:           peers,
		ElectionTimeout: ElectionTimeout,
		Logger:          c.log.With("node", nameNode.Name),
		Net:             ha.Network{Listen: h.Listen, Dial: h.Dial},
		OnRole:          func(r ha.Role) { c.onRoleChange(nameNode, r) },
		// The standbys lag further than by default, and an idle group sends far fewer messages.
		CommitTimeout: ElectionTimeout,
		ClockOffset:   func() time.Duration { return time.Duration(nameNode.clockOffset.Load()) },
	}
}

// onRoleChange records the term in which a NameNode becomes leader. No term may have two leaders.
func (c *Cluster) onRoleChange(nameNode *Node, r ha.Role) {
	if r.IsLeader {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.recordLeaderLocked(nameNode, r.Term)
		c.lastLeaderTerm[nameNode] = r.Term
		for _, other := range cloneWithout(c.NameNodes, nameNode) {
			c.goroutines.Go(func() { c.checkDeposedLeaderRefusesReads(other, r.Term) })
		}
	}
}

// checkDeposedLeaderRefusesReads sends a read to a NameNode, if it has not noticed that a later
// term has a leader. A response from its old term could be stale.
func (c *Cluster) checkDeposedLeaderRefusesReads(p *Node, newTerm uint64) {
	nn := p.NameNode()
	if nn == nil {
		return
	}
	term := nn.ActiveTerm()
	if term == 0 || term >= newTerm {
		return
	}
	cl, err := client.Open(client.Config{
		NameNodes: []string{p.rpcAddr()}, User: User, Dial: c.operator.Dial, RetryTimeout: -1,
	})
	if err != nil {
		c.recordFailure(err)
		return
	}
	defer cl.Close()
	if _, err := cl.Stat(c.ctx, "/"); err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lastLeaderTerm[p] == term {
		c.violations = append(c.violations,
			fmt.Errorf("%v serves a read in term %d, after term %d has begun", p, term, newTerm))
	}
}

func (c *Cluster) recordLeaderLocked(leader *Node, term uint64) {
	if other, ok := c.leaderByTerm[term]; ok && other != leader.Name {
		c.violations = append(c.violations, fmt.Errorf("%s and %s have both led in term %d", other, leader.Name, term))
	}
	c.leaderByTerm[term] = leader.Name
}

// checkOneActiveNameNodePerTerm records a violation if two NameNodes send messages to clients or
// DataNodes in the same Raft term.
func (c *Cluster) checkOneActiveNameNodePerTerm(sender *Node, to string) {
	if len(c.NameNodes) < 2 || !c.isNameNode(sender) || slices.ContainsFunc(c.NameNodes, func(o *Node) bool { return o.IP == to }) {
		return
	}
	if nn := sender.NameNode(); nn != nil {
		if term := nn.ActiveTerm(); term != 0 {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.recordLeaderLocked(sender, term)
		}
	}
}

// checkCommandEpochNotStale records a violation if a DataNode executes a command from a superseded
// NameNode, that is, one whose epoch (fencing number) is below the highest the DataNode has seen.
func (c *Cluster) checkCommandEpochNotStale(dataNode *Node, epoch uint64, cmd protocol.Command) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if epoch < dataNode.highestEpoch {
		c.violations = append(
			c.violations,
			fmt.Errorf(
				"%s obeys %v of epoch %s, and has met %s",
				dataNode.Name,
				cmd.Kind,
				protocol.FormatEpoch(epoch),
				protocol.FormatEpoch(dataNode.highestEpoch),
			),
		)
	}
	dataNode.highestEpoch = max(dataNode.highestEpoch, epoch)
}

// SafetyViolations returns an error if two NameNodes were leader in the same term, or a DataNode
// executed a command from a deposed one.
func (c *Cluster) SafetyViolations() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return errors.Join(c.violations...)
}

// NameNode returns the NameNode running on n, or nil if it is dead or still starting.
func (n *Node) NameNode() *namenode.NameNode {
	l := n.currentIncarnation()
	if l == nil || l.dead.Load() {
		return nil
	}
	if s := l.nameServer.Load(); s != nil {
		return s.NameNode()
	}
	return nil
}

// Leader returns the active NameNode, or nil if there is none. A partitioned leader stays active
// for a while, so the one with the highest term wins.
func (c *Cluster) Leader() (leader *Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.NameNodes {
		if nn := p.NameNode(); nn != nil && nn.State() == dfs.HAActive && (leader == nil || c.lastLeaderTerm[p] > c.lastLeaderTerm[leader]) {
			leader = p
		}
	}
	return leader
}

// recordDiskWrite notes that a node is about to change or sync a disk.
func (c *Cluster) recordDiskWrite(p *Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isNameNode(p) {
		c.nameNodeWrites++
	} else {
		c.lastWriter = p
	}
}

// isFaultInjectionPoint reports whether a fault may be injected when sender sends a message to the
// given address. Raft peers exchange messages constantly, so a message between them qualifies only
// if some NameNode has written to disk since sender's previous one.
func (c *Cluster) isFaultInjectionPoint(sender *Node, to string) bool {
	if len(c.NameNodes) < 2 || !c.isNameNode(sender) || !slices.ContainsFunc(c.NameNodes, func(o *Node) bool { return o.IP == to }) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writesAtLastMessage[sender] == c.nameNodeWrites {
		return false
	}
	c.writesAtLastMessage[sender] = c.nameNodeWrites
	return true
}

package ha

import "time"

// A JournalNode votes and stores the log, as in HDFS, so that two NameNodes survive the loss of
// either. It becomes the Raft leader only if the remaining NameNode is missing log entries: it
// replicates them and then transfers leadership.

func (n *Node) isJournalNode() bool { return n.opt.Name == n.opt.Journal }

// transferLeadershipToNameNode makes an elected JournalNode transfer leadership to a NameNode,
// retrying until one accepts. No NameNode is active until then.
func (n *Node) transferLeadershipToNameNode(leader *leadership) {
	n.roles.resignation.term.Store(leader.term)
	defer n.roles.resignation.term.CompareAndSwap(leader.term, 0)

	logged := ""
	for leader.ctx.Err() == nil {
		err := n.TransferLeadership(leader.ctx, "")
		if err == nil {
			return
		}

		if err.Error() != logged {
			logged = err.Error()
			n.opt.Logger.Info("a JournalNode cannot be the leader, and no NameNode is ready yet", "reason", err)
		}
		select {
		case <-time.After(n.opt.ElectionTimeout / 20):
		case <-leader.ctx.Done():
		}
	}
}

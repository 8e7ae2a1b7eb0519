package simulate

import (
	"slices"
	"sync"
	"time"

	"redoubt/internal/backoff"
	"redoubt/internal/test/simnet"
)

// linkFaults tracks the active network faults, so that ending one does not undo an overlapping one.
type linkFaults struct {
	mu     sync.Mutex
	blocks map[[2]string]int        // number of faults blocking each (sender, receiver) pair
	delays map[string]time.Duration // maximum injected message delay, by IP address
}

// blockLink holds back the messages from one address to another until the fault ends.
func (in *injection) blockLink(from, to string) {
	links := &in.c.links
	add := func(delta int) {
		links.mu.Lock()
		defer links.mu.Unlock()
		if links.blocks == nil {
			links.blocks = map[[2]string]int{}
		}
		link := [2]string{from, to}
		links.blocks[link] += delta
		in.c.Net.SetPartitioned(from, to, links.blocks[link] > 0)
	}
	add(1)
	in.onEnd(func() { add(-1) })
}

func (in *injection) blockBothWays(hostA, hostB string) {
	in.blockLink(hostA, hostB)
	in.blockLink(hostB, hostA)
}

// isolateNode blocks all traffic to and from n until the fault ends.
func isolateNode(in *injection, n *Node) {
	in.reportInjected("%v", n)
	in.blockBothWays(n.IP, simnet.AllHosts)
}

// isolateOneWay blocks either all messages to a node or all messages from it.
func isolateOneWay(in *injection, n *Node) {
	if in.randomInt(2) == 0 {
		in.reportInjected("to %v", n)
		in.blockLink(simnet.AllHosts, n.IP)
	} else {
		in.reportInjected("from %v", n)
		in.blockLink(n.IP, simnet.AllHosts)
	}
}

// partitionFromNameNodes cuts a node off from the other NameNodes. Clients still reach it.
func partitionFromNameNodes(in *injection, n *Node) {
	in.reportInjected("%v", n)
	for _, other := range cloneWithout(in.c.NameNodes, n) {
		in.blockBothWays(n.IP, other.IP)
	}
}

// partitionPair returns a fault that cuts the link between two nodes of the given roles.
func partitionPair(first, second nodeRole) func(*injection) {
	return faultOnRandomNode(first, func(in *injection, a *Node) {
		if b := pickOne(in, cloneWithout(in.c.nodesWithRole(second), a)); b != nil {
			in.reportInjected("%v and %v", a, b)
			in.blockBothWays(a.IP, b.IP)
		}
	})
}

// partitionFromClient cuts the link between a node and the client that sent the last message.
func partitionFromClient(in *injection, n *Node) {
	in.c.mu.Lock()
	client := in.c.lastClient
	in.c.mu.Unlock()
	if client != "" {
		in.reportInjected("%v and %s", n, client)
		in.blockBothWays(n.IP, client)
	}
}

// splitCluster divides the nodes into two sides. A NameNode and some of the DataNodes are cut off
// from the other nodes, and clients reach both sides.
func splitCluster(in *injection, n *Node) {
	side := []*Node{n}
	for _, d := range in.c.DataNodes {
		if in.randomInt(2) == 0 {
			side = append(side, d)
		}
	}
	in.reportInjected("%v", side)
	for _, other := range in.c.allNodes() {
		if slices.Contains(side, other) {
			continue
		}
		for _, member := range side {
			in.blockBothWays(member.IP, other.IP)
		}
	}
}

// delayMessages delays each message to or from a node by a random time, which reorders the
// messages of different connections.
func delayMessages(in *injection, n *Node) {
	limit := time.Millisecond * pickOne(in, []time.Duration{20, 250, 2000})
	in.reportInjected("%v by up to %v", n, limit)
	links := &in.c.links
	add := func(delta time.Duration) {
		links.mu.Lock()
		defer links.mu.Unlock()
		if links.delays == nil {
			links.delays = map[string]time.Duration{}
		}
		links.delays[n.IP] += delta
		in.c.Net.SetMaxDelay(n.IP, links.delays[n.IP])
	}
	add(limit)
	in.onEnd(func() { add(-limit) })
}

// breakConnections resets a node's connections a few times. Messages in flight are lost, cut short,
// or arrive after their sender has repeated them on a new connection.
func breakConnections(in *injection, n *Node) {
	in.reportInjected("%v", n)
	in.c.Net.BreakConnections(n.IP, time.Second)
	in.c.runTask(func() {
		for range in.randomInt(5) {
			if backoff.Sleep(in.ctx, time.Duration(in.randomInt(200))*time.Millisecond) != nil {
				return
			}
			in.c.Net.BreakConnections(n.IP, time.Second)
		}
	})
}

// dropResponses lets a node execute requests while its responses are held back, and then resets its
// connections. The callers repeat the requests, so the node receives them twice.
func dropResponses(in *injection, n *Node) {
	in.reportInjected("%v", n)
	in.blockLink(n.IP, simnet.AllHosts)
	in.onEnd(func() { in.c.Net.BreakConnections(n.IP, 0) })
}

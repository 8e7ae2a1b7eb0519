package server

import (
	"context"
	"net"

	"redoubt/internal/node"
)

// IdleJournalNode is a placeholder for HDFS's JournalNode, which Redoubt does not need. It only
// keeps its ports open, because existing scripts and Docker Compose files wait for them.
type IdleJournalNode struct {
	Reason string
	RPC    string // address of the RPC port, or "" to leave that port free for a NameNode
	HTTP   string
	Web    node.WebConfig
}

// Run listens on the JournalNode's ports until ctx ends. It calls the ready callback once they are
// bound.
func (j *IdleJournalNode) Run(ctx context.Context, ready func()) error {
	var ports node.Ports
	defer ports.Close()
	pages, err := ports.OpenWebPorts(ctx, "JournalNode's ", j.HTTP, &j.Web, nil)
	if err != nil {
		return err
	}
	if j.RPC != "" {
		rpc, err := ports.Open(ctx, "JournalNode's RPC", j.RPC)
		if err != nil {
			return err
		}
		go acceptAndCloseConnections(rpc)
	}

	ready()
	if pages == nil {
		<-ctx.Done()
		return nil
	}
	return pages.ServePlaceholderText(ctx, "This JournalNode is not needed and stays idle: "+j.Reason+".")
}

// acceptAndCloseConnections accepts connections and closes them immediately, until l is closed.
func acceptAndCloseConnections(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_ = conn.Close()
	}
}

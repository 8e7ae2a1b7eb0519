//go:build linux

package main

import (
	"context"
	"io"
	"net"
	"os"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/node"
	"redoubt/internal/wire/hadooprpc"
)

// forwardCommand is the hidden subcommand that runs a TCP forwarder: forward FROM TO.
const forwardCommand = "forward"

// startForwarder makes s another name for Redoubt's running cluster, whose clients reach its only
// DataNode through a TCP forwarder instead of the external port.
func (r *runner) startForwarder(ctx context.Context, s *system) error {
	shared := r.systems[0]
	s.addr, s.datasets = shared.addr, shared.datasets
	c, err := connectHDFS(s.addr)
	if err != nil {
		return err
	}
	defer c.Close()
	nodes, err := c.Admin().DataNodeReport(ctx, dfs.ReportLive)
	if err != nil {
		return err
	}
	dataNode := nodes[0].TransferAddr()
	forwarderAddr, err := node.FreeAddr()
	if err != nil {
		return err
	}
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		if addr == dataNode {
			addr = forwarderAddr
		}
		return hadooprpc.DialTCP(ctx, addr)
	}
	s.connect = func() (store, error) {
		c, err := client.Open(client.Config{NameNodes: []string{s.addr}, Dial: dial})
		return hdfsStore{c}, err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	s.pids = append(s.pids, shared.pids...)
	return r.startServer(s, nil, self, forwardCommand, forwarderAddr, dataNode)
}

// serveForwarder connects the clients of one address to another. io.Copy uses splice(2), so it is as
// fast as a forwarder in user space can be.
func serveForwarder(from, to string) error {
	l, err := net.Listen("tcp", from)
	if err != nil {
		return err
	}
	copyAndClose := func(dst, src net.Conn) {
		defer dst.Close()
		_, _ = io.Copy(dst, src) // the other side sees the connection close
	}
	for {
		client, err := l.Accept()
		if err != nil {
			return err
		}
		server, err := net.Dial("tcp", to)
		if err != nil {
			return err
		}
		go copyAndClose(server, client)
		go copyAndClose(client, server)
	}
}

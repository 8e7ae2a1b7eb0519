package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/pflag"

	"redoubt/internal/commands/cli"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/config/nnconfig"
	datanode "redoubt/internal/datanode/server"
	namenode "redoubt/internal/namenode/server"
	"redoubt/internal/site"
)

// ServerCommand is the hidden subcommand of fs that calls RunServer.
const ServerCommand = "lab-server"

// FastTimingSettings returns settings with which a NameNode detects a dead DataNode in less than
// four seconds and repairs quickly.
func FastTimingSettings() []string {
	return []string{
		"dfs.heartbeat.interval=300ms",
		"dfs.namenode.heartbeat.recheck-interval=200",
		"dfs.namenode.redundancy.interval.seconds=1",
		"dfs.namenode.safemode.extension=0",
		"dfs.namenode.replication.work.multiplier.per.iteration=20",
		"dfs.namenode.replication.max-streams=20",
		"dfs.namenode.replication.max-streams-hard-limit=40",
		"redoubt.raid.encode.delay=1s",
	}
}

// SettingsToFlags returns a -D flag for each KEY=VALUE setting.
func SettingsToFlags(settings ...string) []string {
	var args []string
	for _, s := range settings {
		args = append(args, "-D", s)
	}
	return args
}

// RunServer implements "fs lab-server", which runs one NameNode or DataNode as a child of another
// fs command. It ignores the machine's Hadoop configuration. A DataNode prints its data transfer
// and RPC addresses when it is ready. The server stops when the standard input is closed.
func RunServer(ctx context.Context, e *cli.Env, args []string) int {
	flags := pflag.NewFlagSet("fs "+ServerCommand, pflag.ContinueOnError)
	flags.SetOutput(e.Stderr)
	isNameNode := flags.Bool("namenode", false, "run a NameNode instead of a DataNode")
	proxy := flags.String("proxy", "", "connect to other servers through the proxy at `HOST:PORT`")
	name := flags.String("name", "", "the `NAME` by which the proxy knows this server")
	settings := flags.StringArrayP("define", "D", nil, "set a property with `KEY=VALUE`")
	if code, done := e.ParseFlags(flags, args); done {
		return code
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, e.Stdin) // returns when the parent is gone
		cancel()
	}()
	var dial DialFunc
	if *proxy != "" {
		dial = newProxyDialer(*proxy, *name)
	}
	start := startDataNode
	if *isNameNode {
		start = startNameNode
	}
	noEnv := func(string) (string, bool) { return "", false }
	s, err := start(ctx, e, site.Sources{Set: *settings, LookupEnv: noEnv}, dial)
	if err == nil {
		select {
		case <-ctx.Done():
			err = s.Close()
		case <-s.Done():
			err = errors.Join(s.Err(), s.Close())
		}
	}
	if err != nil {
		fmt.Fprintf(e.Stderr, "%s: %v\n", flags.Name(), err)
		return cli.ExitFailed
	}
	return 0
}

// server is a running NameNode or DataNode.
type server interface {
	Done() <-chan struct{}
	Err() error
	Close() error
}

func startNameNode(ctx context.Context, e *cli.Env, src site.Sources, dial DialFunc) (server, error) {
	conf, err := nnconfig.Load(src)
	if err != nil {
		return nil, err
	}
	cfg, err := nnconfig.ServerConfig(conf, slog.New(slog.NewTextHandler(e.Stderr, nil)))
	if err != nil {
		return nil, err
	}
	cfg.NameNode.Superuser = e.User
	if cfg.NameNode.Group != nil {
		cfg.NameNode.Group.Net.Dial = dial
	}
	return namenode.Start(ctx, cfg)
}

func startDataNode(ctx context.Context, e *cli.Env, src site.Sources, dial DialFunc) (server, error) {
	conf, err := dnconfig.Load(src)
	if err != nil {
		return nil, err
	}
	cfg, err := dnconfig.ServerConfig(conf, slog.New(slog.NewTextHandler(e.Stderr, nil)), nil)
	if err != nil {
		return nil, err
	}
	cfg.DataNode.Superuser = e.User
	cfg.DataNode.Dial = dial
	s, err := datanode.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	fmt.Fprintln(e.Stdout, s.TransferAddr(), s.RPCAddr())
	return s, nil
}

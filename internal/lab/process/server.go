package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/pflag"

	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/namenodecmd"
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
		"dfs.namenode.replication.work.multiplier.per.iteration=20",
		"dfs.namenode.replication.max-streams=20",
		"dfs.namenode.replication.max-streams-hard-limit=40",
		"redoubt.raid.encode.delay=1s",
	}
}

// RunServer implements "fs lab-server namenode|datanode COMMAND", which stands in for those
// programs in a child of another fs command. It ignores the machine's Hadoop configuration. The
// command "run" stops when the standard input is closed.
func RunServer(ctx context.Context, env *cli.Env, args []string) int {
	noEnv := func(string) (string, bool) { return "", false }
	if len(args) > 1 && args[0] == "namenode" && args[1] != "run" {
		app := namenodecmd.New(nil)
		app.Stdin = env.Stdin
		app.Stdout = env.Stdout
		app.Stderr = env.Stderr
		// The DataNodes serve their copies of the namespace only to the user that they run as.
		app.LookupEnv = func(name string) (string, bool) {
			if name == "HADOOP_USER_NAME" {
				return env.User, true
			}
			return "", false
		}
		return app.Run(ctx, args[1:])
	}

	flags := pflag.NewFlagSet("fs "+ServerCommand, pflag.ContinueOnError)
	flags.SetOutput(env.Stderr)
	proxy := flags.String("proxy", "", "connect to other servers through the proxy at `HOST:PORT`")
	name := flags.String("name", "", "the `NAME` by which the proxy knows this server")
	settings := flags.StringArrayP("define", "D", nil, "set a property with `KEY=VALUE`")
	if len(args) < 2 {
		fmt.Fprintf(env.Stderr, "usage: %s namenode|datanode run\n", flags.Name())
		return cli.ExitUsage
	}
	if code, done := env.ParseFlags(flags, args[2:]); done {
		return code
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		_, _ = io.Copy(io.Discard, env.Stdin) // returns when the parent is gone
		cancel()
	}()

	var dial DialFunc
	if *proxy != "" {
		dial = newProxyDialer(*proxy, *name)
	}
	start := startDataNode
	if args[0] == "namenode" {
		start = startNameNode
	}

	running, err := start(ctx, env, site.Sources{Set: *settings, LookupEnv: noEnv}, dial)
	if err == nil {
		select {
		case <-ctx.Done():
			err = running.Close()
		case <-running.Done():
			err = errors.Join(running.Err(), running.Close())
		}
	}
	if err != nil {
		fmt.Fprintf(env.Stderr, "%s: %v\n", flags.Name(), err)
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

func startNameNode(ctx context.Context, env *cli.Env, src site.Sources, dial DialFunc) (server, error) {
	conf, err := nnconfig.Load(src)
	if err != nil {
		return nil, err
	}
	cfg, err := nnconfig.ServerConfig(conf, slog.New(slog.NewTextHandler(env.Stderr, nil)))
	if err != nil {
		return nil, err
	}

	cfg.NameNode.Superuser = env.User
	if cfg.NameNode.Group != nil {
		cfg.NameNode.Group.Net.Dial = dial
	}
	return namenode.Start(ctx, cfg)
}

func startDataNode(ctx context.Context, env *cli.Env, src site.Sources, dial DialFunc) (server, error) {
	conf, err := dnconfig.Load(src)
	if err != nil {
		return nil, err
	}
	cfg, err := dnconfig.ServerConfig(conf, slog.New(slog.NewTextHandler(env.Stderr, nil)), nil)
	if err != nil {
		return nil, err
	}

	cfg.DataNode.Superuser = env.User
	cfg.DataNode.Dial = dial
	return datanode.Start(ctx, cfg)
}

package miniclustercmd

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	_ "net/http/pprof" // imported to register its handlers with http.DefaultServeMux
	"slices"

	"github.com/spf13/pflag"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/minicluster"
	"redoubt/internal/site/number"
)

// options holds the parsed arguments of the "fs minicluster" command.
type options struct {
	cfg                  minicluster.Config
	temp, withParent     bool
	confDirs, overrides  []string
	storageTypes         []string
	capacity             string
	audit                string
	writeConf, readyFile string
	json, verbose        bool
	profiles             bool
	commands             bool // read fault injection commands from standard input
	principals           []string
	noHome               bool
	command              []string // child command; the cluster stops when it exits
}

func (o *options) newFlagSet(e *cli.Env) *pflag.FlagSet {
	flags := pflag.NewFlagSet("fs minicluster", pflag.ContinueOnError)
	flags.SetOutput(e.Stderr)
	flags.SortFlags = false

	flags.StringVar(&o.cfg.Dir, "dir", "redoubt-data",
		"directory for all data; formatted on first use, "+
			"and restarted with the nodes, racks and disks that it has")
	flags.BoolVar(&o.temp, "temp", false,
		"keep the data in a temporary directory that is removed on exit; use free ports unless ports are given")
	flags.BoolVar(&o.cfg.InMemory, "in-memory", false,
		"like --temp, but keep the disks in memory, which the command powercut requires")

	flags.IntVar(&o.cfg.RPCPort, "rpc-port", 8020, "port for clients; 0 picks a free one")
	flags.IntVar(&o.cfg.HTTPPort, "http-port", 9870,
		"port of the web console, WebHDFS and /metrics; 0 picks a free one, -1 disables it")
	flags.IntSliceVar(&o.cfg.OtherRPCPorts, "other-rpc-ports", nil,
		"client `PORTS` of the second and later NameNodes (default: free ones)")
	flags.IntSliceVar(&o.cfg.OtherHTTPPorts, "other-http-ports", nil,
		"HTTP `PORTS` of the second and later NameNodes (default: free ones)")
	flags.IntVar(&o.cfg.DataPort, "data-port", 0,
		"first port of the DataNodes, which take two each; 0 picks free ones")
	flags.IntVar(&o.cfg.ExternalPort, "external-port", 0,
		"also serve the whole cluster on this one `PORT`, for clients outside a container; "+
			"further NameNodes take the next ports; 0 picks free ones")
	flags.StringVar(&o.cfg.Bind, "bind", "",
		"listen on `ADDRESS`; 0.0.0.0 means all interfaces (default 127.0.0.1)")
	flags.StringVar(&o.cfg.Advertise, "advertise", "",
		"tell clients to connect to `HOST` (default: the --bind address, or this machine's address)")

	flags.IntVar(&o.cfg.NameNodes, "namenodes", 1,
		"number of NameNodes; 3 or 5 form an HA cluster with automatic failover")
	flags.IntVar(&o.cfg.Datanodes, "datanodes", 4,
		"number of DataNodes; 0: only a NameNode, for benchmarks that simulate DataNodes")
	flags.IntVar(&o.cfg.Racks, "racks", 0, "number of racks for the DataNodes; 0: one rack")
	flags.StringSliceVar(&o.cfg.RackNames, "rack-names", nil,
		"`RACKS` of the DataNodes in order, such as /a,/a,/b; --racks applies to the rest")
	flags.IntVar(&o.cfg.Replication, "replication", 0,
		"default number of replicas of new files (default 3, or as many as there are DataNodes)")
	flags.BoolVar(&o.noHome, "no-home", false,
		"don't create your home directory, so that a new cluster is empty")
	flags.BoolVar(&o.cfg.Secure, "secure", false,
		"start a KDC too, and require a Kerberos ticket or a delegation token from every client")
	flags.StringSliceVar(&o.principals, "principal", nil,
		"with --secure, create keytabs for `NAMES` in addition to alice and bob, such as carol,hive/localhost")

	flags.StringVar(&o.cfg.Policy, "policy", "",
		"storage policy of all files, such as RAID5 for parity instead of replicas")
	flags.StringSliceVar(&o.storageTypes, "storage-types", nil,
		"storage `TYPES` of each DataNode's volumes: DISK,SSD,ARCHIVE (default one DISK)")
	flags.StringVar(&o.capacity, "capacity", "",
		"limit each volume to `BYTES`, such as 64m (default: the whole disk, or 1g in memory)")

	flags.StringVar(&o.writeConf, "write-conf", "",
		"also write core-site.xml and hdfs-site.xml for clients into `DIR`")
	flags.StringVar(&o.readyFile, "ready-file", "",
		"write the --json line to `FILE` when the cluster is ready, and remove the file on exit")
	flags.BoolVar(&o.cfg.KMS, "kms", false, "also run a KMS, for encryption zones")
	flags.BoolVar(&o.json, "json", false, "print addresses, ports and directories as one line of JSON")
	flags.BoolVar(&o.commands, "commands", false, "read the fault injection commands below from standard input")
	flags.BoolVar(&o.withParent, "exit-with-parent", false,
		"exit when the parent process exits, even if it is killed")
	flags.BoolVar(&o.profiles, "pprof", false, "serve profiles at /debug/pprof/ on the HTTP ports")

	flags.StringArrayVar(&o.confDirs, "conf", nil,
		"read core-site.xml and hdfs-site.xml from `DIR`, ignoring their addresses and directories")
	flags.StringArrayVarP(&o.overrides, "define", "D", nil,
		"override a configuration property on all nodes with `KEY=VALUE`")
	flags.StringVar(&o.audit, "audit-log", "", "write the audit log to `FILE`; - is standard error")
	flags.BoolVarP(&o.verbose, "verbose", "v", false, "print the logs of the nodes")

	flags.Usage = func() { fmt.Fprintf(e.Stdout, usage, flags.FlagUsagesWrapped(80), faultCommandsHelp) }
	return flags
}

const usage = `Usage: fs minicluster [flags] [-- COMMAND [ARGUMENT ...]]

Runs a NameNode and DataNodes in one process, until Ctrl-C. Files are kept for
the next start with the same directory.

With a command, the cluster runs until the command exits, and returns its exit
code. The command finds the cluster by HADOOP_CONF_DIR, REDOUBT_URI and
REDOUBT_HTTP, and fs on its PATH:
  fs minicluster --temp -- pytest

%s
Fault injection commands:
%s
`

// parseArgs parses the command line of fs minicluster and reports whether the program must exit.
func (o *options) parseArgs(e *cli.Env, args []string) (exitStatus int, mustExit bool) {
	separator := slices.Index(args, "--")
	hasSeparator := separator >= 0
	if hasSeparator {
		args, o.command = args[:separator], args[separator+1:]
	}
	flags := o.newFlagSet(e)
	exitStatus, mustExit = e.ParseFlags(flags, args)
	if mustExit {
		return exitStatus, true
	}

	o.cfg.External = flags.Changed("external-port")
	err := o.buildConfig(e)
	switch {
	case err != nil:
	case hasSeparator && len(o.command) == 0:
		err = errors.New("there is no command after --")
	case hasSeparator && o.commands:
		err = errors.New("--commands and a command after -- both need standard input")
	case o.temp && flags.Changed("dir"):
		err = errors.New("--dir and --temp are mutually exclusive")
	case o.cfg.InMemory && flags.Changed("dir"):
		err = errors.New("--dir and --in-memory are mutually exclusive")
	case o.temp || o.cfg.InMemory:
		// A temporary cluster uses free ports, unless ports are given.
		o.cfg.Dir = ""
		for name, port := range map[string]*int{"rpc-port": &o.cfg.RPCPort, "http-port": &o.cfg.HTTPPort} {
			if !flags.Changed(name) {
				*port = 0
			}
		}
	}
	if err != nil {
		fmt.Fprintln(e.Stderr, "fs minicluster:", err)
		return cli.ExitUsage, true
	}

	o.cfg.KeepNameCopies = o.cfg.Dir != ""
	if err := o.applyStoredNodes(flags); err != nil {
		return reportError(e, addHintToStartupError(err, o.cfg.Dir)), true
	}
	if max(len(o.cfg.OtherRPCPorts), len(o.cfg.OtherHTTPPorts)) >= o.cfg.NameNodes {
		fmt.Fprintln(e.Stderr, "fs minicluster: --other-rpc-ports or --other-http-ports "+
			"lists more ports than there are other NameNodes")
		return cli.ExitUsage, true
	}
	return 0, false
}

// applyStoredNodes replaces the defaults of the flags with the nodes that the directory has.
func (o *options) applyStoredNodes(flags *pflag.FlagSet) error {
	cfg, given := &o.cfg, o.cfg
	if !flags.Changed("namenodes") {
		cfg.NameNodes = 0
	}
	if !flags.Changed("datanodes") {
		cfg.Datanodes = 0
	}
	err := cfg.ApplyStoredNodes()
	cfg.NameNodes = cmp.Or(cfg.NameNodes, given.NameNodes)
	cfg.Datanodes = cmp.Or(cfg.Datanodes, given.Datanodes)

	// These flags override the directory even if their value is zero.
	if flags.Changed("racks") {
		cfg.Racks, cfg.RackNames = given.Racks, given.RackNames
	}
	if flags.Changed("kms") {
		cfg.KMS = given.KMS
	}
	return err
}

// buildConfig validates the flags and completes the cluster's configuration from them.
func (o *options) buildConfig(e *cli.Env) error {
	if o.cfg.NameNodes < 1 || o.cfg.NameNodes%2 == 0 {
		return fmt.Errorf("--namenodes %d: want 1, 3 or 5: "+
			"an even number tolerates no more failures than one NameNode fewer", o.cfg.NameNodes)
	}
	if len(o.principals) > 0 && !o.cfg.Secure {
		return errors.New("--principal needs --secure")
	}
	if o.cfg.Datanodes < 0 {
		return fmt.Errorf("--datanodes %d: want 0 to 1000", o.cfg.Datanodes)
	}

	if o.cfg.Datanodes == 0 {
		o.cfg.Datanodes = -1 // -1 means no DataNodes; 0 would select the default
	}
	if o.profiles {
		o.cfg.Profiles = http.DefaultServeMux // net/http/pprof registers its handlers on this mux
	}

	level := slog.LevelWarn
	if o.verbose {
		level = slog.LevelDebug
	}
	o.cfg.Log = slog.New(slog.NewTextHandler(e.Stderr, &slog.HandlerOptions{Level: level}))

	// In a secure cluster the settings cannot be validated until the KDC is running, so pass them
	// to the minicluster unchecked.
	if o.cfg.Secure {
		o.cfg.ConfDirs, o.cfg.Settings = o.confDirs, o.overrides
		return o.parseVolumeFlags()
	}
	return errors.Join(o.parseVolumeFlags(), o.cfg.ApplyHadoopConf(o.confDirs, o.overrides))
}

// parseVolumeFlags parses --storage-types and --capacity.
func (o *options) parseVolumeFlags() (err error) {
	for _, name := range o.storageTypes {
		storageType, ok := dfs.ParseStorageType(name)
		if !ok {
			return fmt.Errorf("--storage-types: unknown storage type %q", name)
		}
		o.cfg.StorageTypes = append(o.cfg.StorageTypes, storageType)
	}

	if o.capacity == "" {
		return nil
	}
	if o.cfg.Capacity, err = number.ParseSize(o.capacity); err == nil && o.cfg.Capacity <= 0 {
		err = errors.New("it must be above 0")
	}
	if err != nil {
		return fmt.Errorf("--capacity %s: %w", o.capacity, err)
	}
	return nil
}

package miniclustercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/plainjson"

	"redoubt/internal/commands/cli"
	"redoubt/internal/config"
	"redoubt/internal/minicluster"
	"redoubt/internal/shellquote"
	"redoubt/vfs"
)

// clusterInfo describes a running minicluster in the --json output and in the file that signals
// readiness. Other programs parse it, so never remove a field.
type clusterInfo struct {
	URI  string `json:"uri"`  // cluster URI; with HA, clients also need the site files
	Host string `json:"host"` // host of the NameNode's RPC address
	Port int    `json:"port"`
	HTTP string `json:"http,omitempty"` // http:// or https:// URL of the first NameNode
	Conf string `json:"conf"`           // directory with core-site.xml and hdfs-site.xml
	Dir  string `json:"dir"`            // data directory
	User string `json:"user"`           // user name of the HDFS superuser
	PID  int    `json:"pid"`

	NameNodes []string `json:"namenodes"` // RPC host:port of each NameNode
	DataNodes []string `json:"datanodes"` // data transfer host:port of each DataNode
	ReadyMS   int64    `json:"ready_ms"`  // startup duration in milliseconds

	// External holds the public host:port of each NameNode's external port, if there are such ports.
	External []string `json:"external,omitempty"`

	// Env holds the environment variables with which a client of a Kerberos cluster authenticates
	// as the superuser.
	Env []string `json:"env,omitempty"`
}

func (o *options) buildClusterInfo(
	c *minicluster.Cluster, startupTime time.Duration,
) (info clusterInfo, err error) {
	host, port, err := net.SplitHostPort(c.RPCAddr())
	if err != nil {
		return info, err
	}

	info = clusterInfo{
		URI:       c.URI(),
		Host:      host,
		User:      c.User(),
		PID:       os.Getpid(),
		NameNodes: c.RPCAddrs(),
		DataNodes: c.DataTransferAddrs(),
		ReadyMS:   startupTime.Milliseconds(),
		External:  c.PublicAddrs(),
		Env:       c.Environ(),
	}
	info.HTTP = c.WebURL()
	info.Port, err = strconv.Atoi(port)
	if err != nil {
		return info, err
	}

	conf := cmp.Or(o.writeConf, c.ConfDir())
	if info.Conf, err = filepath.Abs(conf); err != nil {
		return info, err
	}
	info.Dir, err = filepath.Abs(c.Dir())
	return info, err
}

// announceReady reports that the minicluster is ready. It writes any files that the command line
// requested, and then prints to standard output.
func (o *options) announceReady(
	ctx context.Context, e *cli.Env, c *minicluster.Cluster, startupTime time.Duration,
) error {
	if !o.noHome {
		if err := c.MakeHome(ctx); err != nil {
			return err
		}
	}
	for _, name := range o.principals {
		if _, err := c.Keytab(name); err != nil {
			return fmt.Errorf("--principal: %w", err)
		}
	}
	if o.writeConf != "" {
		if err := c.WriteConf(o.writeConf); err != nil {
			return err
		}
	}
	o.warnIfSecurityFlagsOmitted(e.Stderr, c.Dir())

	info, err := o.buildClusterInfo(c, startupTime)
	if err != nil {
		return err
	}
	line, err := plainjson.Marshal(info)
	if err != nil {
		return err
	}
	line = append(line, '\n')
	if o.readyFile != "" {
		err := vfs.OSPerm(0o755).Publish(filepath.ToSlash(o.readyFile), func(w io.Writer) error {
			_, err := w.Write(line)
			return err
		})
		if err != nil {
			return fmt.Errorf("--ready-file: %w", err)
		}
	}

	switch {
	case o.json:
		_, err = e.Stdout.Write(line)
	// Skip the startup banner if the user gave a command to run, to keep that command's output
	// clean.
	case len(o.command) == 0:
		fmt.Fprintf(e.Stdout, "ready in %d ms: %s %s\n", info.ReadyMS, info.URI, cmp.Or(info.HTTP, "http://-"))
		for _, addr := range info.External {
			fmt.Fprintf(e.Stdout, "external port: hdfs://%s\n", addr)
		}
		o.printExampleCommands(e.Stdout, c, &info)
	}
	return err
}

// warnIfSecurityFlagsOmitted warns if a minicluster is restarted on a data directory without the
// --secure flag that it had before, which must be repeated at every start, or with --kms=false.
func (o *options) warnIfSecurityFlagsOmitted(w io.Writer, dir string) {
	used := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}

	if used("kerberos") && !o.cfg.Secure {
		fmt.Fprintf(w,
			"%s was used with --secure before. Without that flag, no client needs a ticket.\n", dir)
	}
	if used("kms") && !o.cfg.KMS {
		fmt.Fprintf(w,
			"%s was used with --kms before. Without a KMS, its encryption zones are unreadable.\n", dir)
	}
}

func removeReadyFile(file string) error {
	if file == "" {
		return nil
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--ready-file: %w", err)
	}
	return nil
}

// printExampleCommands prints example commands for using the cluster.
func (o *options) printExampleCommands(w io.Writer, c *minicluster.Cluster, info *clusterInfo) {
	program := cli.ProgramName()
	stopHint := "Ctrl-C stops the cluster. Its files are kept for the next start."
	if o.temp {
		stopHint = "Ctrl-C stops the cluster and removes all its files."
	}

	if o.cfg.Secure {
		exports := "HADOOP_CONF_DIR=" + shellquote.Quote(info.Conf)
		for _, variable := range info.Env {
			name, value, _ := strings.Cut(variable, "=")
			exports += " " + name + "=" + shellquote.Quote(value)
		}
		aliceKeytab, _ := c.Keytab("alice") // cannot fail: the keytab was written at startup

		fmt.Fprintf(w, "\nIn another terminal, for these programs and Hadoop's own:\n"+
			"  export %s\n  %s -ls /\n", exports, program)
		fmt.Fprintf(w, "These variables select the superuser's ticket. To act as another user:\n"+
			"  %[1]s -mkdir -p /user/alice && %[1]s -chown alice /user/alice\n"+
			"  KRB5KEYTAB=%[2]s KRB5PRINCIPAL=alice %[1]s -touch hello\n%[3]s\n",
			program, shellquote.Quote(aliceKeytab), stopHint)
		return
	}

	if o.writeConf != "" {
		fmt.Fprintf(w, "\nIn another terminal, for these programs and Hadoop's own:\n"+
			"  export HADOOP_CONF_DIR=%s\n  %[2]s -ls /\n", shellquote.Quote(o.writeConf), program)
		if len(c.RPCAddrs()) > 1 {
			fmt.Fprintf(w, "  %s haadmin -members\n", program)
		}
		fmt.Fprintln(w, stopHint)
		return
	}

	uri := c.URI()
	if len(info.External) > 0 { // the other terminal may be outside the container
		uri = "hdfs://" + info.External[0]
	}
	if uri != config.DefaultFS {
		program += " -fs " + uri
	}
	fmt.Fprintf(w, "\nIn another terminal:\n  %[1]s -put README.md .\n  %[1]s -ls\n"+
		"or with Hadoop's own: hadoop fs -fs %[2]s -ls /\n%[3]s\n", program, uri, stopHint)
}

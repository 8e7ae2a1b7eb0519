package hadoop

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"redoubt/internal/commands/cli"
	nameserver "redoubt/internal/namenode/server"
)

// With the shell profile deploy/hadoop/redoubt.sh, Hadoop's own scripts start fs in place of java:
//
//	fs -Dproc_SERVER JVM-OPTION... CLASS ARG...
//
// The process keeps this command line, because the scripts recognize a running server by it.

// processMarker, followed by the server's name, is the first argument that Hadoop passes to java.
const processMarker = "-Dproc_"

// parseJavaCommandLine splits the arguments with which Hadoop's scripts start a server. The server
// is nil if args have another form.
func parseJavaCommandLine(args []string) (server *serverCommand, jvmOptions, serverArgs []string) {
	for _, s := range serverCommands() {
		class := slices.IndexFunc(args, func(arg string) bool {
			return strings.HasPrefix(arg, "org.apache.hadoop.") && strings.HasSuffix(arg, "."+s.class)
		})
		if class > 0 && args[0] == processMarker+s.name {
			return &s, args[1:class], args[class+1:]
		}
	}
	return nil, nil, nil
}

// findJavaProperty returns the value of the last -Dkey=value option, or "".
func findJavaProperty(jvmOptions []string, key string) string {
	for _, option := range slices.Backward(jvmOptions) {
		if value, ok := strings.CutPrefix(option, "-D"+key+"="); ok {
			return value
		}
	}
	return ""
}

// log4jLevels maps the levels of Log4j, other than the default, to Redoubt's.
var log4jLevels = map[string]string{
	"ALL": "debug", "TRACE": "debug", "DEBUG": "debug", "WARN": "warn",
	"ERROR": "error", "FATAL": "error", "OFF": "error",
}

// runInPlaceOfJava runs a server for Hadoop's scripts, and logs where Hadoop's server would.
func runInPlaceOfJava(ctx context.Context, e cli.Env, server *serverCommand, jvmOptions, args []string) int {
	in := &invocation{Env: &e, name: "hdfs", scriptOwnsPIDFile: true}
	in.path = cmp.Or(in.getenv("REDOUBT_HDFS_SCRIPT"), in.name)
	if dir := in.getenv("HADOOP_CONF_DIR"); dir != "" {
		e.Sources.Dirs = []string{dir} // advised commands name it, since it may come from --config
	}

	level, appenders, _ := strings.Cut(findJavaProperty(jvmOptions, "hadoop.root.logger"), ",")
	in.logLevel = log4jLevels[strings.ToUpper(level)]
	if appenders != "" && !strings.Contains(strings.ToLower(appenders), "console") {
		name := filepath.Join(findJavaProperty(jvmOptions, "hadoop.log.dir"),
			findJavaProperty(jvmOptions, "hadoop.log.file"))
		file, err := nameserver.OpenAuditLog(name, e.Stderr) // for its rotation by size
		if err != nil {
			fmt.Fprintf(e.Stderr, "WARNING: logging here instead of to %s: %v\n", name, err)
		} else if file != nil {
			defer file.Close()
			e.Stderr = &lockedWriter{w: file}
		}
	}

	return server.run(in, ctx, args)
}

// lockedWriter makes a writer safe for concurrent use.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}

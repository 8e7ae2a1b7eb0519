package hadoop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/container"
	"redoubt/internal/commands/program"
)

// delegateToHadoop runs a non-HDFS command with this machine's real Hadoop installation, if any.
func (in *invocation) delegateToHadoop(ctx context.Context, args []string) int {
	executable := in.findApacheHadoopCommand()
	if executable == "" {
		command := in.name
		if in.name == "hadoop" || in.name == "hdfs" {
			command += " " + args[0]
		}
		if in.getenv(container.MarkerEnv) != "" {
			fmt.Fprintf(in.Stderr, "%s: this image has no Java. Run the command in a container with "+
				"Hadoop's image, such as the ResourceManager's.\n", command)
			return cli.ExitFailed
		}
		fmt.Fprintf(in.Stderr, "%s: Redoubt does not include this part of Hadoop. "+
			"Unpack a Hadoop release, and set HADOOP_HOME to its directory: then this command runs it. "+
			"It uses this HDFS through fs.defaultFS.\n", command)
		return cli.ExitFailed
	}

	hadoopArgs := slices.Concat(in.confDirArgs(), in.options, args)
	return in.runChildProcess(exec.CommandContext(ctx, executable, hadoopArgs...))
}

// runChildProcess runs cmd with this command's standard streams and returns its exit code.
func (in *invocation) runChildProcess(cmd *exec.Cmd) int {
	cmd.Stdin = in.Stdin
	cmd.Stdout = program.UncheckedOutput(in.Stdout)
	cmd.Stderr = in.Stderr

	err := cmd.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	if err != nil {
		fmt.Fprintln(in.Stderr, err)
		return cli.ExitFailed
	}
	return 0
}

// findApacheHadoopCommand returns the path of the invoked command in an Apache Hadoop installation,
// or "". An installation must contain bin/hadoop, so that the JavaScript package manager yarn is
// not mistaken for Hadoop's yarn.
func (in *invocation) findApacheHadoopCommand() string {
	homes := []string{in.getenv("HADOOP_HOME")}
	for _, dir := range filepath.SplitList(in.getenv("PATH")) {
		homes = append(homes, filepath.Dir(dir))
	}

	for _, home := range homes {
		if home == "" || !isOtherExecutable(filepath.Join(home, "bin", "hadoop")) {
			continue
		}
		for _, dir := range []string{"bin", "sbin"} {
			if executable := filepath.Join(home, dir, in.name); isOtherExecutable(executable) {
				return executable
			}
		}
	}
	return ""
}

// isStartedViaSameNameSymlink reports whether the program was started through a symlink to a file
// of the same name. Such links are installed on every user's PATH, where they could hide Apache
// Hadoop's commands. The caller therefore runs Hadoop's command instead, if there is one.
func isStartedViaSameNameSymlink(argv0 string) bool {
	file, err := exec.LookPath(argv0)
	if err != nil {
		return false
	}
	target, err := os.Readlink(file)
	return err == nil && filepath.Base(target) == filepath.Base(file)
}

// isOtherExecutable reports whether file is an executable other than this program.
func isOtherExecutable(file string) bool {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() || info.Mode()&0o111 == 0 {
		return false
	}

	self, err := os.Executable()
	if err != nil {
		return false
	}
	selfInfo, err := os.Stat(self)
	return err == nil && !os.SameFile(info, selfInfo)
}

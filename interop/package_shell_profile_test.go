package interop

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

var hadoopHome = flag.String("hadoop.home", "", "an unpacked release of Hadoop 3, whose scripts to test")

func TestHadoopScriptsRunRedoubtWithShellProfile(t *testing.T) {
	if *hadoopHome == "" {
		t.Skip("Hadoop's Maven artifacts lack its scripts: -hadoop.home DIR runs it")
	}
	dir, port := t.TempDir(), findFreePorts(t, 1)
	profile, err := os.ReadFile("../deploy/hadoop/redoubt.sh")
	require.NoError(t, err)
	settings := []string{fmt.Sprint("fs.defaultFS=hdfs://127.0.0.1:", port), "hadoop.tmp.dir=" + dir}
	addresses := []string{"dfs.namenode.http-address=127.0.0.1:0", "dfs.datanode.address=127.0.0.1:0",
		"dfs.datanode.ipc.address=127.0.0.1:0", "dfs.datanode.http.address=127.0.0.1:0",
		"dfs.namenode.secondary.http-address=127.0.0.1:0"}
	for name, text := range map[string]string{
		"redoubt.sh":       string(profile),
		"core-site.xml":    "<configuration>" + formatProperties(settings...) + "</configuration>",
		"hdfs-site.xml":    "<configuration>" + formatProperties(addresses...) + "</configuration>",
		"workers":          "localhost\n",
		"log4j.properties": "log4j.rootLogger=OFF\n",
		"ssh":              "#!/bin/bash\nshift 3\neval \"$*\"\n", // ssh -q HOST -- COMMAND
		"hadoop-env.sh": `export JAVA_HOME=${JAVA_HOME:-$(dirname "$(readlink -f "$(type -P java)")")/..}
			hadoop_privilege_check() { false; } # even root switches no users`,
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
	}
	env := append(os.Environ(), "HADOOP_HOME="+*hadoopHome, "HADOOP_CONF_DIR="+dir,
		"HADOOP_LOG_DIR="+dir+"/logs", "HADOOP_PID_DIR="+dir+"/pids", "HADOOP_SSH_OPTS=-q",
		"HADOOP_STOP_TIMEOUT=60", "REDOUBT_FS="+programPath(t, "fs"),
		fmt.Sprintf("PATH=%s:%s/bin:%[2]s/sbin:%s", dir, *hadoopHome, os.Getenv("PATH")))
	run := func(script string) string {
		cmd := exec.Command("bash", "-ec", script)
		cmd.Dir, cmd.Env = dir, env
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s: %s", script, out)
		return string(out)
	}
	defer run("kill $(cat pids/*) || true")

	run("hdfs namenode -format; cp -r dfs/name before; mkdir shellprofile.d; mv redoubt.sh shellprofile.d")
	for _, script := range []string{
		"! hdfs namenode", "! yes | hdfs namenode -format", "! hdfs namenode -format -force",
		"! hdfs --daemon start namenode && cat logs/*.log",
	} {
		require.Contains(t, run(script), "docs/guides/migration.md")
		run("diff -r before dfs/name")
	}
	require.Contains(t, run("hdfs namenode 2>&1 | grep ' import ' | sh"), "Imported into")

	require.Contains(t, run("rm -r dfs; hdfs namenode -format"), "formatted "+dir)
	require.NotRegexp(t, "WARNING|ERROR", run("start-dfs.sh"))
	run(`timeout 60 sh -c 'until "$REDOUBT_FS" -put -f workers /; do :; done'`)
	require.Contains(t, run("hdfs dfs -cat /workers"), "localhost")
	require.Contains(t, run("jar cf job.jar workers; hadoop jar job.jar org.apache.hadoop.fs.FsShell -ls /"),
		"/workers")
	require.Contains(t, run("cat logs/*-namenode-*.log"), "msg=serving")
	require.Contains(t, run("hdfs --daemon status datanode; ! hdfs --daemon start datanode"), "Stop it first")
	require.Empty(t, run("hdfs --daemon stop datanode; hdfs --daemon start datanode"))
	require.NotRegexp(t, "WARNING|ERROR", run("cat pids/* > started; stop-dfs.sh"))
	run("test $(wc -l < started) = 3; ! ps -p $(paste -sd, started)")
}

package interop

import (
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

var handovers = flag.Int("leaders.handovers", 0, "measure so many handovers under Hadoop's client for each way to hand over; 0: not at all")

// TestClientStallDuringLeadershipTransfer prints how long Hadoop's client stalls during a Raft
// leadership transfer. It tries three triggers: Redoubt's haadmin, Hadoop's haadmin, and stopping
// the leader. Hadoop's haadmin reuses a JVM, whose startup would skew the result. It asserts
// nothing.
func TestClientStallDuringLeadershipTransfer(t *testing.T) {
	if *handovers == 0 {
		t.Skip("-leaders.handovers N measures, for a minute")
	}
	quick := fastFailoverClientSettings(t)
	n := startHACluster(t, 3, 3)
	hadoop := getHadoopShell(t)
	stopped := -1
	third := func(a, b string) string { return strings.NewReplacer(a, "", b, "", " ", "").Replace("nn1 nn2 nn3") }
	ways := []struct {
		name string
		do   func(from, to string)
	}{
		{"none", func(string, string) {}},
		{"our haadmin -failover", func(from, to string) {
			out, err := n.newCommand(t, "fs", "haadmin", "-failover", from, to).CombinedOutput()
			require.NoError(t, err, "%s", out)
		}},
		{"our haadmin -failover to the one after the next", func(from, to string) {
			out, err := n.newCommand(t, "fs", "haadmin", "-failover", from, third(from, to)).CombinedOutput()
			require.NoError(t, err, "%s", out)
		}},
		{"SIGTERM", func(from, _ string) {
			i := int(from[2] - '1')
			n.signalNameNode(t, i, syscall.SIGTERM)
			_, err := n.nameNodes[i].Process.Wait()
			require.NoError(t, err)
			stopped = i
		}},
		{"Hadoop's haadmin -failover", func(from, to string) {
			r := hadoop.run(
				t,
				currentUser(t),
				"org.apache.hadoop.hdfs.tools.DFSHAAdmin",
				"-conf",
				filepath.Join(n.conf, "hdfs-site.xml"),
				"-failover",
				from,
				to,
			)
			require.Zero(t, r.code, "%s", r.err)
		}},
	}
	for _, client := range []struct {
		name     string
		settings []string
		ways     int
	}{{"written", quick, len(ways)}, {"default", nil, 2}} {
		load := startLoadGenerator(
			t,
			n.conf,
			client.name,
			append([]string{"./hadoop", "java", "java/Load.java", n.uri + "/" + client.name, "8"}, client.settings...)...)
		for _, way := range ways[:client.ways] {
			var gaps, worsts []int
			for range *handovers {
				load.waitForProgress(t, 500)
				leader := n.waitForLeader(t)
				var all, worst int
				load.sendControlCommand(t, "gap", &all, &worst)
				way.do(fmt.Sprint("nn", leader+1), fmt.Sprint("nn", (leader+1)%3+1))
				load.waitForProgress(t, 300)
				load.sendControlCommand(t, "gap", &all, &worst)
				gaps, worsts = append(gaps, all), append(worsts, worst)
				if stopped >= 0 {
					n.startNameNode(t, stopped)
					stopped = -1
				}
			}
			slices.Sort(gaps)
			slices.Sort(worsts)
			t.Logf("%s settings, handed over by %s: longest time without a success %d ms, median of %v; for the unluckiest thread %d ms, median of %v",
				client.name, way.name, gaps[len(gaps)/2], gaps, worsts[len(worsts)/2], worsts)
		}
		load.stopAndVerify(t)
	}
}

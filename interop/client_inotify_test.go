package interop

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

// Hadoop's DFSInotifyEventInputStream follows the namespace while another client makes every kind
// of change. testdata/events.txt is the output from real Hadoop: ./hadoop java java/Events.java
// hdfs://... > testdata/events.txt
func TestInotifyEventsMatchHadoop(t *testing.T) {
	skipWithoutHadoop(t)
	want, err := os.ReadFile("testdata/events.txt")
	require.NoError(t, err)
	c := startRedoubt(t, "--datanodes", "1", "-Ddfs.permissions.superusergroup=root")
	require.Equal(t, string(want), runJavaSource(t, "java/Events.java", c.uri))
}

package minicluster_test

import (
	"io/fs"
	"testing"

	"redoubt/minicluster"
)

// TestUpload is the example in docs/guides/testing.md; upload is the code under test.
func TestUpload(t *testing.T) {
	cluster := minicluster.Start(t, minicluster.Config{DataNodes: 3})
	if err := upload(cluster.URI(), "/greeting"); err != nil {
		t.Fatal(err)
	}

	cluster.DataNode(0).Kill()
	cluster.DataNode(1).Disk(0).Unplug()
	text, err := fs.ReadFile(cluster.FS(), "greeting")
	if err != nil || string(text) != "hello" {
		t.Errorf("got %q, %v", text, err)
	}
}

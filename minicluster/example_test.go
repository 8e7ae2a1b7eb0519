package minicluster_test

import (
	"context"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"redoubt/client"
	"redoubt/minicluster"
)

// A test starts a cluster and passes its address to the code under test, which may use any HDFS
// client.
func ExampleStart() {
	_ = func(t *testing.T) { // in a real test, this function is TestUpload(t *testing.T)
		cluster := minicluster.Start(t, minicluster.Config{DataNodes: 3})

		if err := upload(cluster.URI(), "/greeting"); err != nil {
			t.Fatal(err)
		}
		text, err := fs.ReadFile(cluster.FS(), "greeting")
		if err != nil || string(text) != "hello" {
			t.Errorf("got %q, %v", text, err)
		}
	}
}

// Outside a test, the program closes the cluster itself. Here a DataNode dies, and the cluster
// re-replicates its blocks.
func ExampleNew() {
	ctx := context.Background()
	cluster, err := minicluster.New(ctx, minicluster.Config{DataNodes: 4, DeadAfter: 3 * time.Second})
	panicOnError(err)
	defer cluster.Close()
	panicOnError(upload(cluster.URI(), "/greeting"))

	cluster.DataNode(0).Kill()
	panicOnError(cluster.WaitForRedundancy(ctx))
	blocks, err := cluster.Client().BlockLocations(ctx, "/greeting", 0, 1)
	panicOnError(err)
	fmt.Println(len(blocks.Blocks[0].Locs), "replicas")
	// Output: 3 replicas
}

// One byte is corrupted on the first DataNode's disk. Readers get the correct data from another
// replica.
func ExampleCluster_CorruptReplicas() {
	ctx := context.Background()
	cluster, err := minicluster.New(ctx, minicluster.Config{DataNodes: 2})
	panicOnError(err)
	defer cluster.Close()
	panicOnError(upload(cluster.URI(), "/greeting"))

	panicOnError(cluster.CorruptReplicas(ctx, "/greeting", 0, 0))
	text, err := fs.ReadFile(cluster.FS(), "greeting")
	fmt.Println(string(text), err)
	// Output: hello <nil>
}

// Blocks are protected by parity instead of replication.
func ExampleConfig_parity() {
	cluster, err := minicluster.New(context.Background(), minicluster.Config{DataNodes: 6, Policy: "RAID5"})
	panicOnError(err)
	defer cluster.Close()
	panicOnError(upload(cluster.URI(), "/greeting"))
	st, err := cluster.Client().Stat(context.Background(), "/greeting")
	panicOnError(err)
	policies, err := cluster.Client().StoragePolicies(context.Background())
	panicOnError(err)
	for _, p := range policies {
		if p.ID == st.StoragePolicy {
			fmt.Println(p.Name)
		}
	}
	// Output: RAID5
}

// upload is the code under test. It connects as the current user, who is the cluster's superuser.
func upload(uri, path string) error {
	c, err := client.Open(client.Config{NameNodes: []string{strings.TrimPrefix(uri, "hdfs://")}})
	if err != nil {
		return err
	}
	defer c.Close()
	w, err := c.Create(context.Background(), path, client.CreateOptions{})
	if err != nil {
		return err
	}
	fmt.Fprint(w, "hello")
	return w.Close()
}

func panicOnError(err error) {
	if err != nil {
		panic(err)
	}
}

package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"os"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/minicluster"
	"redoubt/internal/namenode"
)

// startCluster starts an in-process cluster for the examples and returns the NameNode's address.
func startCluster() (nameNode string, stop func()) {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	cluster, err := minicluster.New(context.Background(), minicluster.Config{
		Dir: dir, Datanodes: 1, HTTPPort: -1, NameNode: func(cfg *namenode.Config) { cfg.Superuser = "alice" },
	})
	if err != nil {
		log.Fatal(err)
	}
	return cluster.RPCAddr(), func() {
		if err := errors.Join(cluster.Close(), os.RemoveAll(dir)); err != nil {
			log.Fatal(err)
		}
	}
}

// This example writes, reads and appends to a file.
func Example() {
	nameNode, stop := startCluster()
	defer stop()
	ctx := context.Background()

	c, err := client.Open(client.Config{NameNodes: []string{nameNode}, User: "alice"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	w, err := c.Create(ctx, "/notes/today.txt", client.CreateOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Fprintln(w, "safe on disk when Close returns")
	if err := w.Close(); err != nil { // the file is complete only if Close succeeds
		log.Fatal(err)
	}

	w, err = c.Append(ctx, "/notes/today.txt", client.AppendOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Fprintln(w, "and so is this")
	if err := w.Close(); err != nil {
		log.Fatal(err)
	}

	f, err := c.Open(ctx, "/notes/today.txt")
	if err != nil {
		log.Fatal(err)
	}
	defer f.Close()
	if _, err := io.Copy(os.Stdout, f); err != nil {
		log.Fatal(err)
	}
	// Output:
	// safe on disk when Close returns
	// and so is this
}

// This example creates, renames and lists directories. Errors have a dfs.Kind, and match the io/fs
// errors where one applies.
func ExampleClient_List() {
	nameNode, stop := startCluster()
	defer stop()
	ctx := context.Background()
	c, err := client.Open(client.Config{NameNodes: []string{nameNode}, User: "alice"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	for _, dir := range []string{"/logs/2026/11", "/logs/2026/12", "/logs/new"} {
		if err := c.Mkdirs(ctx, dir, client.MkdirsOptions{}); err != nil {
			log.Fatal(err)
		}
	}
	if err := c.Rename(ctx, "/logs/new", "/logs/2027", client.RenameOptions{}); err != nil {
		log.Fatal(err)
	}
	list, err := c.List(ctx, "/logs")
	if err != nil {
		log.Fatal(err)
	}
	for _, st := range list {
		fmt.Println(st.Name, st.Owner, st.Children)
	}

	_, err = c.Stat(ctx, "/logs/new")
	fmt.Println(dfs.Is(err, dfs.NotFound), errors.Is(err, fs.ErrNotExist))
	// Output:
	// 2026 alice 2
	// 2027 alice 0
	// true true
}

// Any code that accepts an io/fs.FS works on HDFS.
func ExampleClient_FS() {
	nameNode, stop := startCluster()
	defer stop()
	ctx := context.Background()
	c, err := client.Open(client.Config{NameNodes: []string{nameNode}, User: "alice"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for _, name := range []string{"/site/index.html", "/site/img/logo.svg"} {
		w, err := c.Create(ctx, name, client.CreateOptions{})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Fprint(w, "contents of ", name)
		if err := w.Close(); err != nil {
			log.Fatal(err)
		}
	}

	site := c.FS(ctx, "/site")
	err = fs.WalkDir(site, ".", func(name string, d fs.DirEntry, err error) error {
		fmt.Println(name, d.IsDir())
		return err
	})
	if err != nil {
		log.Fatal(err)
	}
	text, err := fs.ReadFile(site, "img/logo.svg")
	fmt.Println(string(text), err)
	// Output:
	// . true
	// img true
	// img/logo.svg false
	// index.html false
	// contents of /site/img/logo.svg <nil>
}

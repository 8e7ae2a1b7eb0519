// Remoteclient lets a test call package client, with its default settings, over HTTP. The
// comparison of faults in interop runs one workload through this program and through
// RemoteClient.java, which does the same for Hadoop's client.
//
// Usage:
//
//	remoteclient NAMENODE[,...] PORT
//
// A request is POST /OPERATION/PATH, whose body is the data to write. The response is the data that
// was read, or an error message with status 500.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"

	"redoubt/client"
)

type server struct {
	client    *client.Client
	recoverer *client.Client // holds no leases
	writers   sync.Map       // path to *client.Writer
}

func main() {
	fmt.Fprintln(os.Stderr, "remoteclient:", serve(os.Args[1:]))
	os.Exit(1)
}

// serve answers requests until it fails.
func serve(args []string) (err error) {
	if len(args) != 2 {
		return errors.New("expected the arguments NAMENODE[,...] PORT")
	}
	s := &server{}
	cfg := client.Config{NameNodes: strings.Split(args[0], ",")}
	if s.client, err = client.Open(cfg); err != nil {
		return err
	}
	if s.recoverer, err = client.Open(cfg); err != nil {
		return err
	}
	http.HandleFunc("POST /{operation}/{path...}", func(w http.ResponseWriter, r *http.Request) {
		data, err := io.ReadAll(r.Body)
		if err == nil {
			// A writer outlives the request that has created it.
			data, err = s.runOperation(context.Background(), r.PathValue("operation"), "/"+r.PathValue("path"), data)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_, _ = w.Write(data) // the caller may have stopped waiting
	})
	return http.ListenAndServe(":"+args[1], nil)
}

func (s *server) runOperation(ctx context.Context, operation, path string, data []byte) ([]byte, error) {
	switch operation {
	case "mkdirs":
		return nil, s.client.Mkdirs(ctx, path, client.MkdirsOptions{})
	case "read":
		f, err := s.client.Open(ctx, path)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return io.ReadAll(f)
	case "recoverLease":
		closed, err := s.recoverer.RecoverLease(ctx, path)
		if err == nil && !closed {
			err = errors.New("the file is still open")
		}
		return nil, err
	case "create":
		w, err := s.client.Create(ctx, path, client.CreateOptions{})
		if err == nil {
			s.writers.Store(path, w)
		}
		return nil, err
	case "append":
		w, err := s.client.Append(ctx, path, client.AppendOptions{})
		if err == nil {
			s.writers.Store(path, w)
		}
		return nil, err
	}
	return nil, s.writeAndFinish(operation, path, data)
}

// writeAndFinish writes to an open file, and then flushes, syncs or closes it.
func (s *server) writeAndFinish(operation, path string, data []byte) error {
	stored, ok := s.writers.Load(path)
	if !ok {
		return fmt.Errorf("%s is not open", path)
	}
	w := stored.(*client.Writer)
	if _, err := w.Write(data); err != nil {
		return err
	}
	switch operation {
	case "hflush":
		return w.Flush()
	case "hsync":
		return w.Sync(false)
	case "close":
		return w.Close()
	}
	return fmt.Errorf("unknown operation %q", operation)
}

//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"

	"redoubt/client"
)

// store is one client of a system, with its own connections.
type store interface {
	// put creates or replaces a file, and creates its parent directories.
	put(ctx context.Context, path string, data []byte) error
	get(ctx context.Context, path string) (io.ReadCloser, error)
	stat(ctx context.Context, path string) error
	io.Closer
}

// hdfsStore accesses Redoubt or Hadoop with Redoubt's client, over TCP.
type hdfsStore struct{ *client.Client }

func connectHDFS(addr string) (hdfsStore, error) {
	c, err := client.Open(client.Config{NameNodes: []string{addr}})
	return hdfsStore{c}, err
}

func (s hdfsStore) put(ctx context.Context, path string, data []byte) error {
	return s.WriteFile(ctx, path, data, client.CreateOptions{Overwrite: true})
}

func (s hdfsStore) get(ctx context.Context, path string) (io.ReadCloser, error) {
	return s.Open(ctx, path)
}

func (s hdfsStore) stat(ctx context.Context, path string) error {
	_, err := s.Stat(ctx, path)
	return err
}

// httpStore accesses a server that maps PUT, GET and HEAD to files.
type httpStore struct {
	client                   *http.Client
	base, putQuery, getQuery string
}

func newHTTPStore(base, putQuery string) httpStore {
	// The buffers hold a small file with its headers, so that it takes one system call.
	transport := &http.Transport{WriteBufferSize: 64 << 10, ReadBufferSize: 64 << 10}
	return httpStore{client: &http.Client{Transport: transport}, base: base, putQuery: putQuery}
}

// send sends a request and returns the body of a successful response.
func (s httpStore) send(ctx context.Context, method, path string, b []byte) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, s.base+path, bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 {
		defer resp.Body.Close()
		return nil, fmt.Errorf("%s %s: %s", method, req.URL, resp.Status)
	}
	return resp.Body, nil
}

// discardBody reads a response to its end, so that the connection is reused.
func discardBody(body io.ReadCloser, err error) error {
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(io.Discard, body)
	return err
}

func (s httpStore) put(ctx context.Context, path string, data []byte) error {
	return discardBody(s.send(ctx, http.MethodPut, path+s.putQuery, data))
}

func (s httpStore) get(ctx context.Context, path string) (io.ReadCloser, error) {
	return s.send(ctx, http.MethodGet, path+s.getQuery, nil)
}

func (s httpStore) stat(ctx context.Context, path string) error {
	return discardBody(s.send(ctx, http.MethodHead, path, nil))
}

func (s httpStore) Close() error {
	s.client.CloseIdleConnections()
	return nil
}

package webhdfs

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/web/signin"
	"redoubt/internal/wire/hdfsrpc"
)

// Client is a WebHDFS or HttpFS client for Redoubt or Hadoop. It is safe for concurrent use.
type Client struct {
	// Addrs lists the host:port of the NameNodes' HTTP servers or of a gateway, tried in order.
	Addrs []string
	User  string // user name, sent as the user.name parameter
	DoAs  string // user to impersonate, if any
	HTTP  *http.Transport
	// Credentials are sent only to Addrs. DataNodes get a delegation token from the redirect URL.
	Credentials *signin.Credentials

	scheme string
}

// NewClient returns a client that connects on first use. It uses HTTPS if given a TLS config.
func NewClient(addrs []string, user string, tlsConfig *tls.Config) *Client {
	scheme := "http"
	if tlsConfig != nil {
		scheme = "https"
	}
	return &Client{Addrs: addrs, User: user, scheme: scheme,
		HTTP: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableCompression: true, TLSClientConfig: tlsConfig}}
}

// Close closes idle connections.
func (c *Client) Close() error {
	c.HTTP.CloseIdleConnections()
	return nil
}

const (
	maxResponseBytes = 1 << 30 // size limit of a response decoded in memory
	maxRedirects     = 4       // redirects followed per request; normally one suffices
	maxExcludedNodes = 4       // number of unreachable DataNodes after which a request fails
)

// Call executes a WebHDFS operation and decodes the named field of the JSON response into out. If
// out is nil, the response is discarded.
func (c *Client) Call(ctx context.Context, method, path, op string, params url.Values, jsonField string, out any) error {
	reply, err := c.sendWithFailover(ctx, method, path, op, params)
	if err != nil {
		return err
	}
	defer reply.Body.Close()
	if out == nil {
		return nil
	}
	fields := map[string]json.RawMessage{}
	if err := json.NewDecoder(io.LimitReader(reply.Body, maxResponseBytes)).Decode(&fields); err != nil {
		return &dfs.Error{Op: op, Path: path, Kind: dfs.Other, Msg: "the response is not JSON", Err: err}
	}
	return json.Unmarshal(fields[jsonField], out)
}

// sendWithFailover sends a request to the first active server and follows its redirects.
func (c *Client) sendWithFailover(ctx context.Context, method, path, op string, params url.Values) (*http.Response, error) {
	var last error
	for _, addr := range c.Addrs {
		reply, err := c.sendRequest(ctx, method, c.buildURL(addr, path, op, params), nil)
		for range maxRedirects {
			if err == nil && reply.StatusCode == http.StatusTemporaryRedirect {
				reply, err = c.followRedirect(ctx, method, reply, nil)
			}
		}
		if err == nil {
			return reply, nil
		}
		last = err
		var own *dfs.Error
		if errors.As(err, &own) && own.Kind != dfs.Standby || ctx.Err() != nil {
			break // fail over only after a standby or connection error
		}
	}
	return nil, last
}

func (c *Client) buildURL(addr, path, op string, params url.Values) string {
	q := url.Values{"op": {op}, "user.name": {c.User}}
	if c.DoAs != "" {
		q.Set("doas", c.DoAs)
	}
	maps.Copy(q, params)
	u := url.URL{Scheme: c.scheme, Host: addr, Path: Prefix + path, RawQuery: q.Encode()}
	return u.String()
}

// followRedirect sends the request to the DataNode in a NameNode's redirect. If that DataNode is
// unreachable, it asks the NameNode for another. The retry is safe because body is still unread.
func (c *Client) followRedirect(ctx context.Context, method string, reply *http.Response, body io.Reader) (*http.Response, error) {
	var excluded []string
	for {
		_ = reply.Body.Close()
		to, err := reply.Location()
		if err != nil {
			return nil, errors.New("a redirect without a location") // omit err, whose URL could reveal the delegation token
		}
		if c.scheme == "https" && to.Scheme != "https" {
			return nil, dfs.Errorf(dfs.Other, "%s redirects to %s without TLS: the request is not sent there", reply.Request.URL.Host, to.Host)
		}
		done, err := c.sendRequest(ctx, method, to.String(), body)
		var lost *net.OpError
		if !errors.As(err, &lost) || lost.Op != "dial" || len(excluded) == maxExcludedNodes {
			return done, err
		}
		excluded = append(excluded, to.Host)
		again := *reply.Request.URL
		query := again.Query()
		query.Set("excludedatanodes", strings.Join(excluded, ","))
		again.RawQuery = query.Encode()
		another, failed := c.sendRequest(ctx, method, again.String(), nil)
		if failed != nil {
			return nil, err // no other DataNode is available
		}
		reply = another
	}
}

// sendRequest makes one HTTP request and converts an error response to an error.
func (c *Client) sendRequest(ctx context.Context, method, rawURL string, body io.Reader) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, rawURL, body)
	if err != nil {
		return nil, err
	}
	if body != nil {
		req.Body = io.NopCloser(body) // keep a failed request from closing the caller's body
		req.Header.Set("Content-Type", "application/octet-stream")
	}
	req.Header.Set("X-XSRF-HEADER", "")
	var creds *signin.Credentials
	if slices.Contains(c.Addrs, req.URL.Host) {
		creds = c.Credentials
	}
	reply, err := creds.Send(c.HTTP, req)
	if err != nil {
		return nil, err
	}
	if reply.StatusCode < 400 {
		return reply, nil
	}
	defer reply.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(reply.Body, 1<<20)) // on a read error, use the part of the body that arrived
	if bytes.HasPrefix(text, []byte("Client sent an HTTP request to an HTTPS server")) {
		return nil, dfs.Errorf(dfs.Other, "%s serves HTTPS: use swebhdfs://", req.URL.Host)
	}
	var failed struct{ RemoteException *remoteException }
	if json.Unmarshal(text, &failed) != nil || failed.RemoteException == nil {
		return nil, dfs.Errorf(dfs.Other, "%s returned %s%s", req.URL.Host, reply.Status, signin.HintIfKerberosRequired(reply))
	}
	e := failed.RemoteException
	kind, _ := hdfsrpc.KindOfException(e.Class)
	return nil, &dfs.Error{Kind: kind, Msg: e.Message, Err: fsErrorsByKind[kind]}
}

var fsErrorsByKind = map[dfs.Kind]error{dfs.NotFound: fs.ErrNotExist, dfs.AlreadyExists: fs.ErrExist, dfs.Permission: fs.ErrPermission}

// toFileStatus converts the JSON form to a dfs.FileStatus.
func (s *fileStatus) toFileStatus() dfs.FileStatus {
	st := dfs.FileStatus{
		ID:            dfs.InodeID(s.ID),
		Name:          s.Path,
		Length:        s.Length,
		Owner:         s.Owner,
		Group:         s.Group,
		ModTime:       s.ModTime,
		AccessTime:    s.AccessTime,
		Replication:   s.Replication,
		BlockSize:     s.BlockSize,
		Children:      s.Children,
		StoragePolicy: s.StoragePolicy,
		Symlink:       s.Symlink,
		ECPolicy:      dfs.ParseECPolicy(s.ECPolicy),
	}
	mode, _ := strconv.ParseUint(s.Mode, 8, 16) // a missing permission parses as 0
	st.Mode = dfs.Mode(mode) & dfs.ModeMask
	for typ, name := range fileTypes {
		if name == s.Type {
			st.Type = typ
		}
	}
	for flag, on := range map[uint32]bool{dfs.FlagACL: s.ACL, dfs.FlagEncrypted: s.Encrypted,
		dfs.FlagErasureCoded: s.ErasureCoded, dfs.FlagSnapshotEnabled: s.Snapshots} {
		if on {
			st.Flags |= flag
		}
	}
	return st
}

// Stat returns the status of path.
func (c *Client) Stat(ctx context.Context, path string) (*dfs.FileStatus, error) {
	var s fileStatus
	if err := c.Call(ctx, "GET", path, "GETFILESTATUS", nil, "FileStatus", &s); err != nil {
		return nil, err
	}
	st := s.toFileStatus()
	return &st, nil
}

// List returns all entries of a directory.
func (c *Client) List(ctx context.Context, path string) ([]dfs.FileStatus, error) {
	var list struct{ FileStatus []fileStatus }
	if err := c.Call(ctx, "GET", path, "LISTSTATUS", nil, "FileStatuses", &list); err != nil {
		return nil, err
	}
	out := make([]dfs.FileStatus, len(list.FileStatus))
	for i := range out {
		out[i] = list.FileStatus[i].toFileStatus()
	}
	return out, nil
}

// ContentSummary returns the size, counts and quotas of a subtree.
func (c *Client) ContentSummary(ctx context.Context, path string) (*dfs.ContentSummary, error) {
	var s contentSummary
	err := c.Call(ctx, "GET", path, "GETCONTENTSUMMARY", nil, "ContentSummary", &s)
	return &dfs.ContentSummary{Length: s.Length, Files: s.Files, Directories: s.Directories, Space: s.Space, NSQuota: s.Quota, DSQuota: s.SpaceQuota,
		TypeQuota: dfs.TypeSpace{-1, -1, -1, -1, -1}, ECPolicy: strings.TrimPrefix(s.Policy, "Replicated")}, err
}

// CallBooleanOp executes an operation that returns a boolean.
func (c *Client) CallBooleanOp(ctx context.Context, method, path, op string, params url.Values) (done bool, err error) {
	err = c.Call(ctx, method, path, op, params, "boolean", &done)
	return done, err
}

// CallOpWithoutResult executes an operation that returns no result.
func (c *Client) CallOpWithoutResult(ctx context.Context, method, path, op string, params url.Values) error {
	return c.Call(ctx, method, path, op, params, "", nil)
}

// Open returns a reader for a file's contents, starting at offset.
func (c *Client) Open(ctx context.Context, path string, offset int64) (io.ReadCloser, error) {
	reply, err := c.sendWithFailover(ctx, "GET", path, "OPEN", url.Values{"offset": {strconv.FormatInt(offset, 10)}})
	if err != nil {
		return nil, err
	}
	return reply.Body, nil
}

// Upload returns a writer for a CREATE or APPEND. The data is stored only if Close succeeds.
func (c *Client) Upload(ctx context.Context, method, path, op string, params url.Values) (io.WriteCloser, error) {
	var last error
	for _, addr := range c.Addrs {
		reply, err := c.sendRequest(ctx, method, c.buildURL(addr, path, op, params), nil)
		if err == nil && reply.StatusCode != http.StatusTemporaryRedirect {
			_ = reply.Body.Close()
			err = dfs.Errorf(dfs.Other, "%s returned %s instead of a redirect to a DataNode", addr, reply.Status)
		}
		if err == nil {
			return c.startUpload(ctx, method, reply), nil
		}
		last = err
		if !dfs.Is(err, dfs.Standby) && errors.As(err, new(*dfs.Error)) {
			break
		}
	}
	return nil, last
}

func (c *Client) startUpload(ctx context.Context, method string, reply *http.Response) io.WriteCloser {
	r, w := io.Pipe()
	u := &uploadWriter{pipe: w, done: make(chan error, 1)}
	go func() { // this goroutine exits when the request completes
		reply, err := c.followRedirect(ctx, method, reply, r)
		if err == nil {
			_ = reply.Body.Close()
		}
		r.CloseWithError(errors.Join(err, io.ErrClosedPipe))
		u.done <- err
	}()
	return u
}

// uploadWriter streams the body of a request in progress.
type uploadWriter struct {
	pipe *io.PipeWriter
	done chan error
}

func (u *uploadWriter) Write(p []byte) (int, error) { return u.pipe.Write(p) }

// Close ends the body and waits for the response.
func (u *uploadWriter) Close() error {
	_ = u.pipe.Close() // closing a pipe writer never fails
	return <-u.done
}

package permissions

import (
	"bytes"
	"context"
	"encoding/base64"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/minicluster"
	"redoubt/internal/wire/hadooprpc"
)

func writeAndReadFile(t *testing.T, cl *client.Client, path, text string) {
	w, err := cl.Create(t.Context(), path, client.CreateOptions{})
	require.NoError(t, err)
	_, err = w.Write([]byte(text))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	read, err := fs.ReadFile(cl.FS(t.Context(), "/"), path[1:])
	require.NoError(t, err)
	require.Equal(t, text, string(read))
}

// trafficLog records the bytes that connections send and receive.
type trafficLog struct {
	mu    sync.Mutex
	bytes []byte
}

func (l *trafficLog) record(b []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.bytes = append(l.bytes, b...)
}

func (l *trafficLog) contains(text string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Contains(l.bytes, []byte(text))
}

type tappedConn struct {
	net.Conn
	log *trafficLog
}

func (c tappedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.log.record(b[:n])
	return n, err
}

func (c tappedConn) Write(b []byte) (int, error) {
	c.log.record(b)
	return c.Conn.Write(b)
}

func TestPrivacyHidesNamesAndDataFromTheNetwork(t *testing.T) {
	for level, isVisible := range map[string]bool{"integrity": true, "privacy": false} {
		c := minicluster.Start(t, minicluster.Config{Secure: true, Datanodes: 1,
			Settings: []string{"hadoop.rpc.protection=" + level, "dfs.data.transfer.protection=" + level}})
		cfg, err := c.ClientConfig(c.User())
		require.NoError(t, err)
		log := new(trafficLog)
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			nc, err := hadooprpc.DialTCP(ctx, addr)
			if err != nil {
				return nil, err
			}
			return tappedConn{nc, log}, nil
		}
		cl, err := client.Open(cfg)
		require.NoError(t, err)
		writeAndReadFile(t, cl, "/secret-name", "secret contents")
		require.NoError(t, cl.Close())
		assert.Equal(t, isVisible, log.contains("secret-name"), level)
		assert.Equal(t, isVisible, log.contains("secret contents"), level)
	}
}

// The servers' files are closed to other local users. They contain neither the data of an
// encryption zone nor its key in the clear.
func TestServerFilesArePrivateAndHideEncryptionZones(t *testing.T) {
	const key = "sixteen byte key"
	c := &testCluster{http: &http.Client{Transport: new(http.Transport)}}
	defer c.http.CloseIdleConnections()
	var err error
	c.Cluster, err = minicluster.New(t.Context(), minicluster.Config{Datanodes: 1, KMS: true, Dir: t.TempDir()})
	require.NoError(t, err)
	stop := sync.OnceValue(c.Close)
	defer func() { assert.NoError(t, stop()) }()
	keys := strings.Replace(c.KeyProvider(), "kms://http@", "http://", 1) + "/v1/keys?user.name=" + c.User()
	material := base64.RawURLEncoding.EncodeToString([]byte(key))
	status, body := c.sendHTTPRequest(t, http.MethodPost, keys, `{"name": "key", "material": "`+material+`"}`)
	require.Equal(t, http.StatusCreated, status, "%s", body)
	require.NoError(t, c.Client().Mkdirs(t.Context(), "/zone", client.MkdirsOptions{}))
	require.NoError(t, c.Client().Admin().CreateEncryptionZone(t.Context(), "/zone", "key"))
	writeAndReadFile(t, c.Client(), "/zone/f", "contents inside the zone")
	writeAndReadFile(t, c.Client(), "/f", "contents outside the zone")
	require.NoError(t, stop())

	stored, roots := new(trafficLog), 0
	require.NoError(t, filepath.WalkDir(c.Dir(), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		stored.record(content)
		if d.Name() == "in_use.lock" && runtime.GOOS != "windows" { // it marks a server's directory
			roots++
			info, err := os.Stat(filepath.Dir(path))
			require.NoError(t, err)
			assert.Equal(t, fs.FileMode(0o700), info.Mode().Perm(), filepath.Dir(path))
		}
		return err
	}))
	assert.True(t, roots >= 2 || runtime.GOOS == "windows")
	assert.True(t, stored.contains("contents outside the zone"))
	for _, secret := range []string{"contents inside the zone", key, material} {
		assert.False(t, stored.contains(secret), secret)
	}
}

// Garbage on any port of a NameNode or DataNode leaves another client's open connections usable.
func TestMalformedInputAffectsOnlyItsConnection(t *testing.T) {
	c := startCluster(t)
	w, err := c.Client().Create(t.Context(), "/open", client.CreateOptions{})
	require.NoError(t, err)
	dn := c.DataNode(0)
	for _, addr := range []string{c.RPCAddr(), c.HTTPAddr(), dn.RPCAddr().String(), dn.HTTPAddr().String(), c.DataTransferAddrs()[0]} {
		for _, start := range []string{"", "hrpc\x09\x00\x00", "hrpc\x09\x00\xdf\x00\x00\x00\x20", "\x00\x1c\x50\x20", "GET / HTTP/1.1\r\n"} {
			nc, err := net.Dial("tcp", addr)
			require.NoError(t, err)
			_, err = nc.Write([]byte(start + strings.Repeat("\xff", 64) + "\r\n\r\n"))
			require.NoError(t, err)
			_ = nc.(*net.TCPConn).CloseWrite() // the server may already have reset the connection
			_, _ = io.Copy(io.Discard, nc)     // wait until it has
			require.NoError(t, nc.Close())

			require.NoError(t, c.callRPC(t, alice, `getFileInfo src:"/open"`), "%s %q", addr, start)
			_, err = w.Write([]byte("x"))
			require.NoError(t, err)
			require.NoError(t, w.Flush())
		}
	}
	require.NoError(t, w.Close())
}

func TestEveryHTTPPortRefusesOtherOrigins(t *testing.T) {
	c := startCluster(t)
	keyServer := strings.NewReplacer("kms://http@", "", "/kms", "").Replace(c.KeyProvider())
	for _, addr := range []string{c.HTTPAddr(), c.DataNode(0).HTTPAddr().String(), keyServer} {
		for origin, want := range map[string]int{"http://" + addr: http.StatusOK, "http://evil.example": http.StatusForbidden} {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+addr+"/metrics", nil)
			require.NoError(t, err)
			req.Header.Set("Origin", origin)
			resp, err := c.http.Do(req)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			assert.Equal(t, want, resp.StatusCode, "%s from %s", addr, origin)
		}
	}
}

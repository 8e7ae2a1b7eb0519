package interop

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"math/rand"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/colinmarc/hdfs/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	restartCount = flag.Int("restarts", 20, "restarts per cluster in TestClientsMatchModelUnderRestarts")
	restartSeed  = flag.Int64("restarts.seed", 1, "seed of those restarts and of the operations")
)

// TestClientsMatchModelUnderRestarts runs random operations with hdfs-native, colinmarc/hdfs and
// WebHDFS, while one server at a time is stopped or killed, and started again. A call may fail, but
// its retries must succeed, and each file must have exactly the bytes of a model. All settings but
// the block size are the defaults.
func TestClientsMatchModelUnderRestarts(t *testing.T) {
	skipIfShort(t)
	for _, dataNodes := range []int{1, 3} {
		t.Run(fmt.Sprint(dataNodes, "-datanodes"), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewSource(*restartSeed + int64(dataNodes)<<32))
			c := startRestartableCluster(t, dataNodes)
			newApp := func(name string, call fileClient) *modelApp {
				return &modelApp{t: t, cluster: c.cluster, name: name, call: call,
					rng: rand.New(rand.NewSource(rng.Int63())), files: map[string][]byte{}}
			}
			apps := []*modelApp{
				newApp("native", c.startNativeFileClient(t)),
				newApp("colinmarc", c.newGoFileClient(t)),
				newApp("webhdfs", c.newWebFileClient(t)),
			}

			for i := 0; i < *restartCount && !t.Failed(); i++ {
				runAppsDuring(t, apps, 1+rng.Int63n(40), func() { c.restartRandomServer(t, rng) })
			}

			for _, app := range apps {
				t.Logf("%s: %d operations, %d failed attempts", app.name, app.operations, app.failures)
			}
			fsck := c.runRedoubtTool(t, currentUser(t), "", "fsck", "/", "-openforwrite")
			require.Contains(t, fsck.out, "is HEALTHY", fsck.err)
			require.NotContains(t, fsck.out, "OPENFORWRITE")
		})
	}
}

// If colinmarc/hdfs gets no response to the setup of an append, its Close completes the file at the
// old length. The DataNodes may have accepted the setup nevertheless, and may crash afterwards.
func TestFailedSetupOfAppendLeavesFileHealthy(t *testing.T) {
	for _, dataNodes := range []int{1, 3} {
		t.Run(fmt.Sprint(dataNodes, "-datanodes"), func(t *testing.T) {
			t.Parallel()
			c := startRestartableCluster(t, dataNodes)
			call := c.newGoFileClient(t)
			_, err := call(fileRequest{Op: "CREATE", Path: "/f", Data: []byte("old")})
			require.NoError(t, err)

			client, err := hdfs.NewClient(hdfs.ClientOptions{
				Addresses: []string{strings.TrimPrefix(c.uri, "hdfs://")},
				User:      currentUser(t),
				DatanodeDialFunc: func(_ context.Context, network, addr string) (net.Conn, error) {
					conn, err := net.Dial(network, addr)
					return responseLosingConn{conn}, err
				},
			})
			require.NoError(t, err)
			defer client.Close()
			w, err := client.Append("/f")
			require.NoError(t, err)
			_, err = w.Write([]byte(", lost"))
			require.Error(t, err)
			require.NoError(t, w.Close())

			for i := 1; i <= dataNodes; i++ {
				require.NoError(t, c.servers[i].Process.Kill())
				require.Error(t, c.servers[i].Wait())
				c.startNode(t, i)
			}
			c.awaitAllServers(t)

			app := &modelApp{t: t, cluster: c.cluster, call: call}
			app.files = map[string][]byte{"/f": []byte("old")}
			require.NoError(t, app.appendToFile("/f", []byte(", new")))
			fsck := c.runRedoubtTool(t, currentUser(t), "", "fsck", "/")
			require.Contains(t, fsck.out, "is HEALTHY", fsck.err)
		})
	}
}

// responseLosingConn breaks as soon as its peer responds.
type responseLosingConn struct{ net.Conn }

func (c responseLosingConn) Read(p []byte) (int, error) {
	_, err := c.Conn.Read(p)
	return 0, errors.Join(io.ErrUnexpectedEOF, err, c.Close())
}

// runAppsDuring starts the applications, and calls event after the given number of operations. When
// that returns, they check all their files and stop.
func runAppsDuring(t *testing.T, apps []*modelApp, operations int64, event func()) {
	var running sync.WaitGroup
	var isOver atomic.Bool
	var done atomic.Int64
	defer running.Wait()
	defer isOver.Store(true)

	for _, app := range apps {
		running.Go(func() {
			var err error
			for err == nil && !isOver.Load() {
				err = app.runRandomOperation()
				done.Add(1)
			}
			for path := range app.files {
				if err == nil {
					err = app.checkFile(path)
				}
			}
			assert.NoError(t, err)
		})
	}

	waitForCondition(t, "operations", 5*time.Minute, func() bool { return done.Load() >= operations || t.Failed() })
	event()
}

// restartableCluster is a cluster whose servers keep their ports. Server 0 is the NameNode.
type restartableCluster struct {
	processCluster
	firstPort int
	servers   []*exec.Cmd
}

func startRestartableCluster(t *testing.T, dataNodes int) *restartableCluster {
	c := &restartableCluster{firstPort: findFreePorts(t, 3*(1+dataNodes)), servers: make([]*exec.Cmd, 1+dataNodes)}
	c.cluster = cluster{uri: "hdfs://" + c.formatAddr(0, 0), http: c.formatAddr(0, 1), dir: t.TempDir()}
	c.settings = []string{"-Dfs.defaultFS=" + c.uri, "-Ddfs.namenode.http-address=" + c.http,
		"-Ddfs.namenode.name.dir=" + c.dir + "/name", "-Ddfs.blocksize=1m"}
	out, err := exec.Command(programPath(t, "namenode"), append([]string{"format"}, c.settings...)...).CombinedOutput()
	require.NoError(t, err, "%s", out)

	for i := range c.servers {
		c.startNode(t, i)
	}
	c.awaitAllServers(t)
	return c
}

// formatAddr returns the address of a server's port 0 (RPC), 1 (HTTP) or 2 (data transfer).
func (c *restartableCluster) formatAddr(server, port int) string {
	return fmt.Sprint("127.0.0.1:", c.firstPort+3*server+port)
}

func (c *restartableCluster) startNode(t *testing.T, i int) {
	if i == 0 {
		c.servers[i], _ = c.startServer(t, "msg=serving", "namenode")
		return
	}
	c.servers[i], _ = c.startServer(t, `msg="datanode started"`, "datanode",
		"--data-dir", fmt.Sprint(c.dir, "/data", i), "-Ddfs.datanode.ipc.address="+c.formatAddr(i, 0),
		"-Ddfs.datanode.http.address="+c.formatAddr(i, 1), "-Ddfs.datanode.address="+c.formatAddr(i, 2))
}

func (c *restartableCluster) awaitAllServers(t *testing.T) {
	for i := range c.servers {
		waitForCondition(t, fmt.Sprint("health of server ", i), time.Minute, func() bool {
			response, err := http.Get("http://" + c.formatAddr(i, 1) + "/healthz")
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		})
	}
	waitForCondition(t, "all DataNodes, and the end of safe mode", 2*time.Minute, func() bool {
		live := c.nameNodeMetric(t, `datanodes{state="live"}`)
		return int(live) == len(c.servers)-1 && c.nameNodeMetric(t, "safe_mode") == 0
	})
}

// restartRandomServer stops or kills a server, and starts it again after a random downtime.
func (c *restartableCluster) restartRandomServer(t *testing.T, rng *rand.Rand) {
	i := rng.Intn(len(c.servers))
	signal := []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[rng.Intn(2)]
	t.Logf("server %d is %v", i, signal)
	require.NoError(t, c.servers[i].Process.Signal(signal))
	if err := c.servers[i].Wait(); signal == syscall.SIGTERM {
		require.NoError(t, err)
	}

	<-time.After(time.Duration(rng.Intn(1000)) * time.Millisecond)
	c.startNode(t, i)
	c.awaitAllServers(t)
}

// modelApp is an application that knows what its files must contain.
type modelApp struct {
	t       *testing.T
	cluster cluster
	name    string
	call    fileClient
	rng     *rand.Rand
	files   map[string][]byte // nil for a file that must not exist

	operations, failures int
}

var errDiffersFromModel = errors.New("differs from the model")

// retryOperation repeats an attempt until it succeeds, or has a wrong result.
func (a *modelApp) retryOperation(op, path string, attempt func(isRetry bool) error) error {
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	deadline := time.Now().Add(2 * time.Minute)
	for isRetry := false; ; isRetry = true {
		err := attempt(isRetry)
		if err == nil {
			return nil
		}
		err = fmt.Errorf("%s %s: %w", op, path, err)
		if errors.Is(err, errDiffersFromModel) || (isRetry && time.Now().After(deadline)) {
			return err
		}
		a.failures++
		a.t.Logf("%.300v", err)
		<-tick.C
	}
}

func (a *modelApp) runRandomOperation() error {
	a.operations++
	files := a.rng.Perm(3)
	path, target := fmt.Sprint("/", a.name, files[0]), fmt.Sprint("/", a.name, files[1])
	data := make([]byte, a.rng.Intn([]int{2, 2000, 200_000, 1_500_000}[a.rng.Intn(4)]))
	a.rng.Read(data)

	var request fileRequest
	switch choice := a.rng.Intn(10); {
	case choice == 0 || a.files[path] == nil:
		request = fileRequest{Op: "CREATE", Path: path, Data: data}
		a.files[path] = data
	case choice == 1:
		request = fileRequest{Op: "RENAME", Path: path, Target: target}
		a.files[target], a.files[path] = a.files[path], nil
	case choice == 2:
		request = fileRequest{Op: "DELETE", Path: path}
		a.files[path] = nil
	default:
		return a.appendToFile(path, data)
	}

	err := a.retryOperation(request.Op, path, func(bool) error {
		_, err := a.call(request)
		if request.Op != "CREATE" && errors.Is(err, fs.ErrNotExist) {
			return nil // an earlier attempt, possibly the library's own, has taken effect
		}
		return err
	})
	if err != nil {
		return err
	}
	return a.checkFile(cmp.Or(request.Target, path))
}

// appendToFile appends data exactly once. A failed append may have written any prefix, so a retry
// first has the lease recovered, and then appends what is missing.
func (a *modelApp) appendToFile(path string, data []byte) error {
	length := len(a.files[path])
	want := append(a.files[path], data...)
	a.files[path] = want

	err := a.retryOperation("APPEND", path, func(isRetry bool) error {
		if isRetry {
			recovery := a.cluster.runRedoubtTool(a.t, currentUser(a.t), "", "debug", "recoverLease", "-path", path)
			if recovery.code != 0 {
				return errors.New(strings.TrimSpace(recovery.err))
			}
			got, err := a.call(fileRequest{Op: "OPEN", Path: path})
			if err != nil {
				return err
			}
			if len(got) < length || !bytes.HasPrefix(want, got) {
				return fmt.Errorf("%w after lease recovery: %d bytes, want %d to %d",
					errDiffersFromModel, len(got), length, len(want))
			}
			length = len(got)
		}
		_, err := a.call(fileRequest{Op: "APPEND", Path: path, Data: want[length:]})
		return err
	})
	if err != nil {
		return err
	}
	return a.checkFile(path)
}

func (a *modelApp) checkFile(path string) error {
	want := a.files[path]
	return a.retryOperation("OPEN", path, func(bool) error {
		got, err := a.call(fileRequest{Op: "OPEN", Path: path})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if exists := err == nil; exists != (want != nil) || !bytes.Equal(got, want) {
			return fmt.Errorf("%w: exists=%t with %d bytes, want %t with %d",
				errDiffersFromModel, exists, len(got), want != nil, len(want))
		}
		return nil
	})
}

// fileRequest is an operation on a file, by its name in WebHDFS. CREATE and RENAME overwrite.
type fileRequest struct {
	Op, Path, Target string
	Data             []byte
}

// fileClient makes one attempt at a request. For OPEN, it returns the file's contents.
type fileClient func(fileRequest) ([]byte, error)

func (c cluster) startNativeFileClient(t *testing.T) fileClient {
	py, err := pythonInterpreter()
	if err != nil {
		t.Skipf("hdfs-native can't be installed here: %v", err)
	}
	cmd := exec.Command(py, "testdata/serve_native.py", c.uri)
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	requests, results := json.NewEncoder(stdin), json.NewDecoder(startProcess(t, cmd))

	return func(r fileRequest) ([]byte, error) {
		watchdog := time.AfterFunc(3*time.Minute, func() { _ = cmd.Process.Kill() })
		defer watchdog.Stop()
		var result struct {
			Data     []byte
			Error    string
			NotFound bool
		}
		err := errors.Join(requests.Encode(r), results.Decode(&result))
		switch {
		case result.NotFound:
			return nil, fs.ErrNotExist
		case result.Error != "":
			return nil, errors.New(result.Error)
		}
		return result.Data, err
	}
}

// newGoFileClient connects for each request, because colinmarc/hdfs avoids a NameNode for a while
// after an error, even its only one.
func (c cluster) newGoFileClient(t *testing.T) fileClient {
	options := hdfs.ClientOptions{Addresses: []string{strings.TrimPrefix(c.uri, "hdfs://")}, User: currentUser(t)}
	return func(r fileRequest) ([]byte, error) {
		client, err := hdfs.NewClient(options)
		if err != nil {
			return nil, err
		}
		defer client.Close()

		open := client.Append
		switch r.Op {
		case "OPEN":
			return readWholeFile(client, r.Path)
		case "RENAME":
			return nil, client.Rename(r.Path, r.Target)
		case "DELETE":
			return nil, client.Remove(r.Path)
		case "CREATE":
			_ = client.Remove(r.Path) // Create fails if the file is still there
			open = client.Create
		}

		w, err := open(r.Path)
		if err != nil {
			return nil, err
		}
		if len(r.Data) > 0 { // for an empty Write, this client allocates a block that it never sends
			_, err = w.Write(r.Data)
		}
		return nil, errors.Join(err, w.Close())
	}
}

// readWholeFile replaces the client's ReadFile, which takes the end of its connection to the
// NameNode for the end of the file, and returns no bytes and no error.
func readWholeFile(client *hdfs.Client, path string) ([]byte, error) {
	f, err := client.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data := make([]byte, f.Stat().Size())
	_, err = io.ReadFull(f, data)
	return data, err
}

func (c cluster) newWebFileClient(t *testing.T) fileClient {
	methods := map[string]string{"CREATE": "PUT", "APPEND": "POST", "OPEN": "GET", "RENAME": "PUT", "DELETE": "DELETE"}
	client, user := &http.Client{Timeout: 3 * time.Minute}, currentUser(t)
	return func(r fileRequest) ([]byte, error) {
		url := "http://" + c.http + "/webhdfs/v1" + r.Path + "?overwrite=true&user.name=" + user + "&op=" + r.Op
		if r.Op == "RENAME" {
			url += "&renameoptions=OVERWRITE&destination=" + r.Target
		}
		request, err := http.NewRequest(methods[r.Op], url, bytes.NewReader(r.Data))
		if err != nil {
			return nil, err
		}
		request.Header.Set("Expect", "100-continue") // send the body only after the redirect
		response, err := client.Do(request)
		if err != nil {
			return nil, err
		}
		defer response.Body.Close()

		body, err := io.ReadAll(response.Body)
		switch {
		case response.StatusCode == http.StatusNotFound:
			return nil, fs.ErrNotExist
		case response.StatusCode >= http.StatusMultipleChoices:
			return nil, fmt.Errorf("%s: %s", response.Status, body)
		}
		return body, err
	}
}

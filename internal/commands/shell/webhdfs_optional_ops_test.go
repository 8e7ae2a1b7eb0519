package shell

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

// serveWebHDFSFile starts a WebHDFS server that has the file /f, and returns the file's URI. The
// server answers each operation with its JSON text in responses.
func serveWebHDFSFile(t *testing.T, responses map[string]string) string {
	responses["GETFILESTATUS"] = `{"FileStatus": {"type": "FILE", "permission": "644", "length": 1}}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, responses[r.URL.Query().Get("op")])
	}))
	t.Cleanup(server.Close)
	return "webhdfs://" + server.Listener.Addr().String() + "/f"
}

func TestNegativeChecksumLengthIsRejected(t *testing.T) {
	file := serveWebHDFSFile(t, map[string]string{
		"GETFILECHECKSUM": `{"FileChecksum": {"algorithm": "COMPOSITE-CRC32C", "bytes": "00", "length": -1}}`,
	})
	code, _, errOut := runLocalShell(t, "", "-checksum", file)
	require.Equal(t, 1, code)
	require.Contains(t, errOut, "number -1")
}

func TestTrashErrorNamesDirectoryThatWasNotCreated(t *testing.T) {
	file := serveWebHDFSFile(t, map[string]string{
		"GETSERVERDEFAULTS": `{"FsServerDefaults": {"trashInterval": 1}}`,
		"GETTRASHROOT":      `{"Path": "/user/alice/.Trash"}`,
		"MKDIRS":            `{"boolean": false}`,
	})
	code, _, errOut := runLocalShell(t, "", "-rm", file)
	require.Equal(t, 1, code)
	require.Contains(t, errOut, "cannot create the directory /user/alice/.Trash/Current")
}

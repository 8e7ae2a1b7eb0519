package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/wire/hdfspb"
)

// A file with an unknown erasure codec or cipher is rejected with an explanation, before any data
// is read or overwritten.
func TestUnsupportedFilesAreRejected(t *testing.T) {
	for name, kind := range map[string]func(*hdfspb.HdfsFileStatus, *hdfspb.LocatedBlocks){
		"it is erasure-coded with policy mine": func(st *hdfspb.HdfsFileStatus, l *hdfspb.LocatedBlocks) {
			st.EcPolicy = &hdfspb.ErasureCodingPolicy{Id: new(uint32(70)), Name: new("mine")}
			l.EcPolicy = st.EcPolicy
		},
		"it is in an encryption zone": func(st *hdfspb.HdfsFileStatus, l *hdfspb.LocatedBlocks) {
			st.FileEncryptionInfo = &hdfspb.FileEncryptionInfo{KeyName: new("k")}
			l.FileEncryptionInfo = st.FileEncryptionInfo
		},
	} {
		t.Run(name, func(t *testing.T) {
			runWithFakeCluster(t, 3, 3, 4096, func(t *testing.T, c *fakeCluster, cl *Client) {
				writeFile(t, cl, randomBytes(5000))
				c.editFileInfo = kind
				refused := func(err error, what string) {
					t.Helper()
					require.True(t, dfs.Is(err, dfs.Unsupported), "%v", err)
					require.ErrorContains(t, err, "/f can't be "+what+": "+name)
				}
				_, err := cl.Open(t.Context(), "/f")
				refused(err, "read")
				_, err = cl.Append(t.Context(), "/f", AppendOptions{})
				refused(err, "appended to")
				_, err = cl.Create(t.Context(), "/f", CreateOptions{Overwrite: true})
				refused(err, "overwritten")
				if name != "it is in an encryption zone" { // an encrypted file still has a checksum
					_, err = cl.Checksum(t.Context(), "/f")
					refused(err, "checksummed")
				}
				require.Zero(t, c.calls["append"])
				require.Equal(t, int64(5000), c.length, "nothing is lost")

				c.length = 0 // overwriting an empty file is allowed, since no data can be lost
				w, err := cl.Create(t.Context(), "/f", CreateOptions{Overwrite: true})
				require.NoError(t, err)
				_, err = w.Write([]byte("x"))
				refused(err, "written")
				refused(w.Close(), "written")
				require.False(t, c.open, "no lease is left behind")
			})
		})
	}
}

// A read fails if refreshed block locations show that the file now has an unsupported codec or
// cipher.
func TestReadFailsIfFileBecomesUnsupported(t *testing.T) {
	runWithFakeCluster(t, 3, 3, 4096, func(t *testing.T, c *fakeCluster, cl *Client) {
		writeFile(t, cl, randomBytes(5000))
		f, err := cl.Open(t.Context(), "/f")
		require.NoError(t, err)
		c.editFileInfo = func(_ *hdfspb.HdfsFileStatus, l *hdfspb.LocatedBlocks) {
			l.EcPolicy = &hdfspb.ErasureCodingPolicy{Id: new(uint32(1))}
		}
		require.ErrorContains(t, f.refreshBlockLocations(t.Context(), 0), "Blocklist for /f has changed!")
		require.NoError(t, f.Close())
	})
}

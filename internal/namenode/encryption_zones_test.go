package namenode

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/zones"
	"redoubt/internal/protocol"
)

// While the KMS is down, no file can be created in an encryption zone, and re-encryption waits. The
// re-encryption request is stored in the zone's extended attribute, so it is not lost.
func TestKMSOutageBlocksCreateAndReencryption(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newTestCluster(t, 1, func(c *Config) {
			c.Files.Defaults.KeyProvider = "kms://http@keys:9600/kms"
			c.Files.KeyServer.Dial = func(context.Context, string) (net.Conn, error) { return nil, errors.New("down") }
		})
		defer r.stop()
		z, root := r.NameNode, asUser("root")
		zone := zones.Zone{Suite: dfs.SuiteAES, Protocol: dfs.CryptoProtocol, Key: "k", Reencryption: &dfs.Reencryption{KeyVersion: "k@1", Submitted: 1}}
		r.writeFile("/z/f", 1)
		r.mkdir("root", "/empty", 0o755)
		setRawXAttr := func(path, name, value string) {
			x := newXAttr(t, "raw."+name, value)
			require.NoError(t, r.SetXAttr(ctx, root, "/.reserved/raw"+path, x, dfs.XAttrCreate))
		}
		// The file needs its key first, or the re-encryption of its zone could finish without it.
		setRawXAttr("/z/f", protocol.FileKeyXAttr, "\x0a\x03key\x12\x02iv\x1a\x03k@0")
		setRawXAttr("/z", protocol.ZoneXAttr, string(zone.Marshal()))
		setRawXAttr("/empty", protocol.ZoneXAttr, string(zone.Marshal()))
		req := newCreateRequest("/z/g", "h")
		req.CanEncrypt = true
		_, err := r.Create(ctx, root, req)
		require.ErrorContains(t, err, "can't be reached")
		require.Equal(t, []string{"f"}, r.listNames("/z"))

		r.advanceTime(25 * time.Second)
		require.ErrorContains(t, z.Reencrypt(ctx, root, "/z", false), "is already submitted")
		require.NoError(t, z.Reencrypt(ctx, root, "/z", true))
		list, _, err := z.ListReencryptionStatus(root, 0)
		require.NoError(t, err)
		require.Len(t, list, 2)
		require.True(t, list[0].Canceled && list[0].Completed != 0, "%+v", list[0])
		require.True(t, !list[1].Canceled && list[1].Completed != 0, "a zone without files needs no key server: %+v", list[1])
	})
}

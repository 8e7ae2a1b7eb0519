package minicluster_test

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/minicluster"
)

func TestNoVerifyReturnsCorruptDataAsLastResort(t *testing.T) {
	t.Parallel()
	c := minicluster.Start(t, minicluster.Config{Datanodes: 2})
	for path, test := range map[string]struct {
		size       int
		corrupt    []int // DataNodes
		wrongBytes int
	}{
		"/partial-chunk": {100, []int{0, 1}, 1},
		"/many-packets":  {900_000, []int{0, 1}, 1},
		"/first-intact":  {900_000, []int{1}, 0},
		"/second-intact": {900_000, []int{0}, 0},
	} {
		data := randomBytes(test.size)
		writeFile(t, c.Client(), path, data)
		eventually(t, "both replicas are reported", func() bool {
			located, err := c.Client().BlockLocations(t.Context(), path, 0, 1)
			return err == nil && len(located.Blocks[0].Locs) == 2
		})
		require.NoError(t, c.CorruptBlock(t.Context(), path, 0, test.corrupt...))

		for range 2 { // the first read reports the corruption
			f, err := c.Client().OpenFile(t.Context(), path, client.OpenOptions{NoVerify: true})
			require.NoError(t, err)
			got, err := io.ReadAll(f)
			require.NoError(t, err, path)
			require.NoError(t, f.Close())

			require.Len(t, got, len(data), path)
			wrongBytes := 0
			for i := range got {
				if got[i] != data[i] {
					wrongBytes++
				}
			}
			require.Equal(t, test.wrongBytes, wrongBytes, path)
		}
	}
}

package raid

import (
	"crypto/sha256"
	"fmt"
	"hash/crc32"
	"math/bits"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func hadoopTestVectorData(n int) []byte {
	b := make([]byte, n)
	for o := range b {
		b[o] = byte(uint32(o) * 2654435761 >> 24)
	}
	return b
}

// splitIntoCellsAndAddParity stripes data into cells as HDFS does and adds the parity units.
func splitIntoCellsAndAddParity(t testing.TB, codec string, k, m, cellSize int, data []byte) (*Code, [][]byte) {
	c, err := NewCode(codec, k, m)
	require.NoError(t, err)
	units := make([][]byte, k+m)
	for at := 0; at < len(data); at += cellSize {
		units[at/cellSize%k] = append(units[at/cellSize%k], data[at:min(len(data), at+cellSize)]...)
	}
	for i := range m {
		units[k+i] = make([]byte, len(units[0]))
	}
	require.NoError(t, c.Encode(units))
	return c, units
}

func TestCodesMatchHadoopVectors(t *testing.T) {
	text, err := os.ReadFile("testdata/hadoop-vectors.txt")
	require.NoError(t, err)
	data, table := hadoopTestVectorData(20000003), crc32.MakeTable(crc32.Castagnoli)
	number := func(s string) int {
		n, _ := strconv.Atoi(s)
		return n
	}
	stripes, files := 0, 0
	for line := range strings.Lines(string(text)) {
		f := strings.Fields(line)
		switch {
		case f[0] == "rs" || f[0] == "xor" || f[0] == "rs-legacy":
			_, units := splitIntoCellsAndAddParity(t, f[0], number(f[1]), number(f[2]), 4096, data[:4096*number(f[1])])
			u := units[number(f[3])]
			require.Equal(t, strings.Join(f[4:], " "), fmt.Sprintf("%x %08x %x", u[:8], crc32.Checksum(u, table), sha256.Sum256(u)), line)
			stripes++
		case f[0] != "#" && strings.Contains(f[2], ":"):
			name := strings.Split(strings.ToLower(f[0]), "-")
			n := len(name)
			_, units := splitIntoCellsAndAddParity(t, strings.Join(name[:n-3], "-"), number(name[n-3]), number(name[n-2]), 1<<20, data[:number(f[1])])
			var got []string
			for i, u := range units {
				if len(u) > 0 {
					got = append(got, fmt.Sprintf("%d:%d:%08x", i, len(u), crc32.Checksum(u, table)))
				}
			}
			require.Equal(t, f[2:], got, line)
			files++
		}
	}
	require.Equal(t, []int{13, 15}, []int{stripes, files})
}

func TestAnyKUnitsReconstructTheOthers(t *testing.T) {
	for _, p := range []struct {
		codec string
		k, m  int
	}{{"rs", 3, 2}, {"rs", 6, 3}, {"rs", 10, 4}, {"rs", 1, 15}, {"rs", 15, 1}, {"rs-legacy", 6, 3}, {"rs-legacy", 4, 5}, {"xor", 2, 1}} {
		for _, size := range []int{1, 100*p.k + 133} { // the last stripe is partial
			c, units := splitIntoCellsAndAddParity(t, p.codec, p.k, p.m, 100, hadoopTestVectorData(size + 1)[1:])
			for set := range uint(1) << c.Units() {
				if bits.OnesCount(set) != p.k {
					continue
				}
				var have, want []int
				got := make([][]byte, len(units))
				for i, u := range units {
					got[i] = u
					if set>>i&1 == 1 {
						have = append([]int{i}, have...)
					} else {
						want, got[i] = append(want, i), []byte(strings.Repeat("?", len(u)))
					}
				}
				require.NoError(t, c.Reconstruct(got, have, want))
				for _, i := range want {
					require.True(t, string(units[i]) == string(got[i]), "%v: unit %d from %v", p, i, have)
				}
				factors, err := c.Coefficients(have, want[0])
				require.NoError(t, err)
				var parts [][]byte
				for _, i := range have {
					parts = append(parts, units[i])
				}
				clear(got[want[0]])
				Combine(got[want[0]], factors, parts)
				require.True(t, string(units[want[0]]) == string(got[want[0]]), "%v: unit %d from %v", p, want[0], have)
			}
		}
	}
}

func TestCodesRejectInvalidArguments(t *testing.T) {
	for _, p := range []struct {
		codec string
		k, m  int
	}{{"rs", 0, 1}, {"rs", 1, 0}, {"rs", 14, 3}, {"xor", 2, 2}, {"hhxor", 6, 3}} {
		_, err := NewCode(p.codec, p.k, p.m)
		require.Error(t, err, p)
	}
	c, units := splitIntoCellsAndAddParity(t, "rs", 3, 2, 10, hadoopTestVectorData(30))
	require.ErrorContains(t, c.Reconstruct(units, []int{0, 1}, []int{2}), "needs 3")
	require.ErrorContains(t, c.Reconstruct(units, []int{0, 1, 1}, []int{2}), "twice")
	require.ErrorContains(t, c.Reconstruct(units, []int{0, 1, 2}, []int{2}), "both")
	require.ErrorContains(t, c.Reconstruct(units, []int{0, 1, 2}, []int{5}), "no unit 5")
	require.ErrorContains(t, c.Reconstruct(units, []int{0, 1, -1}, []int{2}), "no unit -1")
	require.ErrorContains(t, c.Reconstruct(units[:4], []int{0, 1, 2}, []int{3}), "4 units")
	require.ErrorContains(t, c.Reconstruct(units, []int{0, 1, 2}, make([]int, 6)), "6 of them wanted")
	require.Error(t, c.Encode(units[:4]))
	units[4] = units[4][:9]
	require.Error(t, c.Encode(units))
}

func BenchmarkErasureCode(b *testing.B) {
	c, units := splitIntoCellsAndAddParity(b, "rs", 6, 3, 1<<20, hadoopTestVectorData(6<<20))
	run := func(name string, f func() error) {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(6 << 20)
			b.ReportAllocs()
			for b.Loop() {
				require.NoError(b, f())
			}
		})
	}
	run("encode", func() error { return c.Encode(units) })
	run("one-lost", func() error { return c.Reconstruct(units, []int{1, 2, 3, 4, 5, 6}, []int{0}) })
}

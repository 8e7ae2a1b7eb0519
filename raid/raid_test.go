package raid

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"redoubt/internal/test/property"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// randomDataBlocks generates 2 to 16 blocks of different lengths, some of them empty.
func randomDataBlocks(t *rapid.T) [][]byte {
	longest := rapid.IntRange(0, 5000).Draw(t, "longest")
	rng := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
	members := make([][]byte, rapid.IntRange(MinData, MaxData).Draw(t, "k"))
	for i := range members {
		n := longest
		if i > 0 && rapid.Bool().Draw(t, "ragged") {
			n = rapid.IntRange(0, longest).Draw(t, "length")
		}
		members[i] = make([]byte, n)
		for j := range members[i] {
			members[i][j] = byte(rng.Uint32())
		}
	}
	rng.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	return members
}

// referenceXORParity is the reference implementation of parity.
func referenceXORParity(dataBlocks [][]byte) []byte {
	var out []byte
	for _, m := range dataBlocks {
		for len(out) < len(m) {
			out = append(out, 0)
		}
		for i, b := range m {
			out[i] ^= b
		}
	}
	return out
}

func copyWithoutElement[T any](all []T, i int) []T {
	return append(append([]T{}, all[:i]...), all[i+1:]...)
}

// TestParity compares Encode with referenceXORParity, and uses it to reconstruct a lost block.
func TestParity(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		members := randomDataBlocks(t)
		want := referenceXORParity(members)
		parity := bytes.Repeat([]byte{0xa5}, len(want))
		require.NoError(t, Encode(parity, members...))
		require.Equal(t, want, append([]byte(nil), parity...))

		lost := rapid.IntRange(0, len(members)-1).Draw(t, "lost")
		back := bytes.Repeat([]byte{0x5a}, len(parity))
		require.NoError(t, Encode(back, append(copyWithoutElement(members, lost), parity)...))
		require.True(t, bytes.Equal(members[lost], back[:len(members[lost])]))
		for _, b := range back[len(members[lost]):] {
			require.Zero(t, b, "a shorter member counts as if zeroes followed")
		}
	})
}

func TestCombinedCRCsMatchDirectlyComputedCRCs(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		members := randomDataBlocks(t)
		sums := make([]Sum, len(members))
		for i, m := range members {
			sums[i] = Sum{CRC: crc32.Checksum(m, castagnoli), Length: int64(len(m))}
		}
		want := referenceXORParity(members)
		parity := ParityCRC(sums...)
		require.Equal(t, Sum{CRC: crc32.Checksum(want, castagnoli), Length: int64(len(want))}, parity)
		lost := rapid.IntRange(0, len(members)-1).Draw(t, "lost")
		missing := ParityCRC(append(copyWithoutElement(sums, lost), parity)...)
		require.Equal(t, ExtendCRC(sums[lost].CRC, parity.Length-sums[lost].Length), missing.CRC)

		a, b := members[0], members[1]
		require.Equal(t, crc32.Checksum(append(a[:len(a):len(a)], b...), castagnoli), CombineCRC(sums[0].CRC, sums[1].CRC, sums[1].Length))
		for _, p := range []Polynomial{CRC32, CRC32C, crc32.Koopman} {
			table := crc32.MakeTable(uint32(p))
			first, second := crc32.Checksum(a, table), crc32.Checksum(b, table)
			joined := crc32.Update(first, table, b)
			require.Equal(t, joined, p.Join(first, second, int64(len(b))))
			require.Equal(t, joined, p.NewJoiner(int64(len(b))).Join(first, second))
			require.Equal(t, crc32.Update(first, table, make([]byte, len(b))), p.Extend(first, int64(len(b))))
		}
		n := rapid.IntRange(0, 100_000).Draw(t, "zeroes")
		extended := crc32.Checksum(append(a[:len(a):len(a)], make([]byte, n)...), castagnoli)
		require.Equal(t, extended, ExtendCRC(sums[0].CRC, int64(n)))
	})
}

// TestCRCComposer compares composed chunk CRCs with CRCs computed from the data.
func TestCRCComposer(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		data := make([]byte, rapid.IntRange(0, 3000).Draw(t, "length"))
		for i := range data {
			data[i] = byte(i * i >> 3)
		}
		chunk := rapid.IntRange(1, 600).Draw(t, "chunk")
		stripe := chunk * rapid.IntRange(0, 5).Draw(t, "chunks")
		crcs := func(n int) (out []byte) {
			for rest := data; len(rest) > 0; rest = rest[min(n, len(rest)):] {
				out = binary.BigEndian.AppendUint32(out, crc32.Checksum(rest[:min(n, len(rest))], castagnoli))
			}
			return out
		}
		s := CRC32C.NewCRCComposer(int64(chunk), int64(stripe))
		half := len(data) / chunk / 2
		s.Add(crcs(chunk)[:4*half], int64(half*chunk))
		s.Add(crcs(chunk)[4*half:], int64(len(data)-half*chunk))
		if stripe == 0 {
			stripe = max(1, len(data))
		}
		want := crcs(stripe)
		if len(want) == 0 {
			want = make([]byte, 4)
		}
		require.Equal(t, want, s.Sum())
		s.Reset()
		require.Equal(t, make([]byte, 4), s.Sum())
		s.Add(crcs(chunk)[:4*half], int64(half*chunk))
		if stripe >= len(data) {
			require.Equal(t, crc32.Checksum(data[:half*chunk], castagnoli), s.CRC())
		}
		s.Add(crcs(chunk)[4*half:], int64(len(data)-half*chunk))
		require.Equal(t, want, s.Sum(), "after Reset")
	})
}

// diskOffsetToVolumeOffset returns the volume offset of a byte on a disk, or -1 for a parity byte.
func diskOffsetToVolumeOffset(g Geometry, disk int, off int64) int64 {
	stripe, within := off/g.Unit, off%g.Unit
	index := g.DataIndex(stripe, disk)
	if index < 0 {
		return -1
	}
	return stripe*g.StripeBytes() + int64(index)*g.Unit + within
}

// TestLayoutMatchesDocDiagram checks the diagram in Geometry's doc comment.
func TestLayoutMatchesDocDiagram(t *testing.T) {
	g := Geometry{Data: 3, Unit: 10}
	for stripe, row := range [][]int{{0, 1, 2, -1}, {4, 5, -1, 3}, {8, -1, 6, 7}, {-1, 9, 10, 11}, {12, 13, 14, -1}} {
		for member, unit := range row {
			off := diskOffsetToVolumeOffset(g, member, int64(stripe)*10+3)
			if unit < 0 {
				require.EqualValues(t, -1, off)
				require.Equal(t, member, g.ParityMember(int64(stripe)))
				continue
			}
			require.EqualValues(t, unit*10+3, off, "stripe %d member %d", stripe, member)
			require.Equal(t, member, g.DataMember(int64(stripe), unit%3))
		}
	}
}

func TestEveryUnitOfAStripeHasItsOwnDisk(t *testing.T) {
	for g := (Geometry{Data: MinData}); g.Data <= MaxData; g.Data++ {
		for stripe := range int64(2 * g.Members()) {
			require.Equal(t, -1, g.DataIndex(stripe, g.ParityMember(stripe)))
			for index := range g.Data {
				disk := g.DataMember(stripe, index)
				require.Less(t, disk, g.Members())
				require.Equal(t, index, g.DataIndex(stripe, disk))
			}
		}
	}
}

// The last stripe of a file may have a single data unit.
func TestParityOfOneUnitIsItsCopy(t *testing.T) {
	parity := []byte("old")
	require.NoError(t, Encode(parity, []byte("new")))
	require.Equal(t, "new", string(parity))
}

func TestEncodeRejectsWrongLengths(t *testing.T) {
	require.Error(t, Encode(nil))
	require.Error(t, Encode(make([]byte, 4), make([]byte, 5)))
	require.Error(t, Encode(make([]byte, 6), make([]byte, 5), nil))
}

// BenchmarkParity compares computing the parity of k 1 MiB blocks with copying them. It runs once
// with the same blocks repeatedly, to stay in the CPU cache, and once cycling through 512 MiB.
func BenchmarkParity(b *testing.B) {
	const k, unit = 4, 1 << 20
	for _, where := range []struct {
		name   string
		groups int
	}{{"cached", 1}, {"uncached", 128}} {
		groups := make([][][]byte, where.groups)
		for i := range groups {
			for range k + 1 {
				groups[i] = append(groups[i], bytes.Repeat([]byte{byte(i + 1)}, unit))
			}
		}
		target := make([][]byte, k)
		for i := range target {
			target[i] = make([]byte, unit)
		}
		run := func(name string, do func(group [][]byte)) {
			b.Run(where.name+"/"+name, func(b *testing.B) {
				b.SetBytes(k * unit)
				for i := range b.N {
					do(groups[i%len(groups)])
				}
			})
		}
		run("copy", func(g [][]byte) {
			for i := range k {
				copy(target[i], g[i])
			}
		})
		run("encode", func(g [][]byte) {
			if err := Encode(g[k], g[:k]...); err != nil {
				b.Fatal(err)
			}
		})
		run("reconstruct", func(g [][]byte) {
			if err := Encode(target[0], g[1:]...); err != nil {
				b.Fatal(err)
			}
		})
	}
}

func BenchmarkParityCRC(b *testing.B) {
	sums := []Sum{{1, 512}, {2, 512}, {3, 512}, {4, 512}}
	for b.Loop() {
		ParityCRC(sums...)
	}
}

func BenchmarkJoinCRCs(b *testing.B) {
	b.Run("512", func(b *testing.B) {
		j, crc := CRC32C.NewJoiner(512), uint32(1)
		for i := range b.N {
			crc = j.Join(crc, uint32(i))
		}
		_ = crc
	})
	b.Run("any", func(b *testing.B) {
		crc := uint32(1)
		for i := range b.N {
			crc = CRC32C.Join(crc, 7, int64(i))
		}
		_ = crc
	})
	b.Run("new", func(b *testing.B) {
		for b.Loop() {
			CRC32C.NewJoiner(512)
		}
	})
}

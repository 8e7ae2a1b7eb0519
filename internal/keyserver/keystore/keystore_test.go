package keystore

import (
	"bytes"
	"encoding/binary"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/golden"
	"redoubt/vfs"
)

func testOptions(disk vfs.FS) Options {
	return Options{FS: disk, Dir: "/kms", Password: "secret", Rounds: 2}
}

const material = "0123456789abcdef"

func addKey(s *Store, name string) error {
	return s.Update(name, func(*Key) (*Key, error) { return &Key{Versions: [][]byte{[]byte(material)}}, nil })
}

// encryptedStoreFile returns the contents of a key store file that holds the key "k".
func encryptedStoreFile(t testing.TB) []byte {
	disk := vfs.NewMem()
	s, err := Open(testOptions(disk))
	require.NoError(t, err)
	require.NoError(t, addKey(s, "k"))
	return readFile(t, disk, mainPath)
}

func tryToDecrypt(sealed []byte, password string) error {
	_, _, err := decryptKeys(sealed, password)
	return err
}

func TestAcknowledgedKeysSurvivePowerLoss(t *testing.T) {
	fill := func(disk *vfs.Mem) (acknowledged int) {
		s, err := Open(testOptions(disk))
		for err == nil && acknowledged < 3 {
			if err = addKey(s, strconv.Itoa(acknowledged)); err == nil {
				acknowledged++
			} else {
				require.Nil(t, s.Get(strconv.Itoa(acknowledged)), "a key that may be lost is not used")
			}
		}
		return acknowledged
	}
	whole := vfs.NewMem()
	require.Equal(t, 3, fill(whole))
	for cut := 1; cut <= whole.Steps(); cut++ {
		disk := vfs.NewMem()
		disk.StopAfter(cut)
		acknowledged := fill(disk)
		for _, choice := range disk.Choices(4, uint64(cut)) {
			s, err := Open(testOptions(disk.CrashClone(choice)))
			require.NoError(t, err, "after step %d", cut)
			require.GreaterOrEqual(t, len(s.Names()), acknowledged, "after step %d", cut)
			require.NoError(t, addKey(s, "more"), "after step %d", cut)
		}
	}
}

func TestFileIsEncryptedAndAuthenticated(t *testing.T) {
	file := encryptedStoreFile(t)
	require.NotContains(t, string(file), "Versions")
	require.ErrorContains(t, tryToDecrypt(file, "wrong"), "the password is wrong")
	for i := range file {
		changed := bytes.Clone(file)
		changed[i] ^= 1
		if binary.BigEndian.Uint32(changed[len(magic):]) < 1000 { // skip large PBKDF2 iteration counts, which are slow
			require.Error(t, tryToDecrypt(changed, "secret"), "byte %d is changed", i)
		}
		require.Error(t, tryToDecrypt(file[:i], "secret"), "cut at %d", i)
	}
}

func TestReadsVersion1File(t *testing.T) {
	_, keys, err := decryptKeys(golden.ReadOrCreateFrozenFile(t, "testdata/v1.sealed", encryptedStoreFile(t)), "secret")
	require.NoError(t, err)
	require.Equal(t, material, string(keys["k"].Versions[0]))
}

func TestSecondOpenOfKeyStoreFails(t *testing.T) {
	disk := vfs.NewMem()
	_, err := Open(testOptions(disk))
	require.NoError(t, err)
	_, err = Open(testOptions(disk))
	require.ErrorIs(t, err, vfs.ErrLocked)
}

func FuzzDecryptKeys(f *testing.F) {
	f.Add(encryptedStoreFile(f))
	f.Fuzz(func(_ *testing.T, b []byte) {
		if len(b) < headerSize || binary.BigEndian.Uint32(b[len(magic):]) < 100 {
			_ = tryToDecrypt(b, "secret")
		}
	})
}

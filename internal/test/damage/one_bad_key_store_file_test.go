package damage

import (
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/keyserver/keystore"
	"redoubt/vfs"
)

var (
	keyStoreFiles = []string{"/kms/" + keystore.FileName, "/kms/" + keystore.CopyFileName}
	moveAdvice    = regexp.MustCompile(` mv (\S+) (\S+)$`)
)

func openKeyStore(disk vfs.FS, log *warningLog) (*keystore.Store, error) {
	return keystore.Open(keystore.Options{FS: disk, Dir: "/kms", Password: "secret", Rounds: 1, Log: log.logger()})
}

// recordKeyStoreImages creates two keys, rolls one and deletes the other. It returns the store's
// files before each change, and at the end.
func recordKeyStoreImages(t *testing.T) (earlier []diskImage, current diskImage) {
	disk := vfs.NewMem()
	store, err := openKeyStore(disk, new(warningLog))
	require.NoError(t, err)

	update := func(name string, key *keystore.Key) {
		earlier = append(earlier, readDiskImage(t, disk, "/kms"))
		require.NoError(t, store.Update(name, func(*keystore.Key) (*keystore.Key, error) { return key, nil }))
	}
	update("deleted", &keystore.Key{Versions: [][]byte{{0}}})
	update("rolled", &keystore.Key{Versions: [][]byte{{1}}})
	update("rolled", &keystore.Key{Versions: [][]byte{{1}, {2}}})
	update("deleted", nil)

	require.NoError(t, store.Close())
	return earlier, readDiskImage(t, disk, "/kms")
}

// requireCurrentKeys opens the store, and checks that it has the keys of recordKeyStoreImages. If
// the store refuses, it first does what the error says. It returns the warnings.
func requireCurrentKeys(t *testing.T, disk vfs.FS) string {
	log := new(warningLog)
	store, err := openKeyStore(disk, log)
	if err != nil {
		require.NotContains(t, err.Error(), "\n", "fs kms prints only the first line")
		move := moveAdvice.FindStringSubmatch(err.Error())
		require.NotNil(t, move, "no remedy in: %v", err)
		require.NoError(t, disk.Rename(move[1], move[2]))
		store, err = openKeyStore(disk, log)
		require.NoError(t, err)
	}

	require.Equal(t, []string{"rolled"}, store.Names())
	require.Equal(t, [][]byte{{1}, {2}}, store.Get("rolled").Versions)
	require.NoError(t, store.Close())
	return log.String()
}

// A key store loses nothing, and afterwards survives the loss of its other file.
func TestOneBadFileOfAKeyStoreLosesNothing(t *testing.T) {
	earlier, current := recordKeyStoreImages(t)
	for i, name := range keyStoreFiles {
		checkRepair := func(t *testing.T, disk vfs.FS) {
			require.Contains(t, requireCurrentKeys(t, disk), name+" is ")
			require.Empty(t, requireCurrentKeys(t, disk))
			require.NoError(t, disk.Remove(keyStoreFiles[1-i]))
			requireCurrentKeys(t, disk)
		}

		target := targetFile{name: name}
		for _, image := range earlier {
			target.olderVersions = append(target.olderVersions, image[name])
		}
		for _, damage := range target.allCorruptions(current) {
			t.Run(name+","+damage.description, func(t *testing.T) {
				disk := current.toMemFS(t)
				damage.apply(t, disk)
				damaged := readDiskImage(t, disk, "/kms")[name]
				checkRepair(t, disk)

				if len(damaged) > 0 {
					kept := slices.Collect(maps.Values(readDiskImage(t, disk, "/kms")))
					require.Contains(t, kept, damaged, "the damaged file must be kept")
				}
			})
		}

		t.Run(name+",unreadable", func(t *testing.T) {
			checkRepair(t, spoilVolumeSector(current.toMemFS(t), name))
		})
	}
}

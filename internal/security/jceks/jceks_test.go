package jceks

import (
	"crypto/sha1"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// The test key stores were written by Hadoop 3.4.3's credential providers. default.jceks has
// Hadoop's default password and Java's default iteration count. mixed.jceks also has a key pair and
// a certificate, added with keytool.
const mixedPassword = "open-sesame"

func readTestKeyStore(t testing.TB, name string) []byte {
	data, err := os.ReadFile("testdata/" + name)
	require.NoError(t, err)
	return data
}

func TestDecryptsSecretsWrittenByHadoop(t *testing.T) {
	for _, c := range []struct{ file, password, alias, want string }{
		{"default.jceks", "none", "ldap.BIND", "pä€ss"},
		{"default.jceks", "none", "missing", ""},
		{"mixed.jceks", mixedPassword, "ssl.server.keystore.password", "store-secret"},
		{"mixed.jceks", mixedPassword, "reader", "alias-secret"},
		{"mixed.jceks", mixedPassword, "pair", ""},
	} {
		store, err := Parse(readTestKeyStore(t, c.file), c.password)
		require.NoError(t, err)
		secret, found, err := store.DecryptSecret(c.alias)
		require.NoError(t, err)
		require.Equal(t, c.want, secret, c.alias)
		require.Equal(t, c.want != "", found, c.alias)
	}
}

// appendKeyStoreDigest appends a valid digest to a key store, so that it passes the integrity
// check.
func appendKeyStoreDigest(body []byte) []byte {
	return slices.Concat(body, computeStoreDigest(body, mixedPassword))
}

func TestInvalidStoresAreRejected(t *testing.T) {
	data := readTestKeyStore(t, "mixed.jceks")
	_, err := Parse(data, "none")
	require.ErrorIs(t, err, ErrPassword)
	_, err = Parse([]byte("<configuration/>"), "none")
	require.ErrorContains(t, err, "not a JCEKS key store")
	for n := range len(data) - sha1.Size {
		_, err = Parse(appendKeyStoreDigest(data[:n]), mixedPassword)
		require.Error(t, err, "truncated to %d bytes", n)
	}

	store, err := Parse(data, mixedPassword)
	require.NoError(t, err)
	store.password = "another" // an entry's password can differ from the key store's
	_, _, err = store.DecryptSecret("reader")
	require.ErrorIs(t, err, ErrPassword)
}

// FuzzParse checks that parsing an arbitrary key store does not panic.
func FuzzParse(f *testing.F) {
	data := readTestKeyStore(f, "mixed.jceks")
	f.Add(data[:len(data)-sha1.Size])
	f.Fuzz(func(t *testing.T, body []byte) {
		store, err := Parse(appendKeyStoreDigest(body), mixedPassword)
		if err == nil {
			_, _, _ = store.DecryptSecret("reader")
		}
	})
}

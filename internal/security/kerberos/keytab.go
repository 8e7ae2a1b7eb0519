package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/oiweiwei/gokrb5.fork/v9/credentials"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// aesEncryptionTypes returns the supported Kerberos encryption types, best first. DES and RC4 are
// left out because they are insecure (RFC 8429).
func aesEncryptionTypes() []int32 {
	return []int32{
		etypeID.AES256_CTS_HMAC_SHA1_96,
		etypeID.AES128_CTS_HMAC_SHA1_96,
		etypeID.AES256_CTS_HMAC_SHA384_192,
		etypeID.AES128_CTS_HMAC_SHA256_128,
	}
}

// convertPanicToError calls parse and converts a panic to an error. Some gokrb5 parsers panic on
// truncated input, which any client can send.
func convertPanicToError(parse func() error) (err error) {
	defer func() {
		if recover() != nil {
			err = errors.New("it is truncated or corrupt")
		}
	}()
	return parse()
}

// readKeytab returns a keytab's AES keys for the principals matching pattern, or fails if none.
func readKeytab(file, pattern string) (*keytab.Keytab, error) {
	if strings.HasSuffix(pattern, "@") {
		return nil, fmt.Errorf("%s has no realm: add one, or set default_realm in krb5.conf", pattern)
	}

	data, err := os.ReadFile(keytabPath(file))
	if err != nil {
		return nil, err
	}
	keys := keytab.New()
	// Discard gokrb5's error, whose text would reveal the keys.
	if convertPanicToError(func() error { return keys.Unmarshal(slices.Clip(data)) }) != nil {
		return nil, fmt.Errorf("%s is not a keytab, or it is corrupt", file)
	}

	// Keep the matching AES keys, and note the other principals for the error message.
	var others []string
	keys.Entries = slices.DeleteFunc(keys.Entries, func(entry keytab.Entry) bool {
		if !MatchesPrincipal(pattern, entry.Principal.String()) {
			others = append(others, entry.Principal.String())
			return true
		}
		return !slices.Contains(aesEncryptionTypes(), entry.Key.KeyType)
	})
	if len(keys.Entries) == 0 {
		slices.Sort(others)
		otherNames := cmp.Or(strings.Join(slices.Compact(others), ", "), "no other principal")
		return nil, fmt.Errorf("the keytab %s has no AES key of %s. It has keys of: %s",
			file, pattern, otherNames)
	}
	return keys, nil
}

// keytabPath returns the path in a keytab name, without a type prefix such as "FILE:".
func keytabPath(name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(name, "FILE:"), "WRFILE:")
}

// IsWorldReadable reports whether every user of the machine can read a keytab or another secret.
func IsWorldReadable(file string) bool {
	info, err := os.Stat(keytabPath(file))
	return err == nil && info.Mode()&0o004 != 0 && runtime.GOOS != "windows"
}

// groupKeysByVersion groups one principal's keytab keys by key version, newest first. Each group
// has at most one key per encryption type.
func groupKeysByVersion(entries []keytab.Entry) []credentials.Keyset {
	entries = slices.Clone(entries)
	slices.Reverse(entries) // on a tie, prefer the entry that comes later in the keytab
	slices.SortStableFunc(entries, func(a, b keytab.Entry) int {
		return cmp.Or(cmp.Compare(b.KVNO, a.KVNO), b.Timestamp.Compare(a.Timestamp))
	})

	var sets []credentials.Keyset
	var version uint32
	seen := map[string]bool{}
	for _, entry := range entries {
		id := fmt.Sprint(entry.Key.KeyType, entry.Key.KeyValue)
		if seen[id] {
			continue
		}
		seen[id] = true

		if len(sets) == 0 || entry.KVNO != version || hasKeyType(sets[len(sets)-1], entry.Key.KeyType) {
			sets = append(sets, nil)
			version = entry.KVNO
		}
		sets[len(sets)-1] = append(sets[len(sets)-1], entry.Key)
	}
	return sets
}

func hasKeyType(keys credentials.Keyset, keyType int32) bool {
	return slices.ContainsFunc(keys, func(k types.EncryptionKey) bool { return k.KeyType == keyType })
}

// ticketCachePath returns the path of a ticket cache. An empty name selects kinit's default.
func (c *Config) ticketCachePath(name string) (string, error) {
	name = cmp.Or(name, c.defaultTicketCachePath())
	kind, file, ok := strings.Cut(name, ":")
	switch {
	case !ok || len(kind) == 1: // a one-letter prefix is a Windows drive, not a cache type
		return name, nil
	case kind == "FILE":
		return file, nil
	}
	return "", fmt.Errorf("the ticket cache %s is not a file: "+
		"set KRB5CCNAME=FILE:/tmp/krb5cc_$(id -u), and run kinit again", name)
}

func readTicketCache(file string) (*credentials.CCache, error) {
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no Kerberos ticket in %s: run kinit", file)
	}
	if err != nil {
		return nil, err
	}

	cache := new(credentials.CCache)
	if err := convertPanicToError(func() error { return cache.Unmarshal(slices.Clip(data)) }); err != nil {
		return nil, fmt.Errorf("the ticket cache %s can't be read, so run kinit again: %w", file, err)
	}
	return cache, nil
}

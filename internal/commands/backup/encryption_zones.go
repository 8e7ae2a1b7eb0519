package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"redoubt/client"
	"redoubt/internal/protocol"
)

// Files in encryption zones are saved and restored through /.reserved/raw: as ciphertext, with
// their encrypted keys as extended attributes. A backup never contacts the KMS.
const (
	rawPrefix = "/.reserved/raw"
	zoneXAttr = "raw." + protocol.ZoneXAttr
	keyXAttr  = "raw." + protocol.FileKeyXAttr
)

func reservedRawPath(path string) string { return rawPrefix + strings.TrimPrefix(path, rawPrefix) }

// hasRawXAttrs reports whether there are raw.* xattrs, which can be set only via /.reserved/raw.
func (a *extraAttrs) hasRawXAttrs() bool {
	for name := range a.XAttrs {
		if strings.HasPrefix(name, "raw.") {
			return true
		}
	}
	return false
}

// checkRestoredFileDecryptable fails if an encrypted file was restored outside an encryption zone
// that has its key.
func checkRestoredFileDecryptable(
	ctx context.Context, c *client.Client, entry *manifestEntry, file string,
) error {
	if _, ok := entry.Extra.XAttrs[keyXAttr]; !ok {
		return nil
	}

	status, err := c.Stat(ctx, strings.TrimPrefix(file, rawPrefix))
	if err != nil {
		return err
	}
	if status.Encryption == nil {
		return errors.New("it is encrypted: restore it into an encryption zone that has its key")
	}

	key, _, named := strings.Cut(status.Encryption.KeyVersion, "@")
	if named && key != status.Encryption.Key {
		return fmt.Errorf("it is encrypted with the key %s, but this zone has the key %s",
			key, status.Encryption.Key)
	}
	return nil
}

// computePlaintextCRC reads an encrypted file and returns the CRC32C of its plaintext. DataNodes
// cannot supply this checksum, because they see only ciphertext.
func computePlaintextCRC(ctx context.Context, c *client.Client, file string) (uint32, bool) {
	in, err := c.Open(ctx, file)
	if err != nil {
		return 0, false
	}
	defer in.Close()

	crc := crc32.New(protocol.Castagnoli)
	_, err = io.Copy(crc, in)
	return crc.Sum32(), err == nil
}

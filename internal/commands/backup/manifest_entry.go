package backup

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"redoubt/dfs"
)

// manifestEntry describes one file or directory of a backup. It is one line of the manifest.
type manifestEntry struct {
	Path string
	// Sum is the hex SHA-256 of a file's contents. It is the placeholder sumDirectory for a
	// directory, and sumMissing for a file that could not be read.
	Sum         string
	Length      int64
	CRC         uint32 // CRC32C of the contents, comparable with the HDFS file checksum
	Mode        dfs.Mode
	Owner       string
	Group       string
	ModTime     int64 // modification time in Unix milliseconds
	AccessTime  int64 // access time in Unix milliseconds
	Replication uint16
	BlockSize   int64
	ID          uint64 // inode ID in the source cluster
	Extra       extraAttrs
}

const (
	sumDirectory = "-"
	sumMissing   = "?" // checksum placeholder for an unreadable file
)

// extraAttrs holds the rarely used attributes of a file or directory, such as ACLs and quotas.
type extraAttrs struct {
	Policy     string            `json:"policy,omitempty"` // storage policy, if it differs from the parent's
	ACL        string            `json:"acl,omitempty"`    // entries that the file mode does not imply
	XAttrs     map[string][]byte `json:"xattrs,omitempty"`
	NSQuota    *int64            `json:"quota,omitempty"`
	SpaceQuota *int64            `json:"spaceQuota,omitempty"`
	TypeQuotas map[string]int64  `json:"typeQuotas,omitempty"` // quotas in bytes, by storage type
	// EC is the erasure coding policy of a striped file, or of a directory whose policy differs
	// from its parent's. dfs.ReplicationEC means no erasure coding.
	EC string `json:"ec,omitempty"`
}

func (a *extraAttrs) isEmpty() bool {
	return a.Policy == "" && a.EC == "" && a.ACL == "" && len(a.XAttrs) == 0 &&
		a.NSQuota == nil && a.SpaceQuota == nil && len(a.TypeQuotas) == 0
}

func (e *manifestEntry) isDir() bool { return e.Sum == sumDirectory }

// entryFields is the number of tab-separated fields in a manifest line.
const entryFields = 13

var (
	escape   = strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`, "\r", `\r`)
	unescape = strings.NewReplacer(`\\`, `\`, `\t`, "\t", `\n`, "\n", `\r`, "\r")
)

func (e *manifestEntry) appendManifestLine(b []byte) ([]byte, error) {
	extraJSON := ""
	if !e.Extra.isEmpty() {
		text, err := json.Marshal(&e.Extra)
		if err != nil {
			return nil, err
		}
		extraJSON = string(text)
	}

	return fmt.Appendf(b, "%s\t%s\t%d\t%08x\t%o\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%s\n",
		escape.Replace(e.Path), e.Sum, e.Length, e.CRC,
		e.Mode, escape.Replace(e.Owner), escape.Replace(e.Group),
		e.ModTime, e.AccessTime, e.Replication, e.BlockSize, e.ID, extraJSON), nil
}

// parseManifestEntry parses a manifest line without its newline.
func parseManifestEntry(line string) (*manifestEntry, error) {
	fields := strings.SplitN(line, "\t", entryFields)
	if len(fields) != entryFields {
		return nil, fmt.Errorf("%d fields: want %d", len(fields), entryFields)
	}

	var firstErr error
	number := func(i, base, bits int) int64 {
		n, err := strconv.ParseInt(fields[i], base, bits)
		if firstErr == nil && err != nil {
			firstErr = fmt.Errorf("field %d: %w", i+1, err)
		}
		return n
	}
	entry := &manifestEntry{
		Path:        unescape.Replace(fields[0]),
		Sum:         fields[1],
		Length:      number(2, 10, 64),
		CRC:         uint32(number(3, 16, 64)),
		Mode:        dfs.Mode(number(4, 8, 16)),
		Owner:       unescape.Replace(fields[5]),
		Group:       unescape.Replace(fields[6]),
		ModTime:     number(7, 10, 64),
		AccessTime:  number(8, 10, 64),
		Replication: uint16(number(9, 10, 32)),
		BlockSize:   number(10, 10, 64),
		ID:          uint64(number(11, 10, 64)),
	}

	if firstErr == nil && fields[12] != "" {
		firstErr = json.Unmarshal([]byte(fields[12]), &entry.Extra)
	}
	if firstErr == nil && !strings.HasPrefix(entry.Path, "/") {
		firstErr = fmt.Errorf("path %q", fields[0])
	}
	if firstErr == nil && len(entry.Sum) != 64 && entry.Sum != sumDirectory && entry.Sum != sumMissing {
		firstErr = fmt.Errorf("checksum %q", entry.Sum)
	}
	return entry, firstErr
}

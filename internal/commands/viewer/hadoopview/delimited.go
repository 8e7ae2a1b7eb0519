package hadoopview

import (
	"bufio"
	"context"
	"strconv"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/commands/cli"
	"redoubt/internal/hadoop/format"
)

// DelimitedOptions configures WriteDelimited.
type DelimitedOptions struct {
	Delimiter               string
	StoragePolicy, ECPolicy bool // add these columns
}

// WriteDelimited writes a line for each inode of the current tree, in the image's order, like "hdfs
// oiv -p Delimited". Times are in the local time zone.
func WriteDelimited(
	ctx context.Context, w *bufio.Writer, img Image, opts DelimitedOptions,
) error {
	paths, err := buildPathIndex(ctx, img)
	if err != nil {
		return err
	}

	header := []string{
		"Path", "Replication", "ModificationTime", "AccessTime", "PreferredBlockSize", "BlocksCount",
		"FileSize", "NSQUOTA", "DSQUOTA", "Permission", "UserName", "GroupName",
	}
	if opts.StoragePolicy {
		header = append(header, "StoragePolicyId")
	}
	if opts.ECPolicy {
		header = append(header, "ErasureCodingPolicy")
	}
	w.WriteString(strings.Join(header, opts.Delimiter) + "\n")

	formatter := &rowFormatter{DelimitedOptions: opts}
	for mode := range formatter.modes {
		formatter.modes[mode] = cli.FormatMode(dfs.Mode(mode))
	}

	var row []byte
	return img.ReadInodes(func(inode *format.Inode) error {
		path, ok := paths.appendPath(row[:0], inode)
		if !ok {
			return ctx.Err()
		}
		row = formatter.appendColumns(escapeField(path, 0), inode)
		_, err := w.Write(row)
		return err
	})
}

// rowFormatter formats columns, each after a delimiter, without allocating.
type rowFormatter struct {
	DelimitedOptions
	modes [0o2000]string
}

// appendColumns appends the rest of a row after its path.
func (f *rowFormatter) appendColumns(b []byte, inode *format.Inode) []byte {
	b = f.appendNumber(b, int64(inode.Replication))
	b = f.appendTime(b, inode.ModTime)
	b = f.appendTime(b, inode.AccessTime)
	b = f.appendNumber(b, inode.BlockSize)
	b = f.appendNumber(b, int64(len(inode.Blocks)))
	b = f.appendNumber(b, fileSize(inode))
	b = f.appendNumber(b, inode.NameQuota)
	b = f.appendNumber(b, inode.SpaceQuota)

	kind := byte('-')
	if inode.Type == format.Directory {
		kind = 'd'
	}
	b = append(append(f.appendDelimiter(b), kind), f.modes[inode.Mode]...)
	if len(inode.ACL) > 0 {
		b = append(b, '+')
	}
	b = f.appendText(b, inode.Owner)
	b = f.appendText(b, inode.Group)

	if f.StoragePolicy {
		policy := inode.StoragePolicy
		if value := findDirectoryXAttr(inode, format.StoragePolicyXAttr); len(value) > 0 {
			policy = value[0]
		}
		b = f.appendNumber(b, int64(policy))
	}
	if f.ECPolicy {
		name := "-" // in Hadoop, also for a file with a user-defined policy
		if value := findDirectoryXAttr(inode, "hdfs.erasurecoding.policy"); len(value) > 4 {
			name = string(value[4:]) // after its length
		} else if policy := dfs.SystemECPolicy(inode.ECPolicy); inode.Striped && policy != nil {
			name = policy.Name
		}
		b = f.appendText(b, name)
	}
	return append(b, '\n')
}

// findDirectoryXAttr returns the value of a directory's system attribute, or nil.
func findDirectoryXAttr(inode *format.Inode, name string) []byte {
	for _, attr := range inode.XAttrs {
		if inode.Type == format.Directory && attr.Space == dfs.XAttrSystem && attr.Name == name {
			return attr.Value
		}
	}
	return nil
}

func (f *rowFormatter) appendDelimiter(b []byte) []byte {
	if len(f.Delimiter) == 1 {
		return append(b, f.Delimiter[0]) // avoids a call to memmove
	}
	return append(b, f.Delimiter...)
}

func (f *rowFormatter) appendNumber(b []byte, n int64) []byte {
	if 0 <= n && n <= 9 { // most columns
		return append(f.appendDelimiter(b), '0'+byte(n))
	}
	return strconv.AppendInt(f.appendDelimiter(b), n, 10)
}

func (f *rowFormatter) appendText(b []byte, text string) []byte {
	b = f.appendDelimiter(b)
	return escapeField(append(b, text...), len(b))
}

// appendTime appends the layout "2006-01-02 15:04", several times as fast as Time.AppendFormat.
func (f *rowFormatter) appendTime(b []byte, millis int64) []byte {
	t := time.UnixMilli(millis)
	_, offset := t.Zone()
	t = time.Unix(t.Unix()+int64(offset), 0).UTC()
	year, month, day := t.Date()
	hour, minute, _ := t.Clock()

	b = f.appendNumber(b, int64(year))
	for i, n := range [...]uint8{uint8(month), uint8(day), uint8(hour), uint8(minute)} {
		b = append(b, "-- :"[i], '0'+n/10, '0'+n%10)
	}
	return b
}

var needsQuotes = [256]bool{',': true, '"': true, '\r': true, '\n': true}

// escapeField quotes b[start:] as in CSV, whatever the delimiter, and escapes its line breaks.
func escapeField(b []byte, start int) []byte {
	for _, c := range b[start:] {
		if needsQuotes[c] {
			return append(b[:start], `"`+fieldEscaper.Replace(string(b[start:]))+`"`...)
		}
	}
	return b
}

var fieldEscaper = strings.NewReplacer(`"`, `""`, "\r\n", "%x0D%x0A", "\n", "%x0A")

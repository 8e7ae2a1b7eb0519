package importer

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/inode"
)

// The files in testdata list what a client of Hadoop saw after a start from each sample. This file
// lists a namespace in the same format.

// readHadoopListing returns a sample's listing without what Redoubt does not show.
func readHadoopListing(t *testing.T, sample string) (lines []string) {
	text, err := os.ReadFile("testdata/" + sample + ".txt")
	require.NoError(t, err)
	skipLine := regexp.MustCompile(`^(pools|directives|ecpolicies|zones|$)|\tlink `)
	// Redoubt has its own rules for the quota usage of snapshots, and for what a diff calls modified.
	ownRules := regexp.MustCompile(` used \d+ \d+|(, )?M\\09[^,\]]*`)
	tidy := strings.NewReplacer("[, ", "[", "-5000 -7000", "0 0") // these times are a reported loss
	current := regexp.MustCompile(`\t(quota|policy)[^\t]*`)
	for line := range strings.SplitSeq(string(text), "\n") {
		if strings.Contains(line, "/.snapshot/") {
			line = current.ReplaceAllString(line, "") // Hadoop shows the current values in snapshots
		}
		if !skipLine.MatchString(line) {
			lines = append(lines, tidy.Replace(ownRules.ReplaceAllString(line, "")))
		}
	}
	return lines
}

var specialChars = regexp.MustCompile(`[\x00-\x1f\\]`)

func escape(text string) string {
	return specialChars.ReplaceAllStringFunc(text, func(c string) string { return fmt.Sprintf(`\%02x`, c[0]) })
}

func lookUp(t *testing.T, s *namespace.State, name string) *namespace.Inode {
	var p namespace.ResolvedPath
	require.NoError(t, s.ResolvePath(&p, strings.FieldsFunc(name, func(r rune) bool { return r == '/' })))
	require.NotNil(t, p.Last(), name)
	return p.Last()
}

// walk calls fn for each path of the tree and of the snapshots.
func walk(t *testing.T, s *namespace.State, name string, fn func(string, dfs.FileStatus)) {
	in := lookUp(t, s, name)
	fn(name, s.Status(in))
	if !in.IsDir() {
		return
	}
	children, _ := s.ListDir(nil, in.ID, "", 10000)
	require.Len(t, children, in.Children, name)
	for _, child := range children {
		walk(t, s, path.Join(name, child.Name), fn)
	}
	for _, m := range s.Snapshots(in.ID) {
		walk(t, s, path.Join(name, ".snapshot", m.Status.Name), fn)
	}
}

func describeInode(s *namespace.State, name string, st dfs.FileStatus) string {
	kind, atime := "dir", ""
	if st.Type == dfs.TypeFile {
		kind = fmt.Sprintf("file %d x%d /%d", st.Length, st.Replication, st.BlockSize)
		atime = fmt.Sprint(st.AccessTime)
	}
	line := fmt.Sprintf("%s\t%s\t%s:%s:%04o\t%d %s",
		escape(name), kind, st.Owner, st.Group, uint16(st.Mode), st.ModTime, atime)
	if !st.ID.InSnapshot() {
		line += fmt.Sprint("\tpolicy ", st.StoragePolicy)
	}
	if st.ECPolicy != nil {
		line += "\tec " + st.ECPolicy.Name
	}
	var acl, xattrs []string
	for _, e := range s.ACL(st.ID) {
		acl = append(acl, e.String())
	}
	if acl != nil {
		line += "\tacl [" + strings.Join(acl, ", ") + "]"
	}
	for _, x := range s.XAttrs(st.ID) {
		if space, _, _ := strings.Cut(x.FullName(), "."); space != "raw" && space != "system" {
			xattrs = append(xattrs, strings.ToUpper(space)+"."+x.Name+"="+describeValue(x.Value))
		}
	}
	if xattrs != nil {
		slices.Sort(xattrs)
		line += "\txattr [" + strings.Join(xattrs, ", ") + "]"
	}
	if st.Type == dfs.TypeDirectory && !st.ID.InSnapshot() {
		summary, _ := s.StartContentSummary(st.ID)
		q := summary.Sum
		if convertQuota(q.NSQuota) >= 0 || q.DSQuota >= 0 || q.TypeQuota != inode.NoTypeLimits {
			line += fmt.Sprintf("\tquota %d %d %s", q.NSQuota, q.DSQuota, strings.Trim(fmt.Sprint(q.TypeQuota), "[]"))
		}
	}
	return line
}

// describeValue shows a long value as its length and Java's Arrays.hashCode.
func describeValue(value []byte) string {
	if len(value) < 100 {
		return cmp.Or(fmt.Sprintf("%x", value), "null")
	}
	hash := int32(1)
	for _, b := range value {
		hash = 31*hash + int32(int8(b))
	}
	return fmt.Sprint(len(value), ":", hash)
}

func describeDiff(t *testing.T, s *namespace.State, dir dfs.SnapshottableDir, from, to string) string {
	diff, err := s.SnapshotDiff(dir.Status.ID, from, to, nil)
	require.NoError(t, err)
	var changes []string
	for _, c := range diff.Changes {
		switch {
		case c.Kind == dfs.SnapshotModified:
			continue
		case diff.Reversed && c.Kind == dfs.SnapshotRenamed:
			c.Path, c.Target = c.Target, c.Path
		case diff.Reversed:
			c.Kind ^= dfs.SnapshotCreated ^ dfs.SnapshotDeleted
		}
		text := strings.TrimSuffix(fmt.Sprintf("%c\t./%s", c.Kind, c.Path), "/")
		if c.Target != "" {
			text += " -> ./" + c.Target
		}
		changes = append(changes, escape(text))
	}
	slices.Sort(changes)
	return fmt.Sprintf("diff %s %s %s  [%s]", dir.Path(), from, to, strings.Join(changes, ", "))
}

func listNamespace(t *testing.T, s *namespace.State) (lines []string) {
	walk(t, s, "/", func(name string, st dfs.FileStatus) { lines = append(lines, describeInode(s, name, st)) })
	for _, dir := range s.SnapshottableDirs("") {
		lines = append(lines, fmt.Sprintf("snapshottable %s %d 65536", dir.Path(), dir.Snapshots))
		to := ""
		for _, m := range slices.Backward(s.Snapshots(dir.Status.ID)) {
			lines = append(lines, describeDiff(t, s, dir, m.Status.Name, to))
			to = m.Status.Name
		}
	}
	for _, f := range s.ListOpenFiles(0, 1000) {
		name, _ := s.Path(f.ID)
		lines = append(lines, fmt.Sprintf("open %s %s %s", name, f.Holder, f.Machine))
	}
	return lines
}

// listIDs returns the inode ID and the blocks of each path.
func listIDs(t *testing.T, s *namespace.State) (lines []string) {
	walk(t, s, "/", func(name string, st dfs.FileStatus) {
		line := fmt.Sprint(name, "/ ", st.ID.WithoutSnapshot())
		for _, b := range s.Blocks(nil, st.ID, 0, math.MaxInt64) {
			line += fmt.Sprint(" ", b.Block, "+", b.Length)
			st.Length -= b.Length
		}
		require.Zero(t, st.Length, "bytes of %s without a block", name)
		lines = append(lines, line)
	})
	return lines
}

func assertSameLines(t *testing.T, want, got []string) {
	t.Helper()
	var diff []string
	for mark, lists := range map[string][2][]string{" (missing)": {want, got}, " (extra)": {got, want}} {
		for _, line := range lists[0] {
			if !slices.Contains(lists[1], line) {
				diff = append(diff, line+mark)
			}
		}
	}
	if diff != nil {
		slices.Sort(diff)
		t.Errorf("%d lines differ:\n%s", len(diff), strings.Join(diff, "\n"))
	}
}

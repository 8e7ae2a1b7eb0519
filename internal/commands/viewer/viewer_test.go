package viewer

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/commands/cli"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	_ "redoubt/internal/test/hermetic"
	"redoubt/vfs"
)

func TestMain(m *testing.M) {
	time.Local = time.UTC // for the Delimited output
	goleak.VerifyTestMain(m)
}

// writeFSImageAndEditLog writes the fsimage and an edit log segment of a small namespace to a
// temporary directory.
func writeFSImageAndEditLog(t *testing.T) (image, segment string) {
	t.Helper()
	dir := t.TempDir()
	cluster := dfs.ClusterInfo{ClusterID: "CID-x", PoolID: "BP-x", NamespaceID: 3}
	ns := namespace.New(namespace.Options{Time: 1000})
	w, err := editlog.Create(vfs.OS(), dir, editlog.WriterOptions{First: 1, Cluster: cluster, PreallocSize: 4096})
	require.NoError(t, err)
	var batch editlog.Batch
	for i, name := range []string{"plain", "<&\">", "new\nline", "last"} {
		rec := op.Encode(nil, &op.Mkdirs{Head: op.Head{Time: 2000}, Parent: dfs.RootInodeID, Names: []string{name}, Mode: 0o755, Owner: "me"})
		batch.Reset(dfs.TxID(i + 1))
		batch.SetDigestMark(editlog.DigestMark{TxID: dfs.TxID(i), Digest: ns.Digest()})
		require.NoError(t, batch.Add(rec))
		require.NoError(t, w.Append(&batch))
		_, err := ns.Apply(dfs.TxID(i+1), rec)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	snap := ns.NewCheckpointView()
	_, err = fsimage.Write(vfs.OS(), dir, fsimage.Info{TxID: 4, Digest: ns.Digest(), Cluster: cluster}, snap.Sections(), fsimage.WriteOptions{})
	require.NoError(t, err)
	ns.ReleaseCheckpointView(snap)
	return filepath.Join(dir, fsimage.ImageFileName(4)), filepath.Join(dir, editlog.InProgressSegmentName(1))
}

// The files of a NameNode in an HA cluster also contain Raft's own records.
func TestViewersShowRaftMetadata(t *testing.T) {
	dir := t.TempDir()
	w, err := editlog.Create(vfs.OS(), dir, editlog.WriterOptions{First: 1, Replicated: true})
	require.NoError(t, err)
	ns := namespace.New(namespace.Options{Time: 1000})
	for i, kind := range []uint16{journal.KindNoop, journal.KindRecords, journal.KindMembers} {
		rec := []byte("a word")
		if kind == journal.KindRecords {
			rec = op.Encode(nil, &op.Mkdirs{Head: op.Head{Time: 2000}, Parent: dfs.RootInodeID, Names: []string{"x"}, Mode: 0o755, Owner: "me"})
		}
		var batch editlog.Batch
		batch.Reset(dfs.TxID(i + 1))
		batch.SetRaftEntry(editlog.Entry{Index: uint64(i + 7), Term: 3, Kind: kind})
		require.NoError(t, batch.Add(rec))
		require.NoError(t, w.Append(&batch))
	}
	require.NoError(t, w.Finalize())
	code, out, errOut := runViewerCommand(t, RunEditsViewer, "-p", "XML", "-i", filepath.Join(dir, editlog.FinalizedSegmentName(1, 3)), "-o", "-")
	require.Zero(t, code, errOut)
	require.Contains(t, out, "no-op entry")
	require.Contains(t, out, "<Index>9</Index>")

	at := journal.RaftPosition{Index: 9, Term: 3, Voters: 5}
	snap := ns.NewCheckpointView()
	_, err = fsimage.Write(vfs.OS(), dir, fsimage.Info{TxID: 3, Digest: ns.Digest()}, append(snap.Sections(), at.ImageSection()), fsimage.WriteOptions{})
	require.NoError(t, err)
	ns.ReleaseCheckpointView(snap)
	code, out, errOut = runViewerCommand(t, RunImageViewer, "-i", filepath.Join(dir, fsimage.ImageFileName(3)), "-o", "-")
	require.Zero(t, code, errOut)
	require.Contains(t, out, "Voters=5")
}

func runViewerCommand(t *testing.T, run func(context.Context, *cli.Env, []string) int, args ...string) (code int, out, errOut string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	code = run(context.Background(), &cli.Env{Stdout: &stdout, Stderr: &stderr, Dir: "/"}, args)
	return code, stdout.String(), stderr.String()
}

// The viewers' text format shows octal modes, readable times and owner names. It omits fields that
// are zero.
func TestTextOutputIsHumanReadable(t *testing.T) {
	image, segment := writeFSImageAndEditLog(t)
	code, out, errOut := runViewerCommand(t, RunEditsViewer, "-i", segment)
	require.Zero(t, code, errOut)
	require.Contains(t, out, `Mkdirs TxID=1 Time=1970-01-01T00:00:02.000Z Parent=16385 Names=["plain"] Mode=0755 Owner="me"`+"\n")
	code, out, errOut = runViewerCommand(t, RunImageViewer, "-i", image)
	require.Zero(t, code, errOut)
	require.Contains(t, out, `Name="plain" Mode=0755 Owner="me" `)
}

func TestTextOutputLeavesBookkeepingToJSON(t *testing.T) {
	dir := t.TempDir()
	w, err := editlog.Create(vfs.OS(), dir, editlog.WriterOptions{First: 1, PreallocSize: 4096})
	require.NoError(t, err)
	edit := &op.Mkdirs{Head: op.Head{Auth: 7}, Names: []string{"x"}}
	edit.Call.Client[0] = 1
	var batch editlog.Batch
	batch.Reset(1)
	require.NoError(t, batch.Add(op.Encode(nil, edit)))
	require.NoError(t, batch.Add(op.Encode(nil, &op.Rename{DstName: "y", DstAuth: 8})))
	require.NoError(t, errors.Join(w.Append(&batch), w.Close()))

	segment := filepath.Join(dir, editlog.InProgressSegmentName(1))
	_, asText, _ := runViewerCommand(t, RunEditsViewer, "-i", segment)
	_, asJSON, _ := runViewerCommand(t, RunEditsViewer, "-i", segment, "-p", "json")
	require.Contains(t, asText, `Mkdirs TxID=1 Names=["x"]`)
	for _, word := range []string{"batch", "Offset", "AfterSync", "Call", "Auth", "DstAuth"} {
		require.NotContains(t, asText, word)
		require.Contains(t, asJSON, word)
	}
}

func TestViewersPrintEveryFormat(t *testing.T) {
	image, segment := writeFSImageAndEditLog(t)
	for _, c := range []struct {
		run  func(context.Context, *cli.Env, []string) int
		file string
		kind string
	}{{RunImageViewer, image, "Inode"}, {RunEditsViewer, segment, "Mkdirs"}, {RunImageViewer, segment, "Mkdirs"}} {
		code, out, errOut := runViewerCommand(t, c.run, "-i", c.file)
		require.Zero(t, code, errOut)
		require.Contains(t, out, c.kind+" ")
		require.Contains(t, out, `"new\nline"`)

		code, out, errOut = runViewerCommand(t, c.run, "--inputFile", c.file, "-p", "JSON")
		require.Zero(t, code, errOut)
		var doc struct {
			Head     map[string]any
			Sections []struct {
				Name    string
				Records []struct{ Kind string }
			}
		}
		require.NoError(t, json.Unmarshal([]byte(out), &doc), out)
		require.Equal(t, "CID-x", doc.Head["ClusterID"])
		require.NotEmpty(t, doc.Sections[0].Records)

		code, out, errOut = runViewerCommand(t, c.run, "-i", c.file, "-p", "XML")
		require.Zero(t, code, errOut)
		d := xml.NewDecoder(strings.NewReader(out))
		found := false
		for {
			tok, err := d.Token()
			if err == io.EOF {
				break
			}
			require.NoError(t, err, out)
			s, ok := tok.(xml.StartElement)
			found = found || ok && strings.EqualFold(s.Name.Local, c.kind)
		}
		require.True(t, found)

		code, out, errOut = runViewerCommand(t, c.run, "-i", c.file, "-p", "stats")
		require.Zero(t, code, errOut)
		require.Regexp(t, `\d `+c.kind, out)

		code, out, errOut = runViewerCommand(t, c.run, "-i", c.file, "-p", "check")
		require.Zero(t, code, errOut)
		require.Contains(t, out, ": valid ")

		to := filepath.Join(t.TempDir(), "out")
		code, out, _ = runViewerCommand(t, c.run, "-i", c.file, "-o", to)
		require.Zero(t, code)
		require.Empty(t, out)
		b, err := os.ReadFile(to)
		require.NoError(t, err)
		require.Contains(t, string(b), c.kind)
	}
}

func TestViewersReportCorruptionOffset(t *testing.T) {
	image, segment := writeFSImageAndEditLog(t)
	for file, at := range map[string]int{image: 40, segment: 520} { // offsets to corrupt: inside an fsimage chunk and an edit log batch
		b, err := os.ReadFile(file)
		require.NoError(t, err)
		b[at] ^= 1
		require.NoError(t, os.WriteFile(file, b, 0o644))
		for _, p := range []string{"check", "text", "json", "xml", "stats"} {
			code, _, errOut := runViewerCommand(t, RunImageViewer, "-i", file, "-p", p)
			require.Equal(t, cli.ExitFailed, code)
			require.Contains(t, errOut, "corrupt")
			require.Contains(t, errOut, "offset")
		}
	}
	other := filepath.Join(t.TempDir(), "other")
	require.NoError(t, os.WriteFile(other, []byte("hello"), 0o644))
	code, _, errOut := runViewerCommand(t, RunEditsViewer, "-i", other)
	require.Equal(t, cli.ExitFailed, code)
	require.Contains(t, errOut, "not an edit log segment")
	code, _, errOut = runViewerCommand(t, RunImageViewer, "-i", other)
	require.Equal(t, cli.ExitFailed, code)
	require.Contains(t, errOut, "not an image")
	code, _, errOut = runViewerCommand(t, RunImageViewer, "-i", other+"none")
	require.Equal(t, cli.ExitFailed, code)
	require.Contains(t, errOut, "no such file")
	for _, args := range [][]string{{}, {"-i", image, "-p", "word"}, {"-x"}, {"-i", image, "more"}} {
		code, _, errOut = runViewerCommand(t, RunImageViewer, args...)
		require.Equal(t, cli.ExitUsage, code)
		require.Contains(t, errOut, "Usage: fs oiv")
	}
}

func TestViewerReportsTornTail(t *testing.T) {
	_, segment := writeFSImageAndEditLog(t)
	b, err := os.ReadFile(segment)
	require.NoError(t, err)
	end := len(bytes.TrimRight(b, "\x00"))
	b[end-3] ^= 1
	require.NoError(t, os.WriteFile(segment, b, 0o644))
	code, out, _ := runViewerCommand(t, RunEditsViewer, "-i", segment, "-p", "check")
	require.Zero(t, code)
	require.Contains(t, out, "valid up to transaction 3, then a torn tail")
	code, out, _ = runViewerCommand(t, RunEditsViewer, "-i", segment, "-p", "json")
	require.Zero(t, code)
	require.True(t, json.Valid([]byte(out)), out)
}

func TestViewerVerifiesBlockMetaFile(t *testing.T) {
	dir := t.TempDir()
	data := bytes.Repeat([]byte("redoubt"), 200)
	meta := []byte{0, 1, 2, 0, 0, 2, 0}
	for off := 0; off < len(data); off += 512 {
		sum := crc32.Checksum(data[off:min(off+512, len(data))], crc32.MakeTable(crc32.Castagnoli))
		meta = append(meta, byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum))
	}
	name := filepath.Join(dir, "blk_1073741825_1001.meta")
	require.NoError(t, os.WriteFile(name, meta, 0o644))
	code, out, errOut := runViewerCommand(t, RunImageViewer, "-i", name)
	require.Zero(t, code, errOut)
	require.Contains(t, out, `Type="CRC32C" BytesPerChecksum=512 Checksums=3`)
	code, out, _ = runViewerCommand(t, RunImageViewer, "-i", name, "-p", "check")
	require.Zero(t, code)
	require.Contains(t, out, "no block file")
	block := filepath.Join(dir, "blk_1073741825")
	require.NoError(t, os.WriteFile(block, data, 0o644))
	code, out, _ = runViewerCommand(t, RunImageViewer, "-i", name, "-p", "check")
	require.Zero(t, code)
	require.Contains(t, out, "all match the block file")
	data[600] ^= 1
	require.NoError(t, os.WriteFile(block, data, 0o644))
	code, _, errOut = runViewerCommand(t, RunImageViewer, "-i", name, "-p", "check")
	require.Equal(t, cli.ExitFailed, code)
	require.Contains(t, errOut, "offset 512")
	require.NoError(t, os.WriteFile(block, data[:1000], 0o644))
	code, _, _ = runViewerCommand(t, RunImageViewer, "-i", name, "-p", "check")
	require.Equal(t, cli.ExitFailed, code)
	for _, bad := range [][]byte{meta[:3], {0, 2, 2, 0, 0, 2, 0}, {0, 1, 9, 0, 0, 2, 0}, meta[:9]} {
		require.NoError(t, os.WriteFile(name, bad, 0o644))
		code, _, errOut = runViewerCommand(t, RunImageViewer, "-i", name)
		require.Equal(t, cli.ExitFailed, code)
		require.Contains(t, errOut, "blk_1073741825_1001.meta")
	}
}

// The viewers must hide token master keys: their output is often shared, and the keys would let a
// reader forge any user's delegation token.
func TestViewersHideTokenMasterKeys(t *testing.T) {
	dir, ns := t.TempDir(), namespace.New(namespace.Options{Time: 1000})
	rec := op.Encode(nil, &op.Cluster{Head: op.Head{Time: 2000}, Key: "token/key/0000000001", Value: "5 4 c2VjcmV0"})
	w, err := editlog.Create(vfs.OS(), dir, editlog.WriterOptions{First: 1, PreallocSize: 4096})
	require.NoError(t, err)
	var batch editlog.Batch
	batch.Reset(1)
	require.NoError(t, errors.Join(batch.Add(rec), w.Append(&batch), w.Close()))
	_, err = ns.Apply(1, rec)
	require.NoError(t, err)
	_, err = fsimage.Write(vfs.OS(), dir, fsimage.Info{TxID: 1, Digest: ns.Digest()}, ns.NewCheckpointView().Sections(), fsimage.WriteOptions{})
	require.NoError(t, err)
	for _, file := range []string{fsimage.ImageFileName(1), editlog.InProgressSegmentName(1)} {
		for _, form := range []string{"text", "json", "xml"} {
			_, out, _ := runViewerCommand(t, RunImageViewer, "-i", filepath.Join(dir, file), "-p", form)
			require.Regexp(t, "5 4 .*redacted|<numDelegationKeys>0<", out)
			require.NotContains(t, out, "c2VjcmV0")
		}
	}
}

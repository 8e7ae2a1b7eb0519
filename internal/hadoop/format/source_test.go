package format

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/vfs"
)

// newCluster returns two name directories, n with an image of transaction 799 and m, and three
// JournalNodes, a to c. It applies changes, in which nil removes a file. "n:" is short for
// "n/current/", and "a:" for "a/ns/current/".
func newCluster(t testing.TB, changes files) files {
	version := readSample(t, versionFile)
	short := files{}
	for _, dir := range []string{"n:", "m:"} {
		short[dir+versionFile] = version
		short[dir+"seen_txid"] = []byte("799\n")
	}
	short["n:fsimage_799"] = readSample(t, sampleImage)
	short["n:fsimage_799.md5"] = readSample(t, sampleImage+".md5")
	for _, dir := range []string{"a:", "b:", "c:"} {
		short[dir+versionFile] = append(slices.Clip(version), "storageType=JOURNAL_NODE\n"...)
		short[dir+"last-writer-epoch"] = []byte("1\n")
		short[dir+"committed-txid"] = []byte{}
	}
	maps.Copy(short, changes)
	all := files{}
	for name, data := range short {
		if data != nil {
			all[expandPath(name)] = data
		}
	}
	return all
}

var expandPath = strings.NewReplacer("n:", "/n/current/", "m:", "/m/current/",
	"a:", "/a/ns/current/", "b:", "/b/ns/current/", "c:", "/c/ns/current/").Replace

func inspectCluster(t testing.TB, changes files) (*Source, error) {
	fsys := newCluster(t, changes).newFS(t)
	return Inspect(fsys, []string{"/n", "/m/current"}, []string{"/a", "/b/ns", "/c", "/c/ns"})
}

func requireConsecutiveEdits(t *testing.T, s *Source) {
	last := s.ImageTxID
	require.NoError(t, s.ReadEdits(func(e *Edit) error {
		last++
		require.Equal(t, last, e.TxID)
		return nil
	}))
	require.Equal(t, s.LastTxID, last)
}

func TestInspectRealNameDirectories(t *testing.T) {
	for dir, want := range map[string][2]dfs.TxID{
		"all-2.10.2": {649, 662}, "all-3.4.3": {799, 812}, "random-3.4.3": {738, 1028},
	} {
		require.True(t, IsNameDir(vfs.OS(), "testdata/"+dir))
		s, err := Inspect(vfs.OS(), []string{"testdata/" + dir}, nil)
		require.NoError(t, err)
		require.Equal(t, want, [2]dfs.TxID{s.ImageTxID, s.LastTxID})
		require.Empty(t, s.Warnings)
		requireConsecutiveEdits(t, s)
	}
}

const open800 = "edits_inprogress_800"

func editsTo(last dfs.TxID) []byte { return encodeSegment(800, last) }

func TestInspectChoosesCopyWithAllAcknowledgedEdits(t *testing.T) {
	accepted := encodeRecord("", 2)
	for _, c := range []struct {
		name, want string // want is the last segment
		files      files
	}{
		{"longest of one epoch", "b:" + open800, files{
			"a:" + open800: editsTo(802), "b:" + open800: editsTo(804), "c:" + open800: editsTo(803),
		}},
		{"newer writer", "b:" + open800, files{
			"a:" + open800: editsTo(805), "b:" + open800: editsTo(801),
			"b:last-writer-epoch": []byte("2"),
		}},
		{"empty copy of a newer writer", "a:" + open800, files{
			"a:" + open800: editsTo(801), "b:" + open800: bytes.Repeat([]byte{0xff}, 99),
			"b:last-writer-epoch": []byte("2"),
		}},
		{"accepted recovery", "b:" + open800, files{
			"a:" + open800: editsTo(805), "b:" + open800: editsTo(803), "b:paxos/800": accepted,
		}},
		{"accepted recovery before its rename", "b:" + open800 + ".epoch=2", files{
			"b:" + open800: editsTo(805), "b:" + open800 + ".epoch=2": editsTo(803),
			"b:paxos/800": accepted,
		}},
		{"download that was not accepted", "b:" + open800, files{
			"b:" + open800: editsTo(801), "b:" + open800 + ".epoch=2": editsTo(803),
		}},
		{"finalized", "c:edits_800-802", files{
			"a:" + open800: editsTo(805), "n:" + open800: editsTo(805), "c:edits_800-802": editsTo(802),
		}},
		{"segments on different nodes", "b:edits_inprogress_803", files{
			"a:edits_800-802": editsTo(802), "b:edits_inprogress_803": encodeSegment(803, 804),
		}},
		{"NameNode ahead of a lagging JournalNode", "n:" + open800, files{
			"a:" + open800: editsTo(801), "n:" + open800: editsTo(803),
		}},
		{"stale segment that spans the image", "b:edits_795-801", files{
			"a:edits_inprogress_790": encodeSegment(790, 809), "b:edits_795-801": encodeSegment(795, 801),
		}},
		{"damaged finalized copy", "b:edits_800-802", files{
			"a:edits_800-802": flipBit(editsTo(802), 50), "b:edits_800-802": editsTo(802),
		}},
		{"damaged in-progress copy", "m:" + open800, files{
			"n:" + open800: flipBit(editsTo(804), 50), "m:" + open800: editsTo(804),
		}},
		{"damaged image", "n:" + open800, files{
			"n:" + open800: editsTo(800), "n:fsimage_799": {},
			"m:fsimage_799":     readSample(t, sampleImage),
			"m:fsimage_799.md5": readSample(t, sampleImage+".md5"),
		}},
		{"finalized rolling upgrade", "a:" + open800, files{
			"n:fsimage_rollback_799": {}, "a:" + open800: appendFrame(
				appendFrame(editsTo(800), OpRollingUpgradeStart, 801), OpRollingUpgradeFinalize, 802),
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, err := inspectCluster(t, c.files)
			require.NoError(t, err)
			require.Equal(t, expandPath(c.want), s.Segments[len(s.Segments)-1].Path)
			require.Equal(t, 3, s.JournalNodes)
			requireConsecutiveEdits(t, s)
		})
	}
}

func TestInspectRejectsBadSource(t *testing.T) {
	image := readSample(t, sampleImage)
	version := func(line string) []byte { return append(readSample(t, versionFile), line...) }
	withNameSystem := func(values ...any) files {
		p := splitSampleImage(t)
		p.sections[SectionNameSystem] = encodeRecord(values...)
		b := p.encode()
		return files{"n:fsimage_799": b, "n:fsimage_799.md5": fmt.Appendf(nil, "%x *f", md5.Sum(b))}
	}
	const id = 1218462578
	for _, c := range []struct {
		files files
		want  string
	}{
		{files{"n:VERSION": nil}, "/n is not a Hadoop name"},
		{files{"n:VERSION": version("layoutVersion=-68")}, "VERSION, .* offset 213: .* is newer"},
		{files{"n:VERSION": version("layoutVersion=1")}, "not valid for a Hadoop NameNode"},
		{files{"n:VERSION": version("storageType=DATA_NODE")}, `"DATA_NODE" is not valid`},
		{files{"b:VERSION": version("namespaceID=7")}, "b:VERSION.* 7 differs"},
		{files{"m:VERSION": version(`clusterID=x\:\u00e9`)}, "x:é differs"},
		{files{"n:fsimage_799": nil}, "has no fsimage"},
		{files{"n:fsimage_799.md5": nil}, "digest is missing.*fsimage_799.md5"},
		{files{"n:fsimage_799.md5": []byte("x")}, "fsimage_799.md5.* not an MD5 digest"},
		{files{"n:fsimage_799": flipBit(image, 9000)}, "fsimage_799.md5.* MD5 digest is"},
		{files{"n:fsimage_799": image[:9000]}, "799, section FileSummary, offset 8996.* truncated"},
		{withNameSystem(7, 0, 0, 0, 0, 799), "NS_INFO.* of namespace 7"},
		{withNameSystem(id, 0, 0, 0, 0, 5), "NS_INFO.* of transaction 5"},
		{files{"n:edits_803-804": encodeSegment(803, 804)}, "803-804.* gap.* 800 to 802"},
		{files{"n:edits_inprogress_803": {}}, "gap.* 800 to 802"},
		{files{"m:seen_txid": []byte("801")}, "m:seen_txid.* gap.* 800 to 801"},
		{files{"m:seen_txid": {}}, "m:seen_txid.* not a number"},
		{files{"c:committed-txid": binary.BigEndian.AppendUint64(nil, 803)}, "txid.* 800 to 803"},
		{files{"a:" + open800: editsTo(805), "a:edits_803-803": encodeSegment(803, 803)}, "overlaps"},
		{files{"a:" + open800: flipBit(editsTo(805), 50), "b:" + open800: editsTo(804)}, "801 is corrupt"},
		{files{"a:edits_800-802": editsTo(801), "b:" + open800: editsTo(802)}, "truncated"},
		{files{"/n/previous/VERSION": {}}, "/n/previous: unfinished Hadoop upgrade"},
		{files{"/m/previous.tmp/VERSION": {}}, "/m/previous.tmp: unfinished Hadoop upgrade"},
		{files{"n:fsimage_rollback_6": {}}, "rollback_6: unfinished Hadoop rolling upgrade"},
		{withNameSystem(id, 0, 0, 0, 0, 799, 1), "NS_INFO.* unfinished Hadoop rolling upgrade"},
		{files{"a:" + open800: appendFrame(editsTo(800), OpRollingUpgradeStart, 801)}, "801: unfinished"},
	} {
		_, err := inspectCluster(t, c.files)
		assert.Regexp(t, expandPath(c.want), err)
	}
}

func TestChangeAfterInspectIsDetected(t *testing.T) {
	s, err := inspectCluster(t, files{"a:" + open800: editsTo(801)})
	require.NoError(t, err)
	require.NoError(t, s.CheckUnchanged())
	files{s.Segments[0].Path: editsTo(802)}.write(t, s.fsys, "/")
	require.ErrorContains(t, s.CheckUnchanged(), "changed while it was read")
	require.ErrorContains(t, s.ReadEdits(ignore), "changed while it was read")
}

// FuzzInspect adds or replaces one file. Whatever Inspect accepts must be an unbroken log.
func FuzzInspect(f *testing.F) {
	base := files{"a:" + open800: editsTo(802), "b:edits_800-801": editsTo(801)}
	f.Add("n:VERSION", readSample(f, versionFile))
	f.Add("n:fsimage_799.md5", readSample(f, sampleImage+".md5"))
	f.Add("n:seen_txid", []byte("800\n"))
	f.Add("a:paxos/800", encodeRecord("", 2))
	f.Add("a:committed-txid", make([]byte, 8))
	f.Add("c:edits_802-803", encodeSegment(802, 803))
	f.Add("n:edits_inprogress_802", encodeSegment(802, 803))
	validName := regexp.MustCompile(`^[nmabc]:(paxos/)?\w[\w.=-]{0,60}$`)
	f.Fuzz(func(t *testing.T, name string, data []byte) {
		if !validName.MatchString(name) {
			return
		}
		changes := maps.Clone(base)
		changes[name] = data
		if s, err := inspectCluster(t, changes); err == nil {
			requireConsecutiveEdits(t, s)
		}
	})
}

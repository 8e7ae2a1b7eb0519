package viewer

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/commands/cli"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/protocol"
	"redoubt/raid"
	"redoubt/vfs"
)

// writeParityGroupFiles writes an fsimage and an edit log segment in which two data blocks share a
// RAID-5 parity block. One of the two has been deleted. The recorded checksum of the parity block
// is off by checksumDelta.
func writeParityGroupFiles(t *testing.T, checksumDelta uint32, extraOps ...op.Op) (image, segment string) {
	t.Helper()
	dir := t.TempDir()
	ns := namespace.New(namespace.Options{Time: 1000})
	w, err := editlog.Create(vfs.OS(), dir, editlog.WriterOptions{First: 1, PreallocSize: 4096})
	require.NoError(t, err)
	var batch editlog.Batch
	tx := dfs.TxID(0)
	do := func(o op.Op) any {
		tx++
		rec := op.Encode(nil, o)
		batch.Reset(tx)
		require.NoError(t, batch.Add(rec))
		require.NoError(t, w.Append(&batch))
		r, err := ns.Apply(tx, rec)
		require.NoError(t, err)
		return r
	}
	var members []protocol.ParityMember
	var sums []raid.Sum
	for i, name := range []string{"a", "b"} {
		do(
			&op.Create{
				Parent:      dfs.RootInodeID,
				Names:       []string{name},
				Owner:       "u",
				Holder:      "h",
				Flags:       protocol.CreateFlagCreate,
				Replication: 2,
				BlockSize:   1 << 20,
			},
		)
		file := dfs.RootInodeID + 1 + dfs.InodeID(i)
		b := do(&op.AddBlock{File: file, Holder: "h"}).(*op.AddBlockResult).Block
		b.Length = 1000 + int64(i)
		do(&op.Close{File: file, Holder: "h", Last: b})
		members = append(members, protocol.ParityMember{Block: b, CRC: uint32(b.Length), Checksum: dfs.ChecksumCRC32C, BytesPer: 512})
		sums = append(sums, raid.Sum{CRC: uint32(b.Length), Length: b.Length})
	}
	parity := do(&op.ParityGroup{Action: op.GroupAllocate}).(*protocol.GroupChange).Parity
	sum := raid.ParityCRC(sums...)
	parity.Length = sum.Length
	do(&op.ParityGroup{Action: op.GroupCommit, Parity: parity, CRC: sum.CRC + checksumDelta, Data: 4, Members: members})
	do(&op.Delete{Parent: dfs.RootInodeID, Name: "a"})
	for _, o := range extraOps {
		do(o)
	}
	require.NoError(t, w.Close())
	snap := ns.NewCheckpointView()
	_, err = fsimage.Write(vfs.OS(), dir, fsimage.Info{TxID: tx, Digest: ns.Digest()}, snap.Sections(), fsimage.WriteOptions{})
	require.NoError(t, err)
	ns.ReleaseCheckpointView(snap)
	return filepath.Join(dir, fsimage.ImageFileName(tx)), filepath.Join(dir, editlog.InProgressSegmentName(1))
}

func TestViewersShowParityGroups(t *testing.T) {
	image, segment := writeParityGroupFiles(t, 0)
	code, out, errOut := runViewerCommand(t, RunImageViewer, "-i", image)
	require.Zero(t, code, errOut)
	require.Contains(t, out, "[paritygroups]\nParityGroup Parity={ID=1073741827 GenStamp=1003 Length=1001} CRC=")
	require.Contains(t, out, "Data=4 Members=[{Block={ID=1073741825 GenStamp=1001 Length=1000} CRC=1000 Checksum=2 BytesPer=512 Departed=true} {Block=")

	code, out, errOut = runViewerCommand(t, RunImageViewer, "-i", image, "-p", "json")
	require.Zero(t, code, errOut)
	var doc struct {
		Sections []struct {
			Name    string
			Records []struct {
				Kind string
				Data json.RawMessage
			}
		}
	}
	require.NoError(t, json.Unmarshal([]byte(out), &doc), out)
	last := doc.Sections[len(doc.Sections)-1]
	require.Equal(t, "paritygroups", last.Name)
	require.Len(t, last.Records, 1)
	require.Equal(t, "ParityGroup", last.Records[0].Kind)
	var grp namespace.ParityGroupRecord
	require.NoError(t, json.Unmarshal(last.Records[0].Data, &grp))
	require.EqualValues(t, 4, grp.Data)
	require.Equal(t, []bool{true, false}, []bool{grp.Members[0].Departed, grp.Members[1].Departed})

	code, out, errOut = runViewerCommand(t, RunImageViewer, "-i", image, "-p", "stats")
	require.Zero(t, code, errOut)
	require.Regexp(t, `(?m)^ *1 ParityGroup$`, out)
	require.Regexp(t, `(?m)^ *1 member$`, out)
	require.Regexp(t, `(?m)^ *1 member, departed$`, out)

	code, out, errOut = runViewerCommand(t, RunImageViewer, "-i", image, "-p", "check")
	require.Zero(t, code, errOut)
	require.Contains(t, out, "valid image of transaction 9")

	code, out, errOut = runViewerCommand(t, RunEditsViewer, "-i", segment)
	require.Zero(t, code, errOut)
	require.Contains(t, out, "ParityGroup TxID=7")
	require.Contains(t, out, `Action="commit" Parity={ID=1073741827 GenStamp=1003 Length=1001}`)
	code, out, errOut = runViewerCommand(t, RunEditsViewer, "-i", segment, "-p", "stats")
	require.Zero(t, code, errOut)
	require.Regexp(t, `(?m)^ *2 ParityGroup +\d+ bytes$`, out)
}

// The checksum recorded for a parity block must be consistent with those of its data blocks.
func TestCheckVerifiesParityChecksum(t *testing.T) {
	image, _ := writeParityGroupFiles(t, 1)
	code, _, errOut := runViewerCommand(t, RunImageViewer, "-i", image, "-p", "check")
	require.Equal(t, cli.ExitFailed, code)
	require.Contains(t, errOut, "section paritygroups: parity blk_1073741827_1003 of 1001 bytes has checksum")
	code, _, errOut = runViewerCommand(t, RunImageViewer, "-i", image, "-p", "text")
	require.Zero(t, code, errOut)
}

func TestViewersShowStripedFiles(t *testing.T) {
	file := dfs.RootInodeID + 3
	group := dfs.Block{ID: dfs.StripedBit | (1<<30 + 16), GenStamp: 1004, Length: 9}
	image, segment := writeParityGroupFiles(t, 0, &op.ECPolicy{ECPolicyRecord: op.ECPolicyRecord{Codec: "rs", Data: 4, Parity: 2, CellSize: 1024}},
		&op.Create{Parent: dfs.RootInodeID, Names: []string{"striped"}, Holder: "h", Flags: protocol.CreateFlagCreate, BlockSize: 1 << 20, ECPolicy: 64},
		&op.AddBlock{File: file, Holder: "h"}, &op.Close{File: file, Holder: "h", Last: group})
	code, out, errOut := runViewerCommand(t, RunImageViewer, "-i", image)
	require.Zero(t, code, errOut)
	require.Contains(t, out, "ECPolicy=64 BlockSize=1048576 Blocks=[{ID=-9223372035781033968 ")
	require.Contains(t, out, "[ecpolicies]\nECPolicy ID=64 State=1 Codec=\"rs\" Data=4 Parity=2 CellSize=1024")
	code, out, errOut = runViewerCommand(t, RunEditsViewer, "-i", segment)
	require.Zero(t, code, errOut)
	require.Contains(t, out, `Codec="rs" Data=4 Parity=2 CellSize=1024`)
	require.Contains(t, out, "Last={ID=-9223372035781033968 ")
}

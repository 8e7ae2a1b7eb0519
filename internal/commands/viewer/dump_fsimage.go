package viewer

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace"
	"redoubt/internal/namenode/namespace/inode"
	"redoubt/internal/namenode/tokens"
	"redoubt/raid"
	"redoubt/vfs"
)

// dumpImage prints an fsimage section by section.
func (d *fileDumper) dumpImage() error {
	img, err := fsimage.Open(vfs.OS(), d.dir, d.name, nil)
	if err != nil {
		return err
	}
	defer img.Close()
	info := img.Info()
	head := printableClusterInfo(info.Cluster)
	head.addField("TxID", info.TxID)
	head.addField("Digest", info.Digest)
	sections := printableValue{kind: kindList}
	for _, name := range img.Sections() {
		chunks, stored, raw := img.SectionSize(name)
		var s printableValue
		s.addField("Name", name)
		s.addField("Chunks", chunks)
		s.addField("Stored", stored)
		s.addField("Raw", raw)
		sections.values = append(sections.values, s)
	}
	head.addNamedValue("Sections", sections)
	d.beginDump("image", head)
	for _, name := range img.Sections() {
		d.startSection(name)
		err := img.Chunks(name, func(chunk []byte) error {
			if name == journal.GroupSection {
				return d.dumpRaftPosition(chunk)
			}
			return namespace.DecodeImageSection(name, chunk, func(rec any) error {
				if grp, ok := rec.(*namespace.ParityGroupRecord); ok {
					if err := d.countAndVerifyParityGroup(grp); err != nil {
						return err
					}
				}
				if s, ok := rec.(*inode.SettingRecord); ok {
					s.Value = tokens.RedactMasterKey(s.Key, s.Value)
				}
				if name, ok := rec.(string); ok {
					d.strings = append(d.strings, strings.Clone(name)) // copy the string, since the image reader reuses its buffer
				}
				return d.printOrCountRecord(
					recordKindName(rec, name),
					0,
					func() printableValue { return d.resolveOwnerNames(newPrintableValue(reflect.ValueOf(rec))) },
				)
			})
		})
		if err != nil {
			return fmt.Errorf("%s, section %s: %w", d.name, name, err)
		}
	}
	d.finishDump(fmt.Sprintf("valid image of transaction %d, %d records in %d sections", info.TxID, d.records, len(img.Sections())))
	return nil
}

// resolveOwnerNames looks up an inode's owner and group in the image's string table.
func (d *fileDumper) resolveOwnerNames(v printableValue) printableValue {
	for i, name := range v.names {
		if name != "Owner" && name != "Group" {
			continue
		}
		if n, err := strconv.Atoi(v.values[i].text); err == nil && n < len(d.strings) {
			v.values[i].display = strconv.Quote(d.strings[n])
		}
	}
	return v
}

// dumpRaftPosition prints the Raft log position at which the image was taken.
func (d *fileDumper) dumpRaftPosition(chunk []byte) error {
	var at journal.RaftPosition
	if err := at.Decode(chunk); err != nil {
		return err
	}
	return d.printOrCountRecord("position", 0, func() (v printableValue) {
		v.addField("Index", at.Index)
		v.addField("Term", at.Term)
		v.addField("Voters", at.Voters)
		v.addField("MembersSince", at.MembersAt)
		return v
	})
}

// countAndVerifyParityGroup counts the data blocks of a parity group, a set of blocks protected by
// one RAID-5 parity block. In check mode it also verifies that the parity block's checksum is
// consistent with the data blocks' checksums.
func (d *fileDumper) countAndVerifyParityGroup(g *namespace.ParityGroupRecord) error {
	if d.out != nil {
		return nil
	}
	var sums []raid.Sum
	for i := range g.Members {
		m := &g.Members[i]
		sums = append(sums, raid.Sum{CRC: m.CRC, Length: m.Block.Length})
		kind := "member"
		if m.Departed {
			kind = "member, departed"
		}
		d.countRecord(kind, 0)
	}
	if want := raid.ParityCRC(sums...); d.checkOnly && (want.CRC != g.CRC || want.Length != g.Parity.Length) {
		return dfs.Errorf(dfs.Corrupt, "parity %s of %d bytes has checksum %08x, but its data blocks yield %d bytes and %08x",
			g.Parity, g.Parity.Length, g.CRC, want.Length, want.CRC)
	}
	return nil
}

func printableClusterInfo(c dfs.ClusterInfo) (v printableValue) {
	v.addField("ClusterID", c.ClusterID)
	v.addField("PoolID", c.PoolID)
	v.addField("NamespaceID", c.NamespaceID)
	v.addField("CTime", c.CTime)
	return v
}

// recordKindName returns the label to print for an fsimage record: the name of its Go type, or the
// section name if the record is a plain string.
func recordKindName(rec any, section string) string {
	t := reflect.TypeOf(rec)
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t.PkgPath() == "" {
		return section
	}
	return strings.TrimSuffix(t.Name(), "Record")
}

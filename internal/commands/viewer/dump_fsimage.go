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
		var section printableValue
		section.addField("Name", name)
		section.addField("Chunks", chunks)
		section.addField("Stored", stored)
		section.addField("Raw", raw)
		sections.values = append(sections.values, section)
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
				return d.dumpImageRecord(name, rec)
			})
		})
		if err != nil {
			return fmt.Errorf("%s, section %s: %w", d.name, name, err)
		}
	}

	d.finishDump(fmt.Sprintf("valid image of transaction %d, %d records in %d sections",
		info.TxID, d.records, len(img.Sections())))
	return nil
}

// dumpImageRecord prints or counts one record of the named section.
func (d *fileDumper) dumpImageRecord(section string, rec any) error {
	switch rec := rec.(type) {
	case *namespace.ParityGroupRecord:
		if err := d.countAndVerifyParityGroup(rec); err != nil {
			return err
		}
	case *inode.SettingRecord:
		rec.Value = tokens.RedactMasterKey(rec.Key, rec.Value)
	case string:
		// Copy the string, since the image reader reuses its buffer.
		d.strings = append(d.strings, strings.Clone(rec))
	}

	return d.printOrCountRecord(recordKindName(rec, section), 0, func() printableValue {
		return d.resolveOwnerNames(newPrintableValue(reflect.ValueOf(rec)))
	})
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
	var position journal.RaftPosition
	if err := position.Decode(chunk); err != nil {
		return err
	}
	return d.printOrCountRecord("position", 0, func() (v printableValue) {
		v.addField("Index", position.Index)
		v.addField("Term", position.Term)
		v.addField("Voters", position.Voters)
		v.addField("MembersSince", position.MembersAt)
		return v
	})
}

// countAndVerifyParityGroup counts the data blocks of a parity group, a set of blocks protected by
// one RAID-5 parity block. In check mode it also verifies that the parity block's checksum is
// consistent with the data blocks' checksums.
func (d *fileDumper) countAndVerifyParityGroup(group *namespace.ParityGroupRecord) error {
	if d.out != nil {
		return nil
	}

	var sums []raid.Sum
	for i := range group.Members {
		member := &group.Members[i]
		sums = append(sums, raid.Sum{CRC: member.CRC, Length: member.Block.Length})
		kind := "member"
		if member.Departed {
			kind = "member, departed"
		}
		d.countRecord(kind, 0)
	}

	want := raid.ParityCRC(sums...)
	if d.checkOnly && (want.CRC != group.CRC || want.Length != group.Parity.Length) {
		return dfs.Errorf(dfs.Corrupt,
			"parity %s of %d bytes has checksum %08x, but its data blocks yield %d bytes and %08x",
			group.Parity, group.Parity.Length, group.CRC, want.Length, want.CRC)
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

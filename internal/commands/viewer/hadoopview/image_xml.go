package hadoopview

import (
	"bufio"
	"cmp"
	"encoding/hex"
	"fmt"
	"time"
	"unicode/utf8"

	"redoubt/dfs"
	"redoubt/internal/hadoop/format"
	"redoubt/internal/version"
)

// WriteImageXML writes all of an image, like "hdfs oiv -p XML".
func WriteImageXML(w *bufio.Writer, img Image) error {
	x := imageXML{w, img}
	x.WriteString("<?xml version=\"1.0\"?>\n<fsimage><version>")
	x.writeNumber("layoutVersion", int64(img.Describe().Layout))
	x.writeNumber("onDiskVersion", 1)
	x.writeText("oivRevision", "redoubt-"+version.String())
	x.WriteString("</version>\n<NameSection>")
	x.writeNumber("namespaceId", int64(int32(img.Describe().NamespaceID)))
	x.writeNumber("genstampV1", int64(img.Describe().LegacyGenStamp))
	x.writeNumber("genstampV2", int64(img.Describe().GenStamp))
	x.writeNumber("genstampV1Limit", int64(img.Describe().LegacyGenStampLimit))
	x.writeNumber("lastAllocatedBlockId", int64(img.Describe().LastBlockID))
	x.writeNumber("txid", int64(img.Describe().TxID))
	x.WriteString("</NameSection>\n")
	if err := x.writeECPolicies(); err != nil {
		return err
	}
	for _, s := range []struct {
		section, element, suffix string
		write                    func() error
	}{
		{format.SectionInodes, "INodeSection", "\n", x.writeInodes},
		{format.SectionReferences, "INodeReferenceSection", "", x.writeReferences},
		{format.SectionSnapshots, "SnapshotSection", "\n", x.writeSnapshots},
		{format.SectionDirEntries, "INodeDirectorySection", "\n", x.writeDirEntries},
		{format.SectionOpenFiles, "FileUnderConstructionSection", "\n", x.writeOpenFiles},
		{format.SectionDiffs, "SnapshotDiffSection", "\n", x.writeDiffs},
		{format.SectionSecrets, "SecretManagerSection", "", x.writeSecrets},
		{format.SectionCaches, "CacheManagerSection", "\n", x.writeCaches},
	} {
		if !img.HasSection(s.section) {
			continue
		}
		x.writeTag("<", s.element)
		if err := s.write(); err != nil {
			return err
		}
		x.writeTag("</", s.element)
		x.WriteString(s.suffix)
	}
	x.WriteString("</fsimage>\n")
	return nil
}

type imageXML struct {
	*bufio.Writer
	img Image
}

func (x imageXML) writeTag(opening, name string) {
	x.WriteString(opening)
	x.WriteString(name)
	x.WriteByte('>')
}

func (x imageXML) writeNumber(name string, n int64) {
	x.writeTag("<", name)
	writeInt(x.Writer, n)
	x.writeTag("</", name)
}

func (x imageXML) writeText(name, text string) {
	x.writeTag("<", name)
	b := x.AvailableBuffer()
	for _, c := range text {
		switch c {
		case '"':
			b = append(b, "&quot;"...)
		case '\'':
			b = append(b, "&apos;"...)
		default:
			b = appendXMLRune(b, c)
		}
	}
	x.Write(b)
	x.writeTag("</", name)
}

func (x imageXML) writeDate(name string, millis int64) {
	x.writeText(name, time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000"))
}

func (x imageXML) writeECPolicies() error {
	policies, err := x.img.ReadECPolicies()
	if err != nil || len(policies) == 0 {
		return err
	}
	x.WriteString("<ErasureCodingSection>\n")
	for _, p := range policies {
		x.WriteString("<erasureCodingPolicy>\n")
		x.writeNumber("policyId", int64(p.ID))
		x.writeText("policyName", p.Name)
		x.writeNumber("cellSize", int64(p.CellSize))
		x.writeText("policyState", p.State.String())
		x.WriteString("<ecSchema>\n")
		x.writeText("codecName", p.Codec)
		x.writeNumber("dataUnits", int64(p.Data))
		x.writeNumber("parityUnits", int64(p.Parity))
		if len(p.Options) > 0 {
			x.WriteString("<extraOptions>\n")
			for _, o := range p.Options {
				x.WriteString("<option>\n")
				x.writeText("key", o.Key)
				x.writeText("value", o.Value)
				x.WriteString("</option>\n")
			}
			x.WriteString("</extraOptions>\n")
		}
		x.WriteString("</ecSchema>\n</erasureCodingPolicy>\n\n")
	}
	x.WriteString("</ErasureCodingSection>\n\n")
	return nil
}

func (x imageXML) writeInodes() error {
	x.writeNumber("lastInodeId", int64(x.img.Describe().LastInodeID))
	x.writeNumber("numInodes", x.img.Describe().NumInodes)
	return x.img.ReadInodes(func(in *format.Inode) error {
		x.WriteString("<inode>")
		x.writeInode(in)
		x.WriteString("</inode>\n")
		return checkWriter(x.Writer)
	})
}

var inodeTypes = [...]string{
	format.File: "FILE", format.Directory: "DIRECTORY", format.Symlink: "SYMLINK",
}

func (x imageXML) writeInode(in *format.Inode) {
	x.writeNumber("id", int64(in.ID))
	x.writeText("type", inodeTypes[in.Type])
	x.writeText("name", string(in.Name))
	switch in.Type {
	case format.File:
		x.writeFile(in)
	case format.Directory:
		x.writeDirectory(in)
	case format.Symlink:
		x.writeAttributes(in)
		x.writeText("target", string(in.Target))
		x.writeNumber("mtime", in.ModTime)
		x.writeNumber("atime", in.AccessTime)
	}
}

// missingFile is what Hadoop prints for a file diff without a copy of the attributes.
var missingFile = new(format.Inode)

func (x imageXML) writeFile(in *format.Inode) {
	if in.Striped {
		x.writeNumber("replication", 1)
	} else {
		x.writeNumber("replication", int64(in.Replication))
	}
	x.writeNumber("mtime", in.ModTime)
	x.writeNumber("atime", in.AccessTime)
	x.writeNumber("preferredBlockSize", in.BlockSize)
	x.writeAttributes(in)
	x.writeBlocks(in.Blocks)
	if in != missingFile {
		x.writeNumber("storagePolicyId", int64(in.StoragePolicy))
	}
	if in.Striped {
		x.writeText("blockType", "STRIPED")
		x.writeNumber("erasureCodingPolicyId", int64(in.ECPolicy))
	}
	if in.UnderConstruction {
		x.WriteString("<file-under-construction>")
		x.writeText("clientName", in.ClientName)
		x.writeText("clientMachine", in.ClientMachine)
		x.WriteString("</file-under-construction>\n")
	}
}

func (x imageXML) writeBlocks(blocks []dfs.Block) {
	if len(blocks) == 0 {
		return
	}
	x.WriteString("<blocks>")
	for _, b := range blocks {
		x.WriteString("<block>")
		x.writeNumber("id", int64(b.ID))
		x.writeNumber("genstamp", int64(b.GenStamp))
		x.writeNumber("numBytes", b.Length)
		x.WriteString("</block>\n")
	}
	x.WriteString("</blocks>\n")
}

func (x imageXML) writeDirectory(in *format.Inode) {
	x.writeNumber("mtime", in.ModTime)
	x.writeAttributes(in)
	x.writeNumber("nsquota", in.NameQuota)
	x.writeNumber("dsquota", in.SpaceQuota)
	for _, q := range in.TypeQuotas {
		x.WriteString("<typeQuota>")
		x.writeText("type", q.Type.String())
		x.writeNumber("quota", q.Limit)
		x.WriteString("</typeQuota>")
	}
}

// writeAttributes writes the permissions, extended attributes and ACL.
func (x imageXML) writeAttributes(in *format.Inode) {
	owner, group := cmp.Or(in.Owner, "null"), cmp.Or(in.Group, "null")
	x.writeText("permission", fmt.Sprintf("%s:%s:%04o", owner, group, uint16(in.Mode)))
	if in.HasXAttrs {
		x.WriteString("<xattrs>")
		for _, a := range in.XAttrs {
			x.WriteString("<xattr>")
			x.writeText("ns", xattrNamespaces[a.Space])
			x.writeText("name", a.Name)
			if utf8.Valid(a.Value) {
				x.writeText("val", string(a.Value))
			} else {
				x.writeText("valHex", hex.EncodeToString(a.Value))
			}
			x.WriteString("</xattr>")
		}
		x.WriteString("</xattrs>")
	}
	if len(in.ACL) > 0 {
		x.WriteString("<acls>")
		for _, entry := range in.ACL {
			x.writeText("acl", entry.String())
		}
		x.WriteString("</acls>")
	}
}

func (x imageXML) writeReferences() error {
	return x.img.ReadReferences(func(r *format.Reference) error {
		x.WriteString("<ref>")
		x.writeNumber("referredId", int64(r.Inode))
		x.writeText("name", string(r.Name))
		x.writeNumber("dstSnapshotId", int64(r.DstSnapshot))
		x.writeNumber("lastSnapshotId", int64(r.LastSnapshot))
		x.WriteString("</ref>\n")
		return checkWriter(x.Writer)
	})
}

func (x imageXML) writeSnapshots() error {
	t, err := x.img.ReadSnapshots()
	if err != nil {
		return err
	}
	x.writeNumber("snapshotCounter", int64(t.NextID))
	x.writeNumber("numSnapshots", int64(len(t.Snapshots)))
	if len(t.Snapshottable) > 0 {
		x.WriteString("<snapshottableDir>")
		for _, id := range t.Snapshottable {
			x.writeNumber("dir", int64(id))
		}
		x.WriteString("</snapshottableDir>\n")
	}
	for _, s := range t.Snapshots {
		x.WriteString("<snapshot>")
		x.writeNumber("id", int64(s.ID))
		x.WriteString("<root>")
		x.writeInode(&s.Root)
		x.WriteString("</root></snapshot>")
	}
	return nil
}

func (x imageXML) writeDirEntries() error {
	return x.img.ReadDirEntries(func(e *format.DirEntry) error {
		x.WriteString("<directory>")
		x.writeNumber("parent", int64(e.Parent))
		for _, id := range e.Children {
			x.writeNumber("child", int64(id))
		}
		for _, index := range e.RefChildren {
			x.writeNumber("refChild", int64(index))
		}
		x.WriteString("</directory>\n")
		return checkWriter(x.Writer)
	})
}

func (x imageXML) writeOpenFiles() error {
	return x.img.ReadOpenFiles(func(f *format.OpenFile) error {
		x.WriteString("<inode>")
		x.writeNumber("id", int64(f.Inode))
		x.writeText("path", f.Path)
		x.WriteString("</inode>\n")
		return checkWriter(x.Writer)
	})
}

func (x imageXML) writeDiffs() error {
	return x.img.ReadDiffs(func(list *format.DiffList) error {
		element, writeDiff := "fileDiffEntry", x.writeFileDiff
		if list.Type == format.Directory {
			element, writeDiff = "dirDiffEntry", x.writeDirectoryDiff
		}
		x.writeTag("<", element)
		x.writeNumber("inodeId", int64(list.Inode))
		x.writeNumber("count", int64(len(list.Diffs)))
		for i := range list.Diffs {
			writeDiff(&list.Diffs[i])
		}
		x.writeTag("</", element)
		return checkWriter(x.Writer)
	})
}

func (x imageXML) writeFileDiff(d *format.Diff) {
	x.WriteString("<fileDiff>")
	x.writeNumber("snapshotId", int64(d.Snapshot))
	x.writeNumber("size", d.FileSize)
	x.writeText("name", string(d.Name))
	x.WriteString("<snapshotCopy>")
	x.writeFile(cmp.Or(d.Copy, missingFile))
	x.WriteString("</snapshotCopy>\n")
	x.writeBlocks(d.Blocks)
	x.WriteString("</fileDiff>\n")
}

func (x imageXML) writeDirectoryDiff(d *format.Diff) {
	x.WriteString("<dirDiff>")
	x.writeNumber("snapshotId", int64(d.Snapshot))
	x.writeNumber("childrenSize", int64(d.NumChildren))
	if d.IsSnapshotRoot {
		x.WriteString("<isSnapshotRoot/>")
	}
	x.writeText("name", string(d.Name))
	if d.Copy != nil {
		x.WriteString("<snapshotCopy>")
		x.writeDirectory(d.Copy)
		x.WriteString("</snapshotCopy>\n")
	}
	x.writeNumber("createdListSize", int64(len(d.Created)))
	for _, id := range d.Deleted {
		x.writeNumber("deletedInode", int64(id))
	}
	for _, index := range d.DeletedRefs {
		x.writeNumber("deletedInoderef", int64(index))
	}
	for _, name := range d.Created {
		x.WriteString("<created>")
		x.writeText("name", string(name))
		x.WriteString("</created>\n")
	}
	x.WriteString("</dirDiff>\n")
}

func (x imageXML) writeSecrets() error {
	s, err := x.img.ReadSecrets()
	if err != nil {
		return err
	}
	x.writeNumber("currentId", int64(s.LastKeyID))
	x.writeNumber("tokenSequenceNumber", int64(s.LastSequence))
	x.writeNumber("numDelegationKeys", int64(len(s.Keys)))
	x.writeNumber("numTokens", int64(len(s.Tokens)))
	for _, k := range s.Keys {
		x.WriteString("<delegationKey>")
		x.writeNumber("id", int64(k.ID))
		x.writeText("key", hex.EncodeToString(k.Secret))
		x.writeDate("expiry", k.Expiry)
		x.WriteString("</delegationKey>")
	}
	for _, t := range s.Tokens {
		x.WriteString("<token>")
		x.writeText("owner", t.Owner)
		x.writeText("renewer", t.Renewer)
		x.writeText("realUser", t.RealUser)
		x.writeDate("issueDate", t.Issued)
		x.writeDate("maxDate", t.MaxDate)
		x.writeNumber("sequenceNumber", int64(t.Sequence))
		x.writeNumber("masterKeyId", int64(t.KeyID))
		x.writeDate("expiryDate", t.Expiry)
		x.WriteString("</token>")
	}
	return nil
}

func (x imageXML) writeCaches() error {
	c, err := x.img.ReadCaches()
	if err != nil {
		return err
	}
	x.writeNumber("nextDirectiveId", c.NextDirectiveID)
	x.writeNumber("numDirectives", int64(len(c.Directives)))
	x.writeNumber("numPools", int64(len(c.Pools)))
	for _, p := range c.Pools {
		x.WriteString("<pool>")
		x.writeText("poolName", p.Name)
		x.writeText("ownerName", *p.Owner)
		x.writeText("groupName", *p.Group)
		x.writeNumber("mode", *p.Mode)
		x.writeNumber("limit", *p.Limit)
		x.writeNumber("maxRelativeExpiry", *p.MaxRelativeExpiry)
		x.WriteString("</pool>\n")
	}
	for _, d := range c.Directives {
		x.WriteString("<directive>")
		x.writeNumber("id", d.ID)
		x.writeText("path", *d.Path)
		x.writeNumber("replication", *d.Replication)
		x.writeText("pool", *d.Pool)
		x.WriteString("<expiration>")
		x.writeNumber("millis", *d.Expiry)
		x.WriteString("</expiration>\n</directive>\n")
	}
	return nil
}

package viewer

import (
	"errors"
	"fmt"
	"io"
	"reflect"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/internal/namenode/journal"
	"redoubt/internal/namenode/namespace/op"
	"redoubt/internal/namenode/tokens"
	"redoubt/vfs"
)

// dumpEditLog prints an edit log segment record by record. A torn write at the end is reported but
// is not an error, since the NameNode truncates it at the next startup.
func (d *fileDumper) dumpEditLog() error {
	seg, ok := editlog.ParseSegmentName(d.name)
	if !ok {
		seg = editlog.Segment{Name: d.name, InProgress: true}
	}
	r, err := editlog.OpenReader(vfs.OS(), d.dir, seg, nil)
	if err != nil {
		return err
	}
	defer r.Close()
	h := r.Header()
	head := printableClusterInfo(h.Cluster)
	head.addField("Version", h.Version)
	head.addField("First", h.First)
	head.addField("Epoch", h.Epoch)
	d.beginDump("edits", head)
	d.startSection("log")
	for {
		recs, err := r.Next()
		var torn *editlog.TornError
		if errors.As(err, &torn) {
			if d.out != nil {
				d.out.beginSection("tail")
			}
			if err := d.printOrCountRecord("torn", 0, func() printableValue { return newPrintableValue(reflect.ValueOf(torn)) }); err != nil {
				return err
			}
			d.finishDump(fmt.Sprintf("valid up to transaction %d, then a torn tail of %d bytes at offset %d", r.NextTx()-1, torn.Bytes, torn.Offset))
			return nil
		}
		if err == io.EOF {
			d.finishDump(fmt.Sprintf("valid segment, transactions %d to %d", h.First, r.NextTx()-1))
			return nil
		}
		if err == nil {
			err = d.dumpEditBatch(recs)
		}
		if err != nil {
			return err
		}
	}
}

func (d *fileDumper) dumpEditBatch(recs *editlog.Records) error {
	if out, ok := d.out.(*jsonPrinter); ok {
		// JSON output also shows each batch, a run of records that were synced together.
		var v printableValue
		v.addField("Offset", recs.Offset)
		v.addField("Bytes", recs.Bytes)
		v.addField("Records", recs.Count)
		v.addField("AfterSync", recs.AfterSync)
		out.printRecord("batch", v)
	}
	if e := recs.Entry; e != nil {
		if err := d.printOrCountRecord("entry", 0, func() (v printableValue) {
			v.addField("Index", e.Index)
			v.addField("Term", e.Term)
			v.addField("Kind", journal.EntryKindName(e.Kind))
			return v
		}); err != nil || e.Kind != journal.KindRecords {
			return err // Raft control entries contain no namespace edits
		}
	}
	if m := recs.Mark; m != nil {
		if err := d.printOrCountRecord("digest", 0, func() printableValue { return newPrintableValue(reflect.ValueOf(m)) }); err != nil {
			return err
		}
	}

	_, isText := d.out.(*textPrinter)
	for tx, rec := range recs.All() {
		o, err := op.Decode(rec)
		if err != nil {
			return &editlog.CorruptError{Segment: d.dir + "/" + d.name, Offset: recs.Offset, TxID: tx, Err: dfs.Errorf(dfs.Corrupt, "%v", err)}
		}
		if s, ok := o.(*op.Cluster); ok {
			s.Value = tokens.RedactMasterKey(s.Key, s.Value)
		}
		if err := d.printOrCountRecord(recordKindName(o, ""), len(rec), func() printableValue {
			var v printableValue
			v.addField("TxID", tx)
			inner := newPrintableValue(reflect.ValueOf(o))
			for i, name := range inner.names {
				isBookkeeping := name == "Call" || name == "Auth" || name == "DstAuth"
				if isText && isBookkeeping {
					continue // these long numbers would hide what the edit does
				}
				v.names = append(v.names, name)
				v.values = append(v.values, inner.values[i])
			}
			return v
		}); err != nil {
			return err
		}
	}
	return nil
}

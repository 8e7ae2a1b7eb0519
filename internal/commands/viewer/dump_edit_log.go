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
	reader, err := editlog.OpenReader(vfs.OS(), d.dir, seg, nil)
	if err != nil {
		return err
	}
	defer reader.Close()

	header := reader.Header()
	head := printableClusterInfo(header.Cluster)
	head.addField("Version", header.Version)
	head.addField("First", header.First)
	head.addField("Epoch", header.Epoch)
	d.beginDump("edits", head)

	d.startSection("log")
	for {
		batch, err := reader.Next()
		var torn *editlog.TornError
		if errors.As(err, &torn) {
			if d.out != nil {
				d.out.beginSection("tail")
			}
			printable := func() printableValue { return newPrintableValue(reflect.ValueOf(torn)) }
			if err := d.printOrCountRecord("torn", 0, printable); err != nil {
				return err
			}
			d.finishDump(fmt.Sprintf("valid up to transaction %d, then a torn tail of %d bytes at offset %d",
				reader.NextTx()-1, torn.Bytes, torn.Offset))
			return nil
		}

		if err == io.EOF {
			d.finishDump(fmt.Sprintf("valid segment, transactions %d to %d", header.First, reader.NextTx()-1))
			return nil
		}
		if err == nil {
			err = d.dumpEditBatch(batch)
		}
		if err != nil {
			return err
		}
	}
}

func (d *fileDumper) dumpEditBatch(batch *editlog.Records) error {
	if out, ok := d.out.(*jsonPrinter); ok {
		// JSON output also shows each batch, a run of records that were synced together.
		var v printableValue
		v.addField("Offset", batch.Offset)
		v.addField("Bytes", batch.Bytes)
		v.addField("Records", batch.Count)
		v.addField("AfterSync", batch.AfterSync)
		out.printRecord("batch", v)
	}

	if entry := batch.Entry; entry != nil {
		err := d.printOrCountRecord("entry", 0, func() (v printableValue) {
			v.addField("Index", entry.Index)
			v.addField("Term", entry.Term)
			v.addField("Kind", journal.EntryKindName(entry.Kind))
			return v
		})
		if err != nil || entry.Kind != journal.KindRecords {
			return err // Raft control entries contain no namespace edits
		}
	}
	if mark := batch.Mark; mark != nil {
		printable := func() printableValue { return newPrintableValue(reflect.ValueOf(mark)) }
		if err := d.printOrCountRecord("digest", 0, printable); err != nil {
			return err
		}
	}

	_, isText := d.out.(*textPrinter)
	for txid, rec := range batch.All() {
		edit, err := op.Decode(rec)
		if err != nil {
			return &editlog.CorruptError{
				Segment: d.dir + "/" + d.name,
				Offset:  batch.Offset,
				TxID:    txid,
				Err:     dfs.Errorf(dfs.Corrupt, "%v", err),
			}
		}
		if setting, ok := edit.(*op.Cluster); ok {
			setting.Value = tokens.RedactMasterKey(setting.Key, setting.Value)
		}

		printable := func() printableValue { return printableEdit(txid, edit, isText) }
		if err := d.printOrCountRecord(recordKindName(edit, ""), len(rec), printable); err != nil {
			return err
		}
	}
	return nil
}

// printableEdit returns the fields of an edit, preceded by its transaction ID. For text output, it
// omits the bookkeeping fields.
func printableEdit(txid dfs.TxID, edit op.Op, isText bool) printableValue {
	var v printableValue
	v.addField("TxID", txid)

	fields := newPrintableValue(reflect.ValueOf(edit))
	for i, name := range fields.names {
		isBookkeeping := name == "Call" || name == "Auth" || name == "DstAuth"
		if isText && isBookkeeping {
			continue // these long numbers would hide what the edit does
		}
		v.names = append(v.names, name)
		v.values = append(v.values, fields.values[i])
	}
	return v
}

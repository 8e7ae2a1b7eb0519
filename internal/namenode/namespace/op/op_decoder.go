package op

// Decoder decodes edit log records. To avoid allocation, it reuses one op struct of each frequent
// kind.
type Decoder struct {
	coder        Coder
	mkdirs       Mkdirs
	create       Create
	addBlock     AddBlock
	updateBlocks UpdateBlocks
	close        Close
	delete       Delete
	rename       Rename
	setAttr      SetAttr
}

// Decode decodes a record or fails with dfs.Corrupt. The op is valid until rec or d is reused.
func (d *Decoder) Decode(rec []byte) (Op, error) {
	c := &d.coder
	*c = Coder{Data: rec, Decoding: true}
	kind, err := decodeKindAndVersion(c)
	if err != nil {
		return nil, err
	}

	op := d.emptyOpOfKind(kind)
	if err := decodeOpFields(c, op); err != nil {
		return nil, err
	}
	return op, nil
}

// emptyOpOfKind returns a cleared op of the given kind, reusing one if possible.
func (d *Decoder) emptyOpOfKind(kind Kind) Op {
	switch kind {
	case KindMkdirs:
		d.mkdirs = Mkdirs{Names: d.mkdirs.Names[:0]}
		return &d.mkdirs
	case KindCreate:
		d.create = Create{Names: d.create.Names[:0]}
		return &d.create
	case KindAddBlock:
		d.addBlock = AddBlock{}
		return &d.addBlock
	case KindUpdateBlocks:
		d.updateBlocks = UpdateBlocks{}
		return &d.updateBlocks
	case KindClose:
		d.close = Close{}
		return &d.close
	case KindDelete:
		d.delete = Delete{}
		return &d.delete
	case KindRename:
		d.rename = Rename{}
		return &d.rename
	case KindSetAttr:
		d.setAttr = SetAttr{}
		return &d.setAttr
	}
	return New(kind)
}

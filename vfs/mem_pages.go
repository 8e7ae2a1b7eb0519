package vfs

import "bytes"

const pageSize = 4096

// page is one page of an in-memory file. A page marked as shared can be referenced by several
// files, so it must be copied before a write.
type page struct {
	b      [pageSize]byte // the data; first in the struct, so that it is aligned
	shared bool
}

// pagedBytes is the contents of a file, with copy-on-write pages. A nil page is all zeros. Bytes
// past size in the last page are zero, so growing the file needs no clearing.
type pagedBytes struct {
	pages []*page
	size  int64
}

func (im *pagedBytes) readAt(p []byte, off int64) int {
	if off >= im.size {
		return 0
	}

	p = p[:min(int64(len(p)), im.size-off)]
	for done := 0; done < len(p); {
		i, inPage := pageIndexAndOffset(off + int64(done))
		dst := p[done:min(len(p), done+pageSize-inPage)]
		if pg := im.pages[i]; pg != nil {
			copy(dst, pg.b[inPage:])
		} else {
			clear(dst)
		}
		done += len(dst)
	}
	return len(p)
}

func (im *pagedBytes) writeAt(p []byte, off int64) {
	im.grow(off + int64(len(p)))
	for len(p) > 0 {
		i, inPage := pageIndexAndOffset(off)
		n := min(len(p), pageSize-inPage)
		if im.pages[i] != nil || !isAllZeroBytes(p[:n]) {
			copy(im.writablePage(i).b[inPage:], p)
		}
		p, off = p[n:], off+int64(n)
	}
}

// isAllZeroBytes reports whether p holds only zero bytes. Mem does not store such data, because
// most of what crash tests write is zeros that preallocate space.
func isAllZeroBytes(p []byte) bool { return bytes.HasPrefix(zeroes[:], p) }

func (im *pagedBytes) grow(size int64) {
	if size <= im.size {
		return
	}
	im.size = size
	for int64(len(im.pages))*pageSize < size {
		im.pages = append(im.pages, nil)
	}
}

func (im *pagedBytes) truncate(size int64) {
	if size >= im.size {
		im.grow(size)
		return
	}

	im.size = size
	i, inPage := pageIndexAndOffset(size)
	if inPage > 0 {
		if im.pages[i] != nil {
			clear(im.writablePage(i).b[inPage:])
		}
		i++
	}
	clear(im.pages[i:])
	im.pages = im.pages[:i]
}

// writablePage returns page i for writing, copying it if it is shared.
func (im *pagedBytes) writablePage(i int) *page {
	pg := im.pages[i]
	switch {
	case pg == nil:
		pg = new(page)
	case pg.shared:
		pg = &page{b: pg.b}
	default:
		return pg
	}
	im.pages[i] = pg
	return pg
}

// sharePagesCopyOnWrite references src's pages for the byte range [from, to) without copying.
func (im *pagedBytes) sharePagesCopyOnWrite(src *pagedBytes, from, to int64) {
	for i, _ := pageIndexAndOffset(from); i < len(src.pages) && int64(i)*pageSize < to; i++ {
		if pg := src.pages[i]; pg != nil && !pg.shared {
			pg.shared = true
		}
		im.pages[i] = src.pages[i]
	}
}

// markPagesShared makes all pages copy-on-write, so that clone need not copy their data.
func (im *pagedBytes) markPagesShared() {
	for _, pg := range im.pages {
		if pg != nil && !pg.shared {
			pg.shared = true
		}
	}
}

// clone returns a copy-on-write copy of the contents. All pages must already be marked as shared.
func (im *pagedBytes) clone() pagedBytes {
	return pagedBytes{pages: append([]*page(nil), im.pages...), size: im.size}
}

func pageIndexAndOffset(off int64) (index, offsetInPage int) {
	return int(off / pageSize), int(off % pageSize)
}

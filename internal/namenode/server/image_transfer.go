package server

import (
	"crypto/md5"
	"encoding/hex"
	"io"
	"net/http"
	"strconv"

	"redoubt/dfs"
	"redoubt/internal/fairqueue"
)

// imageHandler serves GET /imagetransfer for dfsadmin -fetchImage, like HDFS's ImageServlet. It
// returns the newest image or that of a given transaction, in Redoubt's format, which Hadoop cannot
// load. Edit logs are not served.
//
//	?getimage=1&txid=latest    X-Image-Edits-Name: fsimage_...   X-MD5-Digest: ...
func (s *Server) imageHandler() http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		var txid *dfs.TxID
		if text := query.Get("txid"); text != "latest" {
			n, err := strconv.ParseUint(text, 10, 64)
			if err != nil {
				http.Error(w, "txid is neither a number nor latest", http.StatusBadRequest)
				return
			}
			txid = new(dfs.TxID(n))
		}
		if !query.Has("getimage") {
			http.Error(w, "only images can be fetched: getimage=1", http.StatusGone)
			return
		}

		if err := s.sendImage(w, r, txid); err != nil {
			s.log.Warn("cannot send image", "to", r.RemoteAddr, "err", err)
		}
	}
}

// sendImage writes an image with its MD5 digest to w. The returned error is only for logging.
func (s *Server) sendImage(w http.ResponseWriter, r *http.Request, txid *dfs.TxID) error {
	name, image, err := s.nn.OpenImage(txid)
	if err != nil {
		http.Error(w, "GetImage failed: "+err.Error(), http.StatusGone)
		return err
	}
	defer image.Close()

	// The digest goes into a header, so the image is read twice.
	size, err := image.Size()
	digest := md5.New()
	const batch = 1 << 20
	for offset := int64(0); offset < size && err == nil; offset += batch {
		if err = fairqueue.Continue(r.Context()); err == nil {
			_, err = io.Copy(digest, io.NewSectionReader(image, offset, min(batch, size-offset)))
		}
	}
	if err != nil {
		http.Error(w, "GetImage failed: "+err.Error(), http.StatusGone)
		return err
	}

	header := w.Header()
	header.Set("Content-Type", "application/octet-stream")
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Length", strconv.FormatInt(size, 10))
	header.Set("Content-Disposition", "attachment; filename="+name)
	header.Set("X-Image-Edits-Name", name)
	header.Set("X-MD5-Digest", hex.EncodeToString(digest.Sum(nil)))
	_, err = io.Copy(w, io.NewSectionReader(image, 0, size))
	return err
}

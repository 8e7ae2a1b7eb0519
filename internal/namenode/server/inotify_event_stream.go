package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/plainjson"
	"redoubt/internal/protocol"
	"redoubt/internal/web"
)

// GET /changes streams inotify events as server-sent events, for programs without a Hadoop client.
// A client can resume the stream after any event by sending that event's ID, as browsers do when
// they reconnect. The ID is the transaction ID. For all but the last event of a transaction, it
// also includes the event's position in the transaction.

const (
	// keepAliveInterval is the idle time after which an SSE comment is sent to detect a disconnect.
	keepAliveInterval = 15 * time.Second
	// streamWriteTimeout is how long a write to a client may block.
	streamWriteTimeout = 30 * time.Second
)

// eventJSON is the JSON form of an inotify event, with HDFS's names for the event types.
type eventJSON struct {
	TxID        dfs.TxID          `json:"txid"`
	Type        string            `json:"type"`
	Path        string            `json:"path"`
	Dst         string            `json:"dst,omitempty"`
	Time        int64             `json:"time,omitempty"`
	Size        *int64            `json:"size,omitempty"`
	INodeType   string            `json:"inodeType,omitempty"`
	Metadata    string            `json:"metadata,omitempty"`
	Owner       string            `json:"owner,omitempty"`
	Group       string            `json:"group,omitempty"`
	Permission  string            `json:"permission,omitempty"`
	Replication uint16            `json:"replication,omitempty"`
	BlockSize   int64             `json:"blockSize,omitempty"`
	Overwrite   bool              `json:"overwrite,omitempty"`
	NewBlock    bool              `json:"newBlock,omitempty"`
	ModTime     *int64            `json:"modificationTime,omitempty"`
	AccessTime  *int64            `json:"accessTime,omitempty"`
	ACL         []string          `json:"acl,omitempty"`
	XAttr       map[string][]byte `json:"xattr,omitempty"` // extended attribute values, encoded in base64
	Removed     string            `json:"removedXAttr,omitempty"`
}

func newEventJSON(tx dfs.TxID, e *protocol.Event) eventJSON {
	c := eventJSON{TxID: tx, Type: e.Kind.String(), Path: e.Path, Dst: e.Dst, Time: e.Time, Owner: e.Owner, Group: e.Group,
		Replication: e.Replication, BlockSize: e.BlockSize, Overwrite: e.Overwrite, NewBlock: e.NewBlock}
	mode := func() { c.Permission = strconv.FormatUint(uint64(e.Mode), 8) }
	switch {
	case e.Kind == protocol.EventClose || e.Kind == protocol.EventTruncate:
		if e.Size >= 0 {
			c.Size = &e.Size
		}
	case e.Kind == protocol.EventCreate:
		c.INodeType = map[dfs.FileType]string{dfs.TypeFile: "FILE", dfs.TypeDirectory: "DIRECTORY"}[e.Type]
		mode()
	case e.Kind == protocol.EventMetadata:
		c.Metadata = e.Meta.String()
		switch e.Meta {
		case protocol.MetaPermission:
			mode()
		case protocol.MetaTimes:
			if e.ModTime >= 0 {
				c.ModTime = &e.ModTime
			}
			if e.AccessTime >= 0 {
				c.AccessTime = &e.AccessTime
			}
		case protocol.MetaACL:
			for _, a := range e.ACL {
				c.ACL = append(c.ACL, a.String())
			}
		case protocol.MetaXAttr:
			if e.Removed {
				c.Removed = e.XAttr.FullName()
			} else {
				c.XAttr = map[string][]byte{e.XAttr.FullName(): e.XAttr.Value}
			}
		}
	}
	return c
}

// streamCursor is a position in the inotify event stream. tx is the current transaction, and done
// is the number of its events already sent, or -1 if all were sent.
type streamCursor struct {
	tx   dfs.TxID
	done int
}

func (c streamCursor) String() string {
	if c.done < 0 {
		return strconv.FormatUint(uint64(c.tx), 10)
	}
	return fmt.Sprintf("%d.%d", c.tx, c.done)
}

// nextTxID returns the first transaction with events after the cursor.
func (c streamCursor) nextTxID() dfs.TxID {
	if c.done < 0 {
		return c.tx + 1
	}
	return c.tx
}

func parseStreamCursor(s string) (streamCursor, error) {
	tx, done, some := strings.Cut(s, ".")
	n, err := strconv.ParseUint(tx, 10, 62)
	m := streamCursor{dfs.TxID(n), -1}
	if some && err == nil {
		var k uint64
		k, err = strconv.ParseUint(done, 10, 31)
		m.done = int(k)
	}
	if err != nil {
		return streamCursor{}, fmt.Errorf("%q is neither a transaction id nor an event id", s)
	}
	return m, nil
}

// eventSource is the part of the NameNode that an event stream needs.
type eventSource interface {
	EditsFromTxID(c *protocol.Caller, from dfs.TxID) (*protocol.EventList, error)
	AwaitEdits(ctx context.Context, after dfs.TxID) error
	CurrentEditLogTxID(c *protocol.Caller) (dfs.TxID, error)
}

// eventStream serves one client of /changes.
type eventStream struct {
	nn         eventSource
	caller     protocol.Caller
	pathPrefix string // only events under this path are sent; "" sends all
	cursor     streamCursor
	out        bytes.Buffer
	w          http.ResponseWriter
	ctl        *http.ResponseController
}

func eventStreamHandler(nn eventSource) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s := &eventStream{nn: nn, caller: web.CallerFromRequest(r), w: w, ctl: http.NewResponseController(w)}
		if err := s.initFromRequest(r); err != nil {
			code := http.StatusBadRequest
			if dfs.Is(err, dfs.Permission) {
				code = http.StatusForbidden
			}
			http.Error(w, err.Error(), code)
			return
		}
		s.run(r.Context())
	}
}

// initFromRequest sets the inotify stream's path filter and starting position from the request. A
// reconnecting client resumes after its last event. A new client gets only future events.
func (s *eventStream) initFromRequest(r *http.Request) error {
	q := r.URL.Query()
	if p := q.Get("path"); p != "" {
		names, err := dfs.PathComponents(p)
		if err != nil {
			return err
		}
		if len(names) > 0 {
			s.pathPrefix = dfs.JoinPath(names...)
		}
	}
	last, err := s.nn.CurrentEditLogTxID(&s.caller)
	if err != nil {
		return err
	}
	s.cursor = streamCursor{last, -1}
	after := r.Header.Get("Last-Event-ID")
	if after == "" {
		after = q.Get("after")
	}
	if after != "" {
		s.cursor, err = parseStreamCursor(after)
	}
	return err
}

// run sends events until the client disconnects.
func (s *eventStream) run(ctx context.Context) {
	h := s.w.Header()
	h.Set("Content-Type", "text/event-stream; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Content-Type-Options", "nosniff")
	s.out.WriteString("retry: 1000\n\n")
	for s.flush() == nil {
		list, err := s.nn.EditsFromTxID(&s.caller, s.cursor.nextTxID())
		if err != nil {
			return // end the stream; the client gets the error when it reconnects
		}
		if list.Last != 0 {
			s.writeEvents(list)
			continue
		}
		quiet, cancel := context.WithTimeout(ctx, keepAliveInterval)
		err = s.nn.AwaitEdits(quiet, s.cursor.nextTxID()-1)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if errors.Is(err, context.DeadlineExceeded) {
			s.out.WriteString(":\n\n")
		}
	}
}

func (s *eventStream) flush() error {
	if s.out.Len() == 0 {
		return nil
	}
	if err := s.ctl.SetWriteDeadline(time.Now().Add(streamWriteTimeout)); err != nil && !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	_, err := s.out.WriteTo(s.w)
	if err == nil {
		err = s.ctl.Flush()
	}
	return err
}

func (s *eventStream) writeEvents(list *protocol.EventList) {
	if from := s.cursor.nextTxID(); list.First > from {
		s.writeServerSentEvent(streamCursor{list.First - 1, -1}, "missing", map[string]dfs.TxID{"from": from, "to": list.First - 1})
		s.cursor = streamCursor{list.First - 1, -1}
	}
	for _, b := range list.Batches {
		for i := range b.Events {
			e := &b.Events[i]
			if b.TxID == s.cursor.tx && i < s.cursor.done || !s.matchesPathFilter(e.Path) && !s.matchesPathFilter(e.Dst) {
				continue
			}
			id := streamCursor{b.TxID, i + 1}
			if i+1 == len(b.Events) {
				id.done = -1
			}
			s.writeServerSentEvent(id, "change", newEventJSON(b.TxID, e))
		}
	}
	s.cursor = streamCursor{list.Last, -1}
}

func (s *eventStream) matchesPathFilter(path string) bool {
	return s.pathPrefix == "" || path == s.pathPrefix || strings.HasPrefix(path, s.pathPrefix+"/")
}

// writeServerSentEvent adds one server-sent event to the output buffer. The data is encoded as
// JSON, so it contains no newline that would end the event early.
func (s *eventStream) writeServerSentEvent(id streamCursor, kind string, data any) {
	text, err := plainjson.Marshal(data)
	if err != nil {
		panic(err) // marshaling numbers and strings cannot fail
	}
	fmt.Fprintf(&s.out, "id: %s\nevent: %s\ndata: %s\n\n", id, kind, text)
}

package audit

import (
	"fmt"
	"net/netip"
	"time"
	"unicode/utf16"

	"redoubt/dfs"
	"redoubt/internal/protocol"
)

// Entry holds the fields of one audit line. An empty Src or Dst is printed as null.
type Entry struct {
	Allowed  bool
	Cmd      string
	Src, Dst string
	Perm     Rights
}

// Rights holds the perm field of an audit line. It is printed as null if Owner is empty.
type Rights struct {
	Owner, Group string
	Mode         dfs.Mode
}

// lineFormatter formats audit lines. It caches the parts that consecutive lines usually share: the
// timestamp up to the second, and the caller.
type lineFormatter struct {
	second     int64
	secondText []byte // cached timestamp text for the current second
	user, real []byte
	addr       netip.Addr
	proof      *protocol.AuthInfo
	callerText []byte // cached text of the last caller's fields
}

// appendTimestamp appends the timestamp that starts a line.
func (f *lineFormatter) appendTimestamp(b []byte, now time.Time) []byte {
	if s := now.Unix(); s != f.second {
		f.second = s
		f.secondText = now.AppendFormat(f.secondText[:0], "2006-01-02 15:04:05,")
	}
	ms := now.Nanosecond() / 1e6
	return append(append(b, f.secondText...), '0'+byte(ms/100), '0'+byte(ms/10%10), '0'+byte(ms%10))
}

// appendDroppedLinesNotice appends the number of dropped lines, worded like HDFS's AsyncAppender.
func (f *lineFormatter) appendDroppedLinesNotice(b []byte, now time.Time, dropped int64) []byte {
	return fmt.Appendf(f.appendTimestamp(b, now), " INFO FSNamesystem.audit: Discarded %d messages\n", dropped)
}

// appendLine appends one audit line: tab-separated key=value pairs in HDFS's order.
func (f *lineFormatter) appendLine(b []byte, now time.Time, c *protocol.Caller, e Entry) []byte {
	b = f.appendTimestamp(b, now)
	if e.Allowed {
		b = append(b, " INFO FSNamesystem.audit: allowed=true"...)
	} else {
		b = append(b, " INFO FSNamesystem.audit: allowed=false"...)
	}

	isSameUser := string(f.user) == c.User && string(f.real) == c.RealUser
	if len(f.callerText) == 0 || !isSameUser || f.addr != c.Addr || f.proof != c.Auth {
		f.cacheCallerFields(c)
	}

	b = append(b, f.callerText...)
	b = append(append(b, "\tcmd="...), e.Cmd...)
	b = appendPathOrNull(append(b, "\tsrc="...), e.Src)
	b = appendPathOrNull(append(b, "\tdst="...), e.Dst)

	b = append(b, "\tperm="...)
	if e.Perm.Owner == "" {
		b = append(b, "null"...)
	} else {
		b = append(appendEscaped(b, e.Perm.Owner), ':')
		b = append(appendEscaped(b, e.Perm.Group), ':')
		b = AppendPermissionString(b, e.Perm.Mode, 0)
	}

	b = append(b, "\tproto="...)
	if c.Protocol == "" {
		b = append(b, "rpc"...)
	} else {
		b = append(b, c.Protocol...)
	}
	if c.Context != "" {
		b = appendEscaped(append(b, "\tcallerContext="...), c.Context)
	}
	return append(b, '\n')
}

func (f *lineFormatter) cacheCallerFields(c *protocol.Caller) {
	f.user = append(f.user[:0], c.User...)
	f.real = append(f.real[:0], c.RealUser...)
	f.addr = c.Addr
	f.proof = c.Auth

	b := append(f.callerText[:0], "\tugi="...)
	authenticated := c.User
	if c.RealUser != "" {
		b = append(appendEscaped(b, c.User), " (auth:PROXY) via "...)
		authenticated = c.RealUser
	}
	if auth := c.Auth; auth != nil && (auth.Method == protocol.AuthKerberos || c.RealUser == "") {
		authenticated = auth.Principal
	}
	b = appendEscaped(b, authenticated)
	b = append(append(b, " (auth:"...), c.Auth.MethodName()...)

	b = append(b, ")\tip=/"...)
	if c.Addr.IsValid() {
		b = c.Addr.Unmap().AppendTo(b)
	} else {
		b = append(b, "127.0.0.1"...)
	}
	f.callerText = b
}

func appendPathOrNull(b []byte, p string) []byte {
	if p == "" {
		return append(b, "null"...)
	}
	return appendEscaped(b, p)
}

// maxFieldBytes is the length at which a field is truncated. Any path that can be created fits.
const maxFieldBytes = 3 * dfs.MaxPathLength

// appendEscaped appends s with Java string escapes, as HDFS does, so that a path cannot forge a
// field or line. Non-ASCII characters are escaped too, as some of them are line separators.
func appendEscaped(b []byte, s string) []byte {
	if len(s) > maxFieldBytes {
		return append(appendEscaped(b, s[:maxFieldBytes]), "..."...)
	}

	// Copy the prefix that needs no escapes in one piece.
	safeLen := 0
	for safeLen < len(s) && s[safeLen] >= ' ' && s[safeLen] < 0x7f && s[safeLen] != '"' && s[safeLen] != '\\' {
		safeLen++
	}
	b = append(b, s[:safeLen]...)

	for _, r := range s[safeLen:] {
		switch {
		case r == '"' || r == '\\':
			b = append(b, '\\', byte(r))
		case r >= ' ' && r < 0x7f:
			b = append(b, byte(r))
		case r >= '\b' && r <= '\r' && r != '\v':
			b = append(b, '\\', "btn.fr"[r-'\b'])
		case r > 0xffff:
			high, low := utf16.EncodeRune(r)
			b = appendUnicodeEscape(appendUnicodeEscape(b, high), low)
		default:
			b = appendUnicodeEscape(b, r)
		}
	}
	return b
}

func appendUnicodeEscape(b []byte, r rune) []byte {
	const hex = "0123456789ABCDEF"
	return append(b, '\\', 'u', hex[r>>12&15], hex[r>>8&15], hex[r>>4&15], hex[r&15])
}

// AppendPermissionString appends mode m as ls prints it, such as "rwxr-x--T". A nonzero typeLetter,
// such as 'd', comes first.
func AppendPermissionString(b []byte, m dfs.Mode, typeLetter byte) []byte {
	if typeLetter != 0 {
		b = append(b, typeLetter)
	}

	const rwx = "rwxrwxrwx"
	for i := range len(rwx) {
		if m&(1<<(8-i)) != 0 {
			b = append(b, rwx[i])
		} else {
			b = append(b, '-')
		}
	}

	if m&dfs.Sticky != 0 {
		if last := &b[len(b)-1]; *last == 'x' {
			*last = 't'
		} else {
			*last = 'T'
		}
	}
	return b
}

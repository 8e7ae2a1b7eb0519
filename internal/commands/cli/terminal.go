package cli

import (
	"io"
	"os"

	"golang.org/x/term"
)

// TerminalWriter writes to a terminal and replaces all control characters except newline and tab,
// so that a file name cannot inject escape sequences.
type TerminalWriter struct {
	file    *os.File
	afterC2 bool // the last byte was 0xC2, which may start a C1 control character
}

// NewTerminalWriter returns a TerminalWriter that writes to f.
func NewTerminalWriter(f *os.File) *TerminalWriter { return &TerminalWriter{file: f} }

// filterControlCharsIfTerminal returns a TerminalWriter for f if f is a terminal, and f otherwise.
func filterControlCharsIfTerminal(f *os.File) io.Writer {
	if term.IsTerminal(int(f.Fd())) {
		return NewTerminalWriter(f)
	}
	return f
}

// Write writes p with each control character replaced by a question mark.
func (w *TerminalWriter) Write(p []byte) (int, error) {
	clean := make([]byte, len(p))
	for i, b := range p {
		switch {
		case b < ' ' && b != '\n' && b != '\t', b == 0x7f:
			b = '?'
		case w.afterC2 && b >= 0x80 && b < 0xa0:
			// Replace a two-byte UTF-8 control character (U+0080 to U+009F) with "¿". Its first
			// byte, 0xC2, has already been output.
			b = 0xbf
		}
		w.afterC2 = b == 0xc2
		clean[i] = b
	}
	return w.file.Write(clean)
}

// UnfilteredWriter returns the file behind w if w is a TerminalWriter, and w otherwise. Use it to
// write control characters, such as color codes.
func UnfilteredWriter(w io.Writer) io.Writer {
	if s, ok := w.(*TerminalWriter); ok {
		return s.file
	}
	return w
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	_, ok := w.(*TerminalWriter)
	return ok
}

// SupportsColor reports whether w is a terminal and neither NO_COLOR nor TERM=dumb is set.
func SupportsColor(w io.Writer) bool {
	return IsTerminal(w) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb"
}

// TerminalWidth returns the width of w in columns, or 0 if w is not a terminal or TERM is "dumb".
func TerminalWidth(w io.Writer) int {
	terminal, ok := w.(*TerminalWriter)
	if !ok || os.Getenv("TERM") == "dumb" {
		return 0
	}

	width, _, err := term.GetSize(int(terminal.file.Fd()))
	if err != nil || width <= 0 {
		return 80
	}
	return width
}

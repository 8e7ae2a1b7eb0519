package manual

import "strings"

// Wrap indents text by two spaces and wraps it at 80 columns. Text after two consecutive spaces,
// such as an option's description, wraps with a hanging indent.
func Wrap(text string) string {
	var b strings.Builder
	for source := range strings.SplitSeq(text, "\n") {
		// The head is the part of the line that does not wrap: its indentation, and any term.
		words := strings.TrimLeft(source, " ")
		head := "  " + source[:len(source)-len(words)]
		if _, meaning, ok := strings.Cut(words, "  "); ok {
			meaning = strings.TrimLeft(meaning, " ")
			head, words = head+words[:len(words)-len(meaning)], meaning
		}

		line := head
		for word := range strings.FieldsSeq(words) {
			if len(line)+len(word) > 80 && len(line) > len(head) {
				b.WriteString(strings.TrimRight(line, " ") + "\n")
				line = strings.Repeat(" ", len(head))
			}
			line += word + " "
		}
		b.WriteString(strings.TrimRight(line, " ") + "\n")
	}
	return b.String()
}

package cli

import "redoubt/dfs"

// FormatMode formats a mode as nine rwx characters, with the sticky bit in the last position.
func FormatMode(m dfs.Mode) string {
	text := []byte("rwxrwxrwx")
	for i := range text {
		if m&(1<<(8-i)) == 0 {
			text[i] = '-'
		}
	}

	if m&dfs.Sticky != 0 {
		if text[8] == 'x' {
			text[8] = 't'
		} else {
			text[8] = 'T'
		}
	}
	return string(text)
}

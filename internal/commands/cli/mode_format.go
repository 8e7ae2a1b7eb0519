package cli

import "redoubt/dfs"

// FormatMode formats a mode as nine rwx characters, with the sticky bit in the last position.
func FormatMode(m dfs.Mode) string {
	s := []byte("rwxrwxrwx")
	for i := range s {
		if m&(1<<(8-i)) == 0 {
			s[i] = '-'
		}
	}
	if m&dfs.Sticky != 0 {
		if s[8] == 'x' {
			s[8] = 't'
		} else {
			s[8] = 'T'
		}
	}
	return string(s)
}

package shell

import "redoubt/internal/commands/manual"

// ManPageCommands returns the shell's commands for the man page and shell completion.
func ManPageCommands() (list []manual.Command) {
	for _, c := range allCommands() {
		if c.replacedBy == "" {
			list = append(list, manual.Command{
				Name:  "-" + c.name,
				Help:  c.synopsis() + "\n" + manual.Wrap(c.help),
				Paths: true,
			})
		}
	}
	return list
}

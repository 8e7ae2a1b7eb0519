package journal

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"strings"

	"redoubt/dfs"
	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/vfs"
)

// This file implements the "namenode recover" command, for name directories on which a
// NameNode cannot start. It shows the problem, lists the possible repairs with their losses, and
// applies the chosen one. It changes nothing without confirmation and never deletes a file.

// ErrNothingChosen is returned by RunRecoveryTool if repairs were offered but none was chosen.
var ErrNothingChosen = errors.New("no repair was chosen")

// Repairer holds the name directories and edits directories that "namenode recover" works on.
type Repairer struct {
	FS           vfs.FS
	Names, Edits []string
}

// RunRecoveryTool prints a diagnosis of the name directories. If they need repair, it applies the
// repair whose ID is choice, or prompts for one. An unknown ID yields a dfs.IllegalArgument error.
func RunRecoveryTool(d Repairer, choice string, in io.Reader, out io.Writer) error {
	report, err := Inspect(d.FS, d.Names, d.Edits...)
	if err != nil {
		return err
	}
	printDiagnosis(out, report)
	if report.Recoverable {
		return nil
	}
	if len(report.Choices) == 0 {
		return errors.New("there is no automatic repair: fix the files listed above, or restore a copy of a name directory")
	}
	if choice == "" {
		choice = promptForRepair(in, out)
		if choice == "" {
			fmt.Fprintln(out, "Nothing was changed.")
			return ErrNothingChosen
		}
	}
	if err := Recover(d.FS, d.Names, choice, d.Edits...); err != nil {
		return err
	}
	fmt.Fprintf(out, "%s: done. The quarantined files are still in the directories.\n", choice)
	return nil
}

func promptForRepair(in io.Reader, out io.Writer) string {
	fmt.Fprint(out, "\nWhich one? (empty: none) ")
	line, err := bufio.NewReader(in).ReadString('\n')
	if err != nil && err != io.EOF {
		return ""
	}
	return strings.TrimSpace(line)
}

func printDiagnosis(w io.Writer, r *Report) {
	for _, d := range r.Dirs {
		fmt.Fprintf(w, "%s\n", d.Dir)
		if d.Problem != "" {
			fmt.Fprintf(w, "  %s\n", d.Problem)
		}
		for _, f := range d.Files {
			state := "good"
			switch {
			case f.Problem != "":
				state = "CORRUPT: " + f.Problem
			case f.Note != "":
				state = f.Note
			}
			fmt.Fprintf(w, "  %-44s transactions %d to %d: %s\n", f.Name, f.First, f.Last, state)
		}
	}
	fmt.Fprintf(w, "Last durable transaction: %d\n", r.LastDurable)
	if r.Recoverable {
		fmt.Fprintln(w, "The NameNode can start: no repair is needed.")
		return
	}
	fmt.Fprintf(w, "The NameNode refuses to start: %s\n", r.Problem)
	for _, c := range r.Choices {
		fmt.Fprintf(w, "\n  --choice %s\n    %s\n    loses: %s\n", c.ID, c.What, c.Loses)
	}
}

// IsUnformattedError reports whether a startup failed because the directories hold no namespace.
func IsUnformattedError(err error) bool {
	var missing *MissingDirError
	return errors.As(err, &missing) && !missing.Others && errors.Is(err, iofs.ErrNotExist) ||
		dfs.Is(err, dfs.IllegalState) && strings.Contains(err.Error(), "is not formatted")
}

// IsCorruptionError reports whether a startup failed because of a corrupt file.
func IsCorruptionError(err error) bool {
	return dfs.Is(err, dfs.Corrupt) || errors.Is(err, editlog.ErrNotEditLog) || errors.Is(err, fsimage.ErrNotImage)
}

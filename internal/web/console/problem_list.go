package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"redoubt/dfs"
)

// Level is the severity of a problem.
type Level string

// Severity levels.
const (
	Critical Level = "bad"  // data or availability is lost, or one more failure would lose it
	Warning  Level = "warn" // the problem is being repaired, or waits for an administrator
)

// Problem is a one-sentence message for an administrator.
type Problem struct {
	Level  Level
	Text   string
	Remedy string `json:"Do"` // suggested remedy; empty if Text covers it
	Page   string // console page with details; "" for none
}

// Problems is a list of problems to show in the console.
type Problems []Problem

// Add appends a problem, capitalizing the first letter of its text.
func (p *Problems) Add(l Level, page, remedy, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if r, n := utf8.DecodeRuneInString(text); unicode.IsLower(r) {
		text = string(unicode.ToUpper(r)) + text[n:]
	}
	*p = append(*p, Problem{l, text, remedy, page})
}

// AddIfCountNonZero appends a problem with the text "1 <singular>" or "<n> <plural>", unless n is
// 0.
func (p *Problems) AddIfCountNonZero(n int64, l Level, page, remedy, singular, plural string) {
	switch {
	case n == 1:
		p.Add(l, page, remedy, "1 %s", singular)
	case n > 1:
		p.Add(l, page, remedy, "%d %s", n, plural)
	}
}

// AddRAIDVolumeProblem appends a problem if the given RAID-5 disk array is unhealthy. If node is
// not empty, the message names it as the array's DataNode.
func (p *Problems) AddRAIDVolumeProblem(page, node string, a *dfs.ArrayStatus) {
	if node != "" {
		node = " of DataNode " + node
	}
	var missing []string
	for _, m := range a.Members {
		if m.State != "active" {
			missing = append(missing, m.Dir)
		}
	}
	missingDirs := strings.Join(missing, ", ")
	switch {
	case a.Lost:
		p.Add(Critical, page, "Restore one of the disks. Blocks with replicas elsewhere are re-replicated from there.", "A RAID-5 volume%s has lost more than one disk: %s", node, missingDirs)
	case a.Degraded && a.Rebuild.Err != "":
		p.Add(Critical, page, "", "The rebuild of a RAID-5 volume%s onto %s has stopped: %s", node, a.Rebuild.Dir, a.Rebuild.Err)
	case a.Degraded && a.Rebuild.Dir != "":
		p.Add(Warning, page, "Until the rebuild is complete, the loss of another disk would destroy the volume's data.", "A RAID-5 volume%s is being rebuilt onto %s", node, a.Rebuild.Dir)
	case a.Degraded:
		p.Add(Critical, page, "Replace the disk, because the loss of another one would destroy the volume's data. Then put the new disk into service with fs dfsadmin -raidReplace.", "A RAID-5 volume%s has lost %s and has no spare disk", node, missingDirs)
	case a.CorruptStripes > 0:
		p.Add(Warning, page, "Run fs dfsadmin -raidVerify to list them.", "RAID-5 volume %s%s has stripes that can't be repaired", a.ID, node)
	}
}

// Sort orders the problems in place, most severe first, and returns p.
func (p Problems) Sort() Problems {
	slices.SortStableFunc(p, func(a, b Problem) int { return cmp.Compare(a.Level, b.Level) }) // the levels sort alphabetically: "bad" before "warn"
	return p
}

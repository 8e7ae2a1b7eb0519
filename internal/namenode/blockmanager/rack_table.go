package blockmanager

import (
	"bufio"
	"bytes"
	"fmt"
	"strings"
)

// RackTable maps hosts and IP addresses to racks.
type RackTable map[string]string

// ParseRackTable parses the file of net.topology.table.file.name. Each line has a host or IP
// address, blanks and a rack; # starts a comment. The error lists all invalid lines.
func ParseRackTable(data []byte) (RackTable, error) {
	table := RackTable{}
	var faults []string
	lines := bufio.NewScanner(bytes.NewReader(data))
	lines.Buffer(nil, 1<<20)

	for lineNumber := 1; lines.Scan(); lineNumber++ {
		line, _, _ := strings.Cut(lines.Text(), "#")
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		if len(fields) != 2 {
			fault := fmt.Sprintf("line %d: %q: want HOST RACK", lineNumber, strings.TrimSpace(line))
			faults = append(faults, fault)
			continue
		}

		rack, err := NormalizeRackName(fields[1])
		if err != nil {
			faults = append(faults, fmt.Sprintf("line %d: %v", lineNumber, err))
			continue
		}
		table[fields[0]] = rack
	}
	if err := lines.Err(); err != nil {
		faults = append(faults, err.Error())
	}

	if len(faults) > 0 {
		return nil, fmt.Errorf("blockmanager: rack table: %s", strings.Join(faults, "; "))
	}
	return table, nil
}

// NormalizeRackName validates a rack name, which is an absolute path such as /row1/rack7, and
// removes repeated and trailing slashes.
func NormalizeRackName(name string) (string, error) {
	if !strings.HasPrefix(name, "/") || strings.ContainsAny(name, " \t\r\n") {
		return "", fmt.Errorf("rack %q is not a path such as /rack1", name)
	}
	parts := strings.FieldsFunc(name, func(r rune) bool { return r == '/' })
	if len(parts) == 0 {
		return "", fmt.Errorf("rack %q has no name", name)
	}
	return "/" + strings.Join(parts, "/"), nil
}

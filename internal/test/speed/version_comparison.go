package main

import (
	"encoding/csv"
	"errors"
	"fmt"
	"os"
	"time"
)

// versionComparison is one benchmark run of a version against an older one.
type versionComparison struct {
	Time             time.Time
	Version, Against string
	Ops              map[string]cpuComparison
}

// appendToCSV appends one row per operation to file.
func (v versionComparison) appendToCSV(file string) error {
	var lines [][]string
	for _, op := range allBenchmarkOps() {
		c := v.Ops[op]
		lines = append(lines, []string{v.Time.Format(time.RFC3339), v.Version, v.Against, op, fmt.Sprintf("%.2f", c.before), fmt.Sprintf("%.2f", c.now)})
	}
	return appendCSVRows(file, lines)
}

func appendCSVRows(file string, lines [][]string) error {
	f, err := os.OpenFile(file, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(csv.NewWriter(f).WriteAll(lines), f.Close())
}

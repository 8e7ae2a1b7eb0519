//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"time"
)

const (
	packageDir  = "internal/test/bench"
	resultsFile = packageDir + "/results.json"
)

// results is a list of runs, oldest first. No case occurs in more than one.
type results []*runResult

// runResult holds the conditions and the measurements of one invocation.
type runResult struct {
	Date         string
	Smoke        bool
	Cores        int
	FileSystem   string
	SyncTime     time.Duration
	Rounds       int
	Turn, WarmUp time.Duration
	Versions     map[string]string     // by system
	Cases        map[string]caseResult // by benchmark name
}

// caseResult holds each system's samples, in the order of the rounds.
type caseResult map[string][]sample

// sample is the result of one turn.
type sample struct {
	Rate float32 // units per second
	Cost float32 // the servers' syncs, or their CPU time in microseconds, per unit

	Figures map[string]float32 `json:",omitempty"` // replaces the other fields; see restartFigures
}

// metric selects a field of a sample.
type metric func(sample) float64

func rate(s sample) float64 { return float64(s.Rate) }
func cost(s sample) float64 { return float64(s.Cost) }

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// values returns a system's value in each round, or nil if the system was not measured.
func (c caseResult) values(system string, m metric) (values []float64) {
	for _, s := range c[system] {
		values = append(values, m(s))
	}
	return values
}

// ratios returns Redoubt's value divided by the system's, for each round.
func (c caseResult) ratios(system string, m metric) (ratios []float64) {
	for round, s := range c[system] {
		ratios = append(ratios, m(c[redoubt][round])/m(s))
	}
	return ratios
}

// find returns the result of the named case, or nil.
func (r results) find(name string) caseResult {
	for _, run := range r {
		if c, ok := run.Cases[name]; ok {
			return c
		}
	}
	return nil
}

// merge adds a run, and removes its cases from the older ones. A case is replaced as a whole,
// because systems are comparable only within a round.
func (r results) merge(latest *runResult) results {
	for _, run := range r {
		maps.DeleteFunc(run.Cases, func(name string, _ caseResult) bool {
			return latest.Cases[name] != nil
		})
	}
	return slices.DeleteFunc(append(r, latest), func(run *runResult) bool {
		return len(run.Cases) == 0
	})
}

func loadResults(file string) (r results, err error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return r, nil
}

// record writes the results and the documentation that is generated from them.
func (r results) record() error {
	data, err := json.MarshalIndent(r, "", " ")
	if err != nil {
		return err
	}
	// Put each system's samples on one line.
	data = regexp.MustCompile(`\n {5,}|\n {4}(\])`).ReplaceAll(data, []byte("$1"))
	if err := os.WriteFile(resultsFile, append(data, '\n'), 0o644); err != nil {
		return err
	}
	files, err := r.generateDocs()
	for name, data := range files {
		if err := os.WriteFile(name, data, 0o644); err != nil {
			return err
		}
	}
	return err
}

package crashtest

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	"redoubt/internal/lab/redundancy/result"
)

func parseOptions(t *testing.T, args string) *options {
	o, _, done := parseFlags(&cli.Env{Stderr: io.Discard}, strings.Fields(args))
	require.False(t, done, args)
	return o
}

func planRounds(o *options, n int) (rounds [][]fault) {
	p := newFaultPlanner(o)
	for range n {
		rounds = append(rounds, p.planRound())
	}
	return rounds
}

func TestPrintedCommandRepeatsTheFaults(t *testing.T) {
	o := parseOptions(t, "--scheme rs-3-2 --namenodes 5 --failures 3 --faults pause,disk-loss")
	again := parseOptions(t, strings.TrimPrefix(o.commandToReproduce(), "fs crashtest"))
	assert.Equal(t, planRounds(o, 20), planRounds(again, 20))
	again.seed++
	assert.NotEqual(t, planRounds(o, 20), planRounds(again, 20))
}

func TestDefaultFaultsStayWithinTolerance(t *testing.T) {
	for _, s := range result.Schemes() {
		o := parseOptions(t, "--seed 1 --namenodes 5 --scheme "+string(s))
		assert.False(t, o.exceedsTolerance(), s)
		for _, faults := range planRounds(o, 200) {
			nameNodes := map[int]bool{}
			dataNodes := map[int]bool{}
			for _, f := range faults {
				if f.nameNode {
					nameNodes[f.victim] = true
				} else {
					dataNodes[f.victim] = true
				}
				assert.False(t, f.kind.destroysData() && (f.nameNode || f.begin > 0), f)
			}
			assert.Len(t, faults, len(nameNodes)+len(dataNodes), "a server has two faults")
			assert.LessOrEqual(t, len(nameNodes), 2)
			assert.LessOrEqual(t, len(dataNodes), max(1, o.scheme.Spare))
		}
	}
}

func TestFirstRoundsUseEveryKind(t *testing.T) {
	var kinds []faultKind
	for _, faults := range planRounds(parseOptions(t, "--scheme raid5-cluster"), len(faultKinds)) {
		kinds = append(kinds, faults[0].kind)
	}
	assert.ElementsMatch(t, faultKinds, kinds)
}

func TestFirstRoundKillsTheActiveNameNode(t *testing.T) {
	for seed := range 50 {
		first := planRounds(parseOptions(t, fmt.Sprint("--namenodes 3 --seed ", seed)), 1)[0]
		assert.True(t, slices.ContainsFunc(first, func(f fault) bool {
			return f.nameNode && f.kind == kill && f.victim == 0
		}), seed)
	}
}

func TestExceedsTolerance(t *testing.T) {
	for args, want := range map[string]bool{
		"--scheme raid5-cluster --faults node-loss":           false,
		"--scheme raid5-cluster --failures 2":                 true,
		"--scheme raid5-cluster --failures 6 --faults kill":   false,
		"--scheme raid5-node --faults node-loss":              true,
		"--scheme raid5-node --failures 3 --faults disk-loss": false,
		"--scheme none --faults corruption":                   true,
		"--scheme rs-3-2 --failures 2":                        false,
		"--scheme rs-3-2 --failures 3":                        true,
	} {
		assert.Equal(t, want, parseOptions(t, args).exceedsTolerance(), args)
	}
}

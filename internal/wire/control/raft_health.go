package control

import (
	"fmt"
	"time"

	"redoubt/dfs"
)

// Thresholds for warnings about a Raft group.
const (
	// maxTxLag is the number of transactions by which a NameNode may lag without a warning.
	maxTxLag = 10_000
	// maxClockSkew is the clock difference between NameNodes above which a warning is shown. Skew
	// affects only file times, which come from the leader's clock.
	maxClockSkew = time.Second
)

// RaftGroupWarnings returns warnings about threats to a NameNode Raft group's availability.
func RaftGroupWarnings(members []Member) (warnings []string) {
	voters := 0
	unreachable := 0
	leader := false
	var last dfs.TxID
	for _, m := range members {
		last, leader = max(last, m.Applied), leader || m.IsLeader
		if m.Votes {
			voters++
		}
	}
	for _, m := range members {
		off := time.Duration(m.ClockMs) * time.Millisecond
		switch {
		case m.Problem != "":
			warnings = append(warnings, fmt.Sprintf("NameNode %s is unreachable: %s", m.Name, m.Problem))
			if m.Votes {
				unreachable++
			}
			continue
		case m.Applied+maxTxLag < last:
			warnings = append(warnings, fmt.Sprintf("NameNode %s is %d transactions behind", m.Name, last-m.Applied))
		}
		if off.Abs() > maxClockSkew {
			warnings = append(warnings, fmt.Sprintf("the clock of NameNode %s is off by %s", m.Name, off))
		}
	}
	switch {
	case voters-unreachable <= voters/2:
		warnings = append(warnings, fmt.Sprintf("%d of %d voting NameNodes are unreachable: reads and writes fail until a quorum is restored", unreachable, voters))
	case !leader:
		warnings = append(warnings, "no NameNode is active")
	case voters%2 == 0:
		warnings = append(warnings, fmt.Sprintf("the Raft group has %d voters, which tolerate no more failures than %d", voters, voters-1))
	}
	return warnings
}

package crashtest

import (
	"context"
	"fmt"
	"strings"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/lab/redundancy/result"
	"redoubt/internal/lab/workload"
)

const (
	dataDir = "/crashtest" // the directory in which the workload runs
	// Blocks and erasure coding cells are small, so that even a small file has several of them.
	blockSize = 128 << 10
	cellSize  = 32 << 10
)

// scheme is the redundancy scheme under test, such as replication, RAID-5 or erasure coding.
type scheme struct {
	result.Scheme
	result.Layout
}

func parseScheme(name string) (scheme, error) {
	s, err := result.ParseScheme(name)
	return scheme{s, s.Layout(dfs.DefaultParityData)}, err
}

// describeSchemes returns a line of help for each scheme.
func describeSchemes() string {
	var lines strings.Builder
	for _, s := range result.Schemes() {
		fmt.Fprintf(&lines, "  %-18s%s\n", s, s.Description())
	}
	return lines.String()
}

func joinNames[S ~string](names []S, separator string) string {
	var words []string
	for _, name := range names {
		words = append(words, string(name))
	}
	return strings.Join(words, separator)
}

// usesRAIDArrays reports whether each DataNode stores its blocks on a RAID-5 array.
func (s scheme) usesRAIDArrays() bool { return s.ArraySpare > 0 }

// hasParityGroups reports whether s uses RAID-5 across nodes.
func (s scheme) hasParityGroups() bool { return s.Data > 1 && !s.Striped }

// defaultDataNodes returns enough DataNodes to restore full redundancy after as many have failed as
// the redundancy scheme tolerates.
func (s scheme) defaultDataNodes() int { return max(3, s.NodesPerStripe()+s.Spare) }

// tolerates reports whether the redundancy scheme loses no data if a fault of the given kind hits
// numNodes DataNodes simultaneously.
func (s scheme) tolerates(kind faultKind, numNodes int) bool {
	repairedByArray := s.usesRAIDArrays() && kind != nodeLoss
	return !kind.destroysData() || numNodes <= s.Spare || repairedByArray
}

// createDir creates the test's HDFS directory, with the storage or erasure coding policy that the
// redundancy scheme needs.
func (s scheme) createDir(ctx context.Context, admin *client.Client) (workload.Dir, error) {
	dir := workload.Dir{Path: dataDir, Scheme: string(s.Scheme), Striped: s.Striped}
	if err := admin.Mkdirs(ctx, dir.Path, client.MkdirsOptions{}); err != nil {
		return dir, err
	}

	if s.Striped {
		policy, err := admin.Admin().AddECPolicy(ctx, client.ECPolicy{
			Codec:    dfs.CodecRS,
			Data:     s.Data,
			Parity:   s.Spare,
			CellSize: cellSize,
		})
		if err != nil {
			return dir, err
		}
		if err := admin.Admin().EnableECPolicy(ctx, policy.Name); err != nil {
			return dir, err
		}
		return dir, admin.SetECPolicy(ctx, dir.Path, policy.Name)
	}

	dir.Replication = 1 + s.Spare
	if s.hasParityGroups() {
		return dir, admin.SetStoragePolicy(ctx, dir.Path, "RAID5")
	}
	return dir, nil
}

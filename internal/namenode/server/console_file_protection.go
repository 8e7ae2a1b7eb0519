package server

import (
	"net/http"

	"redoubt/dfs"
	"redoubt/internal/protocol"
	"redoubt/internal/web"
	"redoubt/internal/web/fsck"
)

// maxShownBlocks is the number of a file's blocks that the console lists.
const maxShownBlocks = 100

// fileProtection is the part of a file's page that WebHDFS cannot supply. The block locations for
// clients include DataNodes that would only reconstruct a block.
type fileProtection struct {
	Summary string
	// Unreadable reports missing blocks, and Degraded a replica on an array that has lost a disk.
	Unreadable, Degraded bool
	Blocks               []shownBlock
}

type shownBlock struct {
	ID             int64  `json:",string"` // signed, as in HDFS; too large for a JavaScript number
	GenStamp       uint64 `json:",string"`
	Offset, Length int64
	Nodes, Racks   []string // of the readable replicas
	Corrupt        int      // number of corrupt replicas
	Missing        bool     // the block can be neither read nor reconstructed
	ParityGroup    string   // ID of the parity block, or ""
	ParityNodes    []string
}

// fileProtectionData describes the file that the query names, if the caller may read it.
func (s *Server) fileProtectionData(r *http.Request) (any, error) {
	caller := web.CallerFromRequest(r)
	var shown fileProtection
	err := s.nn.FsckTree(r.Context(), &caller, r.URL.Query().Get("path"), func(f *protocol.FileHealth) error {
		if f.Type != dfs.TypeFile {
			return dfs.Errorf(dfs.IllegalArgument, "%s is not a file", f.Path)
		}
		p := fsck.MeasureProtection(f, s.nn.ClusterHealth().Racks)
		shown.Summary, shown.Unreadable, shown.Degraded = p.String(), p.NodeFailures < 0, p.OnDegradedArrays > 0
		for _, b := range f.Blocks[:min(len(f.Blocks), maxShownBlocks)] {
			row := shownBlock{
				ID: int64(b.ID), GenStamp: uint64(b.GenStamp), Offset: b.Offset, Length: b.Length,
				Missing: b.IsLost() || b.IsUnavailable(),
			}
			row.Nodes, row.Racks = locateReadableReplicas(b.Replicas)
			row.Corrupt = b.CountReplicas(protocol.ReplicaCorrupt)
			if b.Group != nil {
				row.ParityGroup = b.Group.Parity.ID.String()
				row.ParityNodes, _ = locateReadableReplicas(b.Group.Replicas)
			}
			shown.Blocks = append(shown.Blocks, row)
		}
		return nil
	})
	return shown, err
}

func locateReadableReplicas(replicas []protocol.ReplicaHealth) (nodes, racks []string) {
	for _, r := range replicas {
		if r.Condition.IsReadable() && !r.NodeDown {
			nodes, racks = append(nodes, r.Node.TransferAddr()), append(racks, r.Node.Location)
		}
	}
	return nodes, racks
}

package crashtest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"redoubt/internal/lab/process"
	"redoubt/internal/wire/control"
)

// activeFault is a fault that has been injected and not yet ended.
type activeFault struct {
	description string
	// end stops the fault or repairs it like an operator, for example by restarting the server.
	end func(context.Context) error
}

// injectFault starts the fault f on the server s.
func (c *cluster) injectFault(f fault, s *server) (activeFault, error) {
	rng := rand.New(rand.NewPCG(f.seed, 0))
	restart := func(context.Context) error { return s.Start("run") }
	switch f.kind {
	case kill:
		s.Kill()
		return activeFault{"kill -9", restart}, nil
	case pause:
		return activeFault{"SIGSTOP", func(context.Context) error { return s.Resume() }}, s.Pause()
	case partition:
		return c.partition(s, rng), nil
	case corruption:
		return c.corruptDisk(s, rng)
	case diskLoss:
		return c.removeDisk(s, s.disks[rng.IntN(len(s.disks))])
	case nodeLoss:
		s.Kill()
		return activeFault{"lost with all disks", restart}, os.RemoveAll(s.Dir)
	}
	return activeFault{}, fmt.Errorf("unknown fault %q", f.kind)
}

// partition starts a random network partition. It cuts s off from all hosts (in one or both
// directions), from the DataNodes, or from the NameNodes.
func (c *cluster) partition(s *server, rng *rand.Rand) activeFault {
	everyone := append(serverNames(c.Servers()), clientHost)
	shapes := []struct {
		description string
		peers       []string
		in, out     bool // whether incoming and outgoing traffic is blocked
	}{
		{"cut off", everyone, true, true},
		{"can't receive", everyone, true, false},
		{"can't send", everyone, false, true},
		{"cut off from DataNodes", serverNames(c.DataNodes), true, true},
		{"cut off from NameNodes", serverNames(c.NameNodes), true, true},
	}
	if slices.Equal(c.nameNodes, []*server{s}) {
		shapes = shapes[:len(shapes)-1]
	}
	shape := shapes[rng.IntN(len(shapes))]
	var links []process.Link
	for _, peer := range shape.peers {
		if shape.in && peer != s.Name {
			links = append(links, process.Link{From: peer, To: s.Name})
		}
		if shape.out && peer != s.Name {
			links = append(links, process.Link{From: s.Name, To: peer})
		}
	}
	restore := c.proxy.Cut(links...)
	return activeFault{shape.description, func(context.Context) error {
		restore()
		return nil
	}}
}

func serverNames(servers []*process.Server) (names []string) {
	for _, s := range servers {
		names = append(names, s.Name)
	}
	return names
}

// removeDisk takes a disk away from a running DataNode. Ending the returned fault installs an empty
// replacement disk.
func (c *cluster) removeDisk(s *server, disk string) (activeFault, error) {
	removed := disk + ".removed"
	replace := func(ctx context.Context) error {
		if c.scheme.usesRAIDArrays() {
			admin := c.newRAIDAdminClient(s)
			defer admin.Close()
			_, err := admin.ArrayReplace(ctx, &control.ArrayReplaceRequest{Old: disk, New: disk})
			if err != nil {
				return clusterFailure{fmt.Errorf("%s can't replace its disk: %w", s.Name, err)}
			}
			return os.RemoveAll(removed)
		}
		s.Kill()
		if err := os.RemoveAll(removed); err != nil {
			return err
		}
		return s.Start("run")
	}
	return activeFault{filepath.Base(disk) + " lost", replace}, os.Rename(disk, removed)
}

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

// injectFault starts the planned fault on victim.
func (c *cluster) injectFault(planned fault, victim *server) (activeFault, error) {
	rng := rand.New(rand.NewPCG(planned.seed, 0))
	restart := func(context.Context) error { return victim.Start("run") }

	switch planned.kind {
	case kill:
		victim.Kill()
		return activeFault{"kill -9", restart}, nil
	case pause:
		return activeFault{"SIGSTOP", func(context.Context) error { return victim.Resume() }}, victim.Pause()
	case partition:
		return c.partition(victim, rng), nil
	case corruption:
		return c.corruptDisk(victim, rng)
	case diskLoss:
		return c.removeDisk(victim, victim.disks[rng.IntN(len(victim.disks))])
	case nodeLoss:
		victim.Kill()
		return activeFault{"lost with all disks", restart}, os.RemoveAll(victim.Dir)
	}
	return activeFault{}, fmt.Errorf("unknown fault %q", planned.kind)
}

// partition starts a random network partition. It cuts victim off from all hosts (in one or both
// directions), from the DataNodes, or from the NameNodes.
func (c *cluster) partition(victim *server, rng *rand.Rand) activeFault {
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

	// The last shape would cut no link if the victim is the only NameNode.
	if slices.Equal(c.nameNodes, []*server{victim}) {
		shapes = shapes[:len(shapes)-1]
	}
	shape := shapes[rng.IntN(len(shapes))]

	var links []process.Link
	for _, peer := range shape.peers {
		if shape.in && peer != victim.Name {
			links = append(links, process.Link{From: peer, To: victim.Name})
		}
		if shape.out && peer != victim.Name {
			links = append(links, process.Link{From: victim.Name, To: peer})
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
func (c *cluster) removeDisk(dn *server, disk string) (activeFault, error) {
	removed := disk + ".removed"
	replace := func(ctx context.Context) error {
		if c.scheme.usesRAIDArrays() {
			admin := c.newRAIDAdminClient(dn)
			defer admin.Close()
			_, err := admin.ArrayReplace(ctx, &control.ArrayReplaceRequest{Old: disk, New: disk})
			if err != nil {
				return clusterFailure{fmt.Errorf("%s can't replace its disk: %w", dn.Name, err)}
			}
			return os.RemoveAll(removed)
		}

		dn.Kill()
		if err := os.RemoveAll(removed); err != nil {
			return err
		}
		return dn.Start("run")
	}

	return activeFault{filepath.Base(disk) + " lost", replace}, os.Rename(disk, removed)
}

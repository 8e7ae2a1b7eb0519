package nnconfig

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"redoubt/dfs"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/blockmanager"
)

// configureRackLookupFromTable makes the NameNode look up racks in a host-to-rack table file. The
// file is reread when it changes, so that DataNodes can be added without a restart.
func configureRackLookupFromTable(c *namenode.Config, file string) error {
	if file == "" {
		return nil
	}

	var mu sync.Mutex // mu guards the rack table and its modTime
	table := namenode.NewHostTable[string](nil, nil)
	var modTime time.Time
	reload := func() error {
		info, err := os.Stat(file)
		if err != nil || info.ModTime().Equal(modTime) {
			return err
		}

		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		fresh, err := blockmanager.ParseRackTable(data)
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		table = namenode.NewHostTable(fresh, namenode.ResolveDNS)
		modTime = info.ModTime()
		return nil
	}

	log := c.Log
	c.Topology = func(dataNode dfs.DataNodeID) string {
		mu.Lock()
		defer mu.Unlock()

		if err := reload(); err != nil {
			log.Warn("cannot reload the rack table; keeping the previous one", "err", err)
		}
		if racks := table.Lookup(dataNode); len(racks) > 0 {
			return racks[0]
		}
		return blockmanager.DefaultRack
	}
	return reload()
}

// configureRackLookupFromScript resolves DataNodes' racks with a topology script, and caches them
// by address.
func configureRackLookupFromScript(c *namenode.Config, script string) error {
	if script == "" {
		return nil
	}

	log := c.Log
	// Only warn if the topology script is missing. It is tried again whenever a DataNode registers.
	if _, err := exec.LookPath(script); err != nil && log != nil {
		log.Warn("cannot run net.topology.script.file.name; DataNodes get the default rack until it works",
			"err", err)
	}

	var cache sync.Map // caches the rack of each address
	c.Topology = func(dataNode dfs.DataNodeID) string {
		if rack, ok := cache.Load(dataNode.IP); ok {
			return rack.(string)
		}

		out, err := exec.Command(script, dataNode.IP).Output()
		var rack string
		if err == nil {
			rack, err = blockmanager.NormalizeRackName(strings.TrimSpace(string(out)))
		}
		if err != nil {
			log.Warn("the topology script returned no rack; using the default rack",
				"script", script, "address", dataNode.IP, "output", string(out), "err", err)
			return ""
		}

		cache.Store(dataNode.IP, rack)
		return rack
	}
	return nil
}

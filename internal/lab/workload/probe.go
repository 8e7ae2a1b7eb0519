package workload

import (
	"context"
	"path"
	"sync"
	"time"

	"redoubt/client"
	"redoubt/dfs"
)

// probeTimeout is how long the check for stale reads waits for a NameNode. It is long, because a
// paused leader is most likely to serve a stale read just after it resumes.
const probeTimeout = 30 * time.Second

// probeForStaleReads creates a marker directory, and then asks every NameNode about it through a
// client that never fails over. A NameNode may refuse to answer, but must not deny that the marker
// exists.
func (r *opRun) probeForStaleReads(ctx context.Context) error {
	if err := r.openClientPerNameNode(); err != nil {
		return err
	}

	dir := r.pickDir()
	marker := path.Join(dir.Path, markersDir, r.w.newUniqueName())
	r.setResultPath(dir, marker)
	if err := r.w.createMarkerDir(ctx, r.client, marker); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	var probes sync.WaitGroup
	for _, pinned := range r.pinned {
		choice := r.rng.IntN(4)
		child := path.Join(marker, r.w.newUniqueName())
		probes.Go(func() {
			var err error
			switch choice {
			case 0, 1:
				_, err = pinned.Stat(ctx, marker)
			case 2:
				_, err = pinned.List(ctx, marker)
			case 3:
				err = r.w.createMarkerDir(ctx, pinned, child)
			}
			if dfs.Is(err, dfs.NotFound) {
				r.w.recordViolation(newViolation(NotLinearizable, marker,
					"NameNode %s denies its acknowledged creation: %v", pinned.NameNodes()[0], err))
			}
		})
	}
	probes.Wait()
	return nil
}

func (s *session) openClientPerNameNode() error {
	for _, addr := range s.cfg.NameNodes[len(s.pinned):] {
		cfg := s.cfg
		cfg.NameNodes = []string{addr}
		cfg.RetryTimeout = -1
		c, err := client.Open(cfg)
		if err != nil {
			return err
		}
		s.pinned = append(s.pinned, c)
	}
	return nil
}

// createMarkerDir creates a directory, which Verify expects to find if the call is acknowledged.
func (w *Workload) createMarkerDir(ctx context.Context, c *client.Client, marker string) error {
	if err := c.Mkdirs(ctx, marker, client.MkdirsOptions{NoParents: true}); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.markers = append(w.markers, marker)
	return nil
}

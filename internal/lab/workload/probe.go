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

// probeNameNodes creates a marker directory, and then asks every NameNode about it through a client
// that never fails over. A NameNode may refuse to answer, but must not deny that the marker exists.
func (r *opRun) probeNameNodes(ctx context.Context) error {
	if err := r.openPinnedClients(); err != nil {
		return err
	}
	dir := r.pickDir()
	marker := path.Join(dir.Path, markersDir, r.w.newName())
	r.setSubject(dir, marker)
	if err := r.w.createMarker(ctx, r.client, marker); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var probes sync.WaitGroup
	for _, c := range r.pinned {
		choice := r.rng.IntN(4)
		child := path.Join(marker, r.w.newName())
		probes.Go(func() {
			var err error
			switch choice {
			case 0, 1:
				_, err = c.Stat(ctx, marker)
			case 2:
				_, err = c.List(ctx, marker)
			case 3:
				err = r.w.createMarker(ctx, c, child)
			}
			if dfs.Is(err, dfs.NotFound) {
				r.w.report(newViolation(NotLinearizable, marker,
					"NameNode %s denies its acknowledged creation: %v", c.NameNodes()[0], err))
			}
		})
	}
	probes.Wait()
	return nil
}

func (s *session) openPinnedClients() error {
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

// createMarker creates a directory, which Verify expects to find if the call is acknowledged.
func (w *Workload) createMarker(ctx context.Context, c *client.Client, marker string) error {
	if _, err := c.Mkdirs(ctx, marker, 0o755, false); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.markers = append(w.markers, marker)
	return nil
}

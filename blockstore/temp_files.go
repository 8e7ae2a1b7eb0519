package blockstore

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
)

// tempFiles tracks the temporary files that failed writes may have left on a volume. The fault that
// fails a write often fails its cleanup too, and the volume may then stay in service indefinitely.
type tempFiles struct {
	inUse sync.RWMutex // held for reading while a temporary file is in use

	mu       sync.Mutex
	cleanups map[string]func() error // by file name, so that repeated failures add nothing
}

// use calls write, which uses a temporary file. If it fails, removeLeftovers will call cleanup.
func (t *tempFiles) use(name string, write, cleanup func() error) error {
	t.inUse.RLock()
	defer t.inUse.RUnlock()

	err := write()
	if err != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.cleanups == nil {
			t.cleanups = map[string]func() error{}
		}
		t.cleanups[name] = cleanup
	}
	return err
}

func (t *tempFiles) hasLeftovers() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.cleanups) > 0
}

// removeLeftovers runs the cleanups, and keeps those that fail. It does nothing while a temporary
// file is in use, because a cleanup could mistake it for a leftover.
func (t *tempFiles) removeLeftovers() (errs error) {
	if !t.inUse.TryLock() {
		return nil
	}
	defer t.inUse.Unlock()

	t.mu.Lock()
	cleanups := maps.Clone(t.cleanups)
	t.mu.Unlock()

	for _, name := range slices.Sorted(maps.Keys(cleanups)) {
		if err := cleanups[name](); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = errors.Join(errs, err)
			continue
		}
		t.mu.Lock()
		delete(t.cleanups, name)
		t.mu.Unlock()
	}
	return errs
}

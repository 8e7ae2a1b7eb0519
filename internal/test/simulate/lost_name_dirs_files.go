package simulate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/client"
	"redoubt/dfs"
	"redoubt/internal/backoff"
	"redoubt/internal/protocol"
)

// fileHistory changes files shortly before the name directories are lost, and checks them after the
// restore. Package workload cannot do that, because it expects every acknowledged edit to survive.
type fileHistory struct {
	cluster *Cluster
	client  *client.Client

	mu sync.Mutex
	// versions holds the contents that each path has had or was about to get, the oldest first.
	versions map[string][][]byte
	// changedUntil holds the blocks of reopened files, which DataNodes change in place. It maps each
	// to a transaction that follows the change. Only a restore that ends earlier may lose the block.
	changedUntil map[dfs.BlockID]dfs.TxID
}

// listClosedFiles returns the closed files, including those in snapshots.
func (h *fileHistory) listClosedFiles(ctx context.Context) (files []*protocol.FileHealth, err error) {
	err = walkFiles(ctx, h.cluster.NameNode(), func(f *protocol.FileHealth) {
		if f.Type == dfs.TypeFile && !f.Open {
			files = append(files, f)
		}
	})
	return files, err
}

func (h *fileHistory) readFile(ctx context.Context, path string) ([]byte, error) {
	f, err := h.client.Open(ctx, path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

// readAll begins the history with the current contents of all closed files.
func (h *fileHistory) readAll(ctx context.Context) error {
	h.versions, h.changedUntil = map[string][][]byte{}, map[dfs.BlockID]dfs.TxID{}
	files, err := h.listClosedFiles(ctx)
	for _, f := range files {
		data, readErr := h.readFile(ctx, f.Path)
		h.versions[f.Path], err = [][]byte{data}, errors.Join(err, readErr)
	}
	return err
}

// startChanges lets a few clients change the files until stop is called. Each has its own paths.
func (h *fileHistory) startChanges(ctx context.Context, in *injection) (stop func()) {
	const clients = 3
	var paths [clients][]string
	for i, path := range slices.Sorted(maps.Keys(h.versions)) {
		if !strings.Contains(path, "/.snapshot/") {
			paths[i%clients] = append(paths[i%clients], path)
		}
	}

	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, own := range paths {
		rng := rand.New(rand.NewPCG(uint64(in.randomInt(1<<30)), 0))
		running.Go(func() {
			for len(own) > 0 && backoff.Sleep(ctx, time.Duration(rng.IntN(600))*time.Millisecond) == nil {
				path := randomChoice(rng, own...)
				if err := h.changeFile(ctx, rng, path); err != nil { // its contents are now uncertain
					h.cluster.log.Info("PLAN: a change has failed", "path", path, "err", err)
					own = cloneWithout(own, path)
				}
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// changeFile replaces, deletes, extends or truncates a file, or creates it if it has been deleted.
func (h *fileHistory) changeFile(ctx context.Context, rng *rand.Rand, path string) error {
	cl, nn := h.client, h.cluster.NameNode()
	if nn == nil {
		return errors.New("the NameNode is gone")
	}
	var old *protocol.FileHealth
	err := nn.FsckTree(ctx, fsckCaller, path, func(f *protocol.FileHealth) error {
		old = f
		return nil
	})
	if err != nil && !dfs.Is(err, dfs.NotFound) {
		return err
	}

	data := make([]byte, 1+rng.IntN(2*BlockSize))
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	options := client.CreateOptions{Overwrite: true}
	if old == nil {
		h.addVersion(path, func([]byte) []byte { return data })
		return cl.WriteFile(ctx, path, data, options)
	}

	kind := randomChoice(rng, "replace", "overwrite", "delete", "append", "truncate")
	if old.ECPolicy != nil || old.Length == 0 {
		kind = randomChoice(rng, "replace", "overwrite", "delete")
	}
	h.cluster.log.Info("PLAN: changing a file", "kind", kind, "path", path, "txid", nn.LastTxID())

	reopens := kind == "append" || kind == "truncate"
	if reopens {
		h.markChanged(old, math.MaxInt64)
	}

	switch kind {
	case "replace":
		h.addVersion(path, func([]byte) []byte { return data })
		err = h.replaceFile(ctx, path, data)
	case "overwrite":
		h.addVersion(path, func([]byte) []byte { return data })
		err = cl.WriteFile(ctx, path, data, options)
	case "delete":
		_, err = cl.Delete(ctx, path, false)
	case "append":
		h.addVersion(path, func(last []byte) []byte { return slices.Concat(last, data) })
		err = h.appendToFile(ctx, path, data)
	case "truncate":
		length := rng.Int64N(old.Length)
		h.addVersion(path, func(last []byte) []byte { return last[:length] })
		err = h.truncateFile(ctx, path, length)
	}

	if reopens && err == nil {
		h.markChanged(old, nn.LastTxID())
	}
	return err
}

// replaceFile writes a temporary file and renames it, as "put -f" does.
func (h *fileHistory) replaceFile(ctx context.Context, path string, data []byte) error {
	temp := path + "._COPYING_"
	if err := h.client.WriteFile(ctx, temp, data, client.CreateOptions{Overwrite: true}); err != nil {
		return err
	}
	return h.client.Rename(ctx, temp, path, client.RenameOptions{Overwrite: true})
}

func (h *fileHistory) appendToFile(ctx context.Context, path string, data []byte) error {
	w, err := h.client.Append(ctx, path, client.AppendOptions{})
	if err != nil {
		return err
	}
	_, err = w.Write(data)
	return errors.Join(err, w.Close())
}

// truncateFile shortens a file, and waits for the recovery of its last block.
func (h *fileHistory) truncateFile(ctx context.Context, path string, length int64) error {
	isClosed, err := h.client.Truncate(ctx, path, length)
	for err == nil && !isClosed {
		time.Sleep(100 * time.Millisecond)
		isClosed, err = h.client.IsFileClosed(ctx, path)
	}
	return err
}

// addVersion records the next contents of a path, which derive computes from the last ones.
func (h *fileHistory) addVersion(path string, derive func(last []byte) []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	versions := h.versions[path]
	h.versions[path] = append(versions, derive(versions[len(versions)-1]))
}

func (h *fileHistory) markChanged(f *protocol.FileHealth, until dfs.TxID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, b := range f.Blocks {
		h.changedUntil[b.ID] = until
	}
}

// verify checks that each closed file has one whole version, after a restore up to the given
// transaction. The history then begins again with the files that could be read.
func (h *fileHistory) verify(ctx context.Context, restored dfs.TxID) error {
	files, err := h.listClosedFiles(ctx)
	if err != nil {
		return err
	}

	var errs []error
	survivors := map[string][][]byte{}
	for _, f := range files {
		versions := h.versions[f.Path]
		if versions == nil { // a temporary file, or one that an earlier loss has left open or incomplete
			continue
		}
		wasChangedLater := slices.ContainsFunc(f.Blocks, func(b protocol.BlockHealth) bool {
			return h.changedUntil[b.ID] > restored
		})

		data, err := h.readFile(ctx, f.Path)
		switch {
		case err != nil && !wasChangedLater:
			errs = append(errs, fmt.Errorf("a closed file is unreadable after the restore; %s: %w", f.Path, err))
		case err != nil:
		case !slices.ContainsFunc(versions, func(v []byte) bool { return bytes.Equal(v, data) }):
			errs = append(errs, fmt.Errorf("a closed file has wrong bytes after the restore; %s has %d bytes that "+
				"match none of its %d versions", f.Path, len(data), len(versions)))
		default:
			survivors[f.Path] = [][]byte{data}
		}
	}

	h.versions, h.changedUntil = survivors, map[dfs.BlockID]dfs.TxID{}
	return errors.Join(errs...)
}

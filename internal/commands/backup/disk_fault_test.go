package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/test/faultfs"
	"redoubt/internal/test/long"
	"redoubt/vfs"
)

// TestCommandsSurviveEachDiskError fails each operation on the backup disk once, for each
// subcommand. The command either returns that error or completes all its work. A retry without
// faults succeeds, and every backup is intact.
func TestCommandsSurviveEachDiskError(t *testing.T) {
	t.Parallel()
	r := newTestCluster(t)
	for i := range 3 {
		r.writeFile(t, fmt.Sprint("/d/", i), strings.Repeat("x", 5*i))
	}
	r.writeFile(t, "/d/large", strings.Repeat("y", 50))
	quiet := func(string, ...any) {}
	create := func(ctx context.Context, s store) error {
		b := newBackupCreator(r.c, s, backupMetadata{Path: "/d"}, 3, 4*20)
		b.logf = quiet
		return b.run(ctx)
	}
	newest := func(ctx context.Context, s store) (*storedBackup, error) {
		names, err := listBackups(ctx, s)
		if err != nil || len(names) == 0 {
			return nil, err
		}
		return openBackup(ctx, s, names[len(names)-1])
	}
	restores, step := 0, long.CaseCount(3, 1)
	if testing.Short() { // inject fewer faults in -short mode, which is used with -race
		step = 7
	}
	for _, x := range []struct {
		name            string
		existingBackups int // number of existing backups
		do              func(ctx context.Context, s store) error
	}{
		{"create", 0, create},
		{"create another", 1, create},
		{"verify", 1, func(ctx context.Context, s store) error {
			names, err := listBackups(ctx, s)
			if err != nil {
				return err
			}
			v := &verifier{s: s, workers: 1, logf: quiet}
			if err = v.run(ctx, names); err == nil && len(v.corruptBlobs)+v.corruptParts > 0 {
				// The verifier logs an injected disk error without returning it, so return it here.
				err = syscall.EIO
			}
			return err
		}},
		{"restore", 1, func(ctx context.Context, s store) error {
			p, err := newest(ctx, s)
			if err != nil {
				return err
			}
			restores++
			back := &restorer{c: r.c, p: p, subtree: "/d", dest: fmt.Sprint("/back", restores), workers: 1, logf: quiet}
			if err = back.run(ctx); err == nil && back.failed.Load() > 0 {
				// The restorer logs an injected disk error without returning it, so return it here.
				err = syscall.EIO
			}
			if err == nil {
				require.EqualValues(t, 4, back.files.Load())
			}
			return err
		}},
		{"delete", 2, func(ctx context.Context, s store) error {
			p, err := newest(ctx, s)
			if err == nil && p != nil {
				_, err = deleteBackup(ctx, s, p.name)
			}
			return err
		}},
	} {
		t.Run(x.name, func(t *testing.T) {
			for at, ended := 0, false; !ended; at += step {
				disk := faultfs.New(vfs.NewMem())
				s := &localStore{disk, "/b"}
				for range x.existingBackups {
					require.NoError(t, create(t.Context(), s))
				}
				disk.SetHook(faultfs.FailAt(disk.OpCount()+at, false))
				before := disk.OpCount()
				err := x.do(t.Context(), s)
				ended = disk.OpCount() <= before+at
				require.True(t, err == nil || !ended && errors.Is(err, syscall.EIO), "operation %d: %v", at, err)
				disk.SetHook(nil)
				require.NoError(t, x.do(t.Context(), s), "after operation %d", at)
				names, err := listBackups(t.Context(), s)
				require.NoError(t, err)
				require.NoError(t, (&verifier{s: s, workers: 1, logf: t.Errorf}).run(t.Context(), names), "after operation %d", at)
			}
		})
	}
}

package damage

import (
	"encoding/binary"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore/array"
	_ "redoubt/internal/test/hermetic"
	"redoubt/vfs"
)

// eventRecorder collects the events that an array reports.
type eventRecorder struct {
	mu    sync.Mutex
	lines []string
}

func (e *eventRecorder) add(ev array.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.lines = append(e.lines, ev.String())
}

func openRAID5Array(fs vfs.FS, e *eventRecorder) (*array.Array, error) {
	return array.Open(array.Config{FS: fs, Unit: 512, OnEvent: e.add,
		Members: []array.Member{{Dir: "/m0"}, {Dir: "/m1"}, {Dir: "/m2"}}})
}

var diskDirs = []string{"/m0", "/m1", "/m2"}

// corruptDiskThenReadReplicas corrupts a file on one disk, opens the array and a block store on it,
// and reads every replica.
func (vf *volumeFixture) corruptDiskThenReadReplicas(t *testing.T, target targetFile, d corruption) (outcome, string) {
	mem := vf.current.toMemFS(t)
	d.apply(t, mem)
	mem.SyncAll()
	e := new(eventRecorder)
	a, err := openRAID5Array(mem, e)
	if err != nil {
		if !strings.Contains(err.Error(), "/m") {
			return vague, err.Error()
		}
		return refused, err.Error()
	}
	w := new(storeReports)
	s, err := openStore(a, w)
	if err != nil {
		require.NoError(t, a.Close())
		if !strings.Contains(err.Error(), "/v/current") {
			return vague, err.Error()
		}
		return refused, err.Error() // reads fail only if two of the array's disks are corrupt
	}
	o, reason := vf.readAndClassifyOutcome(t, s, w)
	rep, err := a.Verify(t.Context())
	require.NoError(t, err)
	require.NoError(t, a.Close())
	if o != harmless {
		return o, reason
	}
	if len(rep.Corrupt) > 0 {
		return silent, fmt.Sprint("bytes were given out, and are damaged: ", rep.Corrupt)
	}
	if len(e.lines) == 0 && rep.Repaired == 0 {
		return harmless, ""
	}
	return repaired, fmt.Sprint(e.lines, rep.Repaired)
}

// filesOnFirstArrayDisk returns the files to corrupt on the RAID-5 array's first disk.
func (vf *volumeFixture) filesOnFirstArrayDisk() (list []targetFile) {
	var units, logs []string
	for name := range vf.current {
		switch {
		case strings.HasPrefix(name, "/m0/o/") && !strings.HasSuffix(name, "/"):
			units = append(units, name)
		case strings.HasPrefix(name, "/m0/meta/log."):
			logs = append(logs, name)
		}
	}
	slices.Sort(units)
	slices.Sort(logs)
	older := func(name string) (all [][]byte) {
		for _, f := range vf.earlier {
			if b, ok := f[name]; ok {
				all = append(all, b)
			}
		}
		return all
	}
	list = []targetFile{
		{kind: "array superblock", name: "/m0/array", siblings: []string{"/m1/array"}, olderVersions: older("/m0/array")},
		{kind: "array ballast", name: "/m0/meta/ballast"},
		{kind: "array lock", name: "/m0/in_use.lock"},
	}
	for _, name := range logs {
		b, marks := vf.current[name], []int{0}
		for p := 0; p+32 <= len(b) && string(b[p:p+4]) == "RLOG"; marks = append(marks, p) {
			p += 32 + int(binary.BigEndian.Uint32(b[p+4:]))
		}
		list = append(list, targetFile{kind: "array log", name: name, recordOffsets: marks, siblings: []string{"/m1/meta/" + path.Base(name)},
			olderVersions: older(name), duplicateName: "/m0/meta/log.ffff"})
	}
	for i, name := range units {
		marks := []int{0}
		for p := 544; p < len(vf.current[name]); p += 544 {
			marks = append(marks, p)
		}
		v := targetFile{
			kind:          "array units",
			name:          name,
			recordOffsets: append(marks, len(vf.current[name])),
			olderVersions: older(name),
			duplicateName: "/m0/o/0/fff",
		}
		if i > 0 {
			v.siblings = units[i-1 : i]
		}
		list = append(list, v)
	}
	return list
}

// TestRAID5ArraySurvivesCorruptionOfOneDisk corrupts each file on one disk of a RAID-5 array. The
// other disks suffice to recover all data.
func TestRAID5ArraySurvivesCorruptionOfOneDisk(t *testing.T) {
	mem := vfs.NewMem()
	a, err := openRAID5Array(mem, new(eventRecorder))
	require.NoError(t, err)
	r := newVolumeFixture(t, mem, a, diskDirs...)
	require.NoError(t, a.Close())
	tb := newResultTable()
	for _, v := range r.filesOnFirstArrayDisk() {
		if len(r.current[v.name]) == 0 && v.kind == "array units" {
			continue
		}
		for _, d := range v.allCorruptions(r.current) {
			o, reason := r.corruptDiskThenReadReplicas(t, v, d)
			tb.add(1, v.kind, d.class, o)
			allowed := []outcome{harmless, repaired}
			if v.kind == "array superblock" && d.class == "swapped" {
				allowed = []outcome{refused} // this corrupts two disks
			}
			checkOutcome(t, v.name+", "+d.description, o, reason, allowed...)
		}
	}
	tb.print(t)
}

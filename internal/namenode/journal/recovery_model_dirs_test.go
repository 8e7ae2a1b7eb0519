package journal

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unique"

	"redoubt/editlog"
	"redoubt/fsimage"
	"redoubt/internal/test/faultfs"
	"redoubt/vfs"

	"github.com/stretchr/testify/require"
)

// This file gives the recovery model its name directories. They hold real files, which the real
// scanner describes and the real executor changes. Each result is computed once and then reused.

const modelDir = "/d"

// modelDirs are the model's directories. They share a path, as each is on a disk of its own.
var modelDirs = [3]*nameDir{
	newNameDir(modelDir, roleImagesAndLog), newNameDir(modelDir, roleImagesAndLog), newNameDir(modelDir, roleImagesAndLog),
}

// dirFiles holds the contents of a directory's files by name, without temporary and quarantined
// ones.
type dirFiles map[string]unique.Handle[string]

// badSectorMark ends the content of a file that cannot be read; see newFaultyFS.
const badSectorMark = "a bad sector"

// newFaultyFS returns a view of disk in which every read of a marked file fails. onOtherOp, if not
// nil, is called before all other operations.
func newFaultyFS(disk *vfs.Mem, onOtherOp func(faultfs.Op)) *faultfs.FS {
	fs := faultfs.New(disk)
	fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
		if op.Kind == faultfs.Read {
			content, _ := vfs.ReadFile(disk, op.Name, 1<<20) // the file may have been renamed
			return strings.HasSuffix(string(content), badSectorMark)
		}
		if onOtherOp != nil {
			onOtherOp(op)
		}
		return false
	}))
	return fs
}

// dirState is an immutable state of a name directory. Equal states are the same pointer.
type dirState struct {
	files   dirFiles
	durable *dirState           // what a power failure leaves; differs only after a failed sync
	scans   [3]*dirScan         // the description, with every file verified, as each of modelDirs
	records map[string][]uint64 // the readable edits of each image and segment
	damage  []dirDamage
}

func (d *dirState) String() string {
	var parts []string
	s := d.scans[0]
	for _, image := range s.images {
		parts = append(parts, fmt.Sprintf("image %d (%v)", image.TxID, image.readErr))
	}
	for _, c := range s.segments {
		name := strings.ReplaceAll(c.Name, "000000000000000000", "")
		parts = append(parts, fmt.Sprintf("%s %v of epoch %d (%v)", name, d.records[c.Name], startupCountOfEpoch(c.epoch), c.readErr))
	}
	if s.mark != nil {
		parts = append(parts, fmt.Sprintf("watermark %d of epoch %d", s.mark.durable, startupCountOfEpoch(s.mark.lastEpoch())))
	}
	if s.hardState != nil {
		parts = append(parts, fmt.Sprint("vote ", s.hardState.sequence))
	}
	if d.durable != d {
		parts = append(parts, "unsynced")
	}
	return "[" + strings.ReplaceAll(strings.Join(parts, ", "), " (<nil>)", "") + "]"
}

func (s *recoveryStep) String() string {
	names := []string{"begin copy", "remove leftovers", "record epoch", "quarantine", "copy", "sync", "finish copy", "finalize",
		"salvage", "write VERSION", "write the first image"}
	return strings.TrimSpace(names[s.action]+" "+s.name) + ";"
}

// dirStates creates the states of name directories.
type dirStates struct {
	t       *testing.T
	ids     map[unique.Handle[string]]int
	states  map[string]*dirState
	results map[stepKey]*stepResult
}

func newDirStates(t *testing.T) *dirStates {
	return &dirStates{t, make(map[unique.Handle[string]]int), make(map[string]*dirState), make(map[stepKey]*stepResult)}
}

func (m *dirStates) check(err error) {
	if err != nil {
		require.NoError(m.t, err)
	}
}

func (m *dirStates) readFiles(disk vfs.FS) dirFiles {
	files := make(dirFiles)
	entries, err := disk.ReadDir(modelDirs[0].cur)
	m.check(err)
	for _, e := range entries {
		if !strings.Contains(e.Name, ".") {
			b, err := vfs.ReadFile(disk, path.Join(modelDirs[0].cur, e.Name), 1<<20)
			m.check(err)
			files[e.Name] = unique.Make(string(b))
		}
	}
	return files
}

// newDisk returns a disk with name directories in the given states.
func (m *dirStates) newDisk(dirs map[string]*dirState) *vfs.Mem {
	disk := vfs.NewMem()
	write := func(f vfs.File, err error, content string) vfs.File {
		m.check(err)
		_, err = f.WriteAt([]byte(content), 0)
		m.check(err)
		return f
	}
	for dir, state := range dirs {
		m.check(disk.MkdirAll(path.Join(dir, currentDir)))
		for name, content := range state.durable.files {
			f, err := disk.Create(path.Join(dir, currentDir, name))
			m.check(write(f, err, content.Value()).Close())
		}
	}
	disk.SyncAll()
	for dir, state := range dirs {
		for name, content := range state.files {
			if content != state.durable.files[name] {
				fs := faultfs.New(disk)
				f, err := fs.OpenWrite(path.Join(dir, currentDir, name))
				write(f, err, content.Value())
				fs.SetHook(func(faultfs.Op) faultfs.Fault { return faultfs.Fault{Err: syscall.EIO, DropData: true} })
				require.Error(m.t, f.Sync())
			}
		}
	}
	return disk
}

// findState returns the state with the given files. durable is nil if they are all synced.
func (m *dirStates) findState(files dirFiles, durable *dirState) *dirState {
	if durable != nil && maps.Equal(files, durable.files) {
		return durable
	}
	key := fmt.Appendf(nil, "%p", durable)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		m.ids[files[name]] = cmp.Or(m.ids[files[name]], len(m.ids)+1)
		key = binary.AppendUvarint(append(key, name...), uint64(m.ids[files[name]]))
	}
	if d := m.states[string(key)]; d != nil {
		return d
	}
	d := &dirState{files: files, records: make(map[string][]uint64)}
	d.durable, m.states[string(key)] = cmp.Or(durable, d), d
	disk := newFaultyFS(m.newDisk(map[string]*dirState{modelDir: d}), nil)
	s, err := scanDir(disk, modelDirs[0])
	m.check(err)
	inspectDir(disk, s)
	for i, dir := range modelDirs {
		d.scans[i] = s.clone()
		d.scans[i].dir, d.scans[i].images = dir, nil
		for _, image := range s.images {
			d.scans[i].images = append(d.scans[i].images, &imageCopy{Image: image.Image, dir: dir, readErr: image.readErr})
		}
		for _, c := range d.scans[i].segments {
			c.dir = dir
		}
	}
	for _, image := range s.images {
		if r, err := fsimage.Open(disk, s.dir.cur, image.Name, nil); err == nil && image.readErr == nil && image.TxID > 0 {
			machine := newListMachine()
			m.check(machine.Restore(r))
			d.records[image.Name] = machine.list
		}
	}
	for _, c := range s.segments {
		r, err := editlog.OpenReader(disk, s.dir.cur, c.Segment, nil)
		for err == nil {
			var recs *editlog.Records
			if recs, err = r.Next(); err == nil {
				for _, rec := range recs.All() {
					d.records[c.Name] = append(d.records[c.Name], binary.BigEndian.Uint64(rec))
				}
			}
		}
	}
	return d
}

// readPlannedEdits returns the edits in the files that a plan has chosen.
func readPlannedEdits(dirs [3]*dirState, p *recoveryPlan) []uint64 {
	var edits []uint64
	if p.image.dir != nil { // otherwise it is the empty image, which a repair writes again
		edits = slices.Clone(dirs[slices.Index(modelDirs[:], p.image.dir)].records[p.image.Name])
	}
	for _, c := range p.log {
		records := dirs[slices.Index(modelDirs[:], c.dir)].records[c.Name]
		edits = append(edits, records[len(edits)+1-int(c.First):c.last+1-c.First]...)
	}
	return edits
}

// dirDamage is a fault of one directory.
type dirDamage struct {
	name    string
	removes bool
	// needsOperator is set if the fault alone may keep the NameNode from starting.
	needsOperator bool
	result        *dirState
}

// listDamage returns the faults that a directory can suffer: it is replaced by a blank one, or an
// image, a segment or the watermark is removed, corrupted or made unreadable. VERSION is removed or
// made unreadable, but only while other files name the cluster.
func (m *dirStates) listDamage(d *dirState) []dirDamage {
	if d.damage != nil || d.scans[0].blank {
		return d.damage
	}

	d.damage = []dirDamage{{name: "is replaced", removes: true, result: m.findState(dirFiles{}, nil)}}
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		if name == hardStateFile || d.scans[0].versionErr != nil {
			continue
		}
		if name == versionFile && len(d.records) == 0 {
			continue
		}

		files := maps.Clone(d.files)
		delete(files, name)
		d.damage = append(d.damage, dirDamage{"loses " + name, true, name == versionFile, m.findState(files, nil)})

		files = maps.Clone(d.files)
		intact := files[name].Value()
		files[name] = unique.Make(intact[:len(intact)-len(badSectorMark)] + badSectorMark)
		d.damage = append(d.damage, dirDamage{"cannot read " + name, false, true, m.findState(files, nil)})
		if name == versionFile {
			continue
		}

		corruptions := [][]int{{30}} // the header of an image or a segment
		if _, ok := editlog.ParseSegmentName(name); ok && len(d.records[name]) > 0 {
			corruptions = append(corruptions, []int{512 + 50}) // the first batch
		} else if name == watermarkFile {
			corruptions = [][]int{{30, watermarkSlotSize + 30}}
		}
		for _, offsets := range corruptions {
			files, content := maps.Clone(d.files), []byte(d.files[name].Value())
			for _, offset := range offsets {
				content[offset] = 0xee
			}
			files[name] = unique.Make(string(content))
			d.damage = append(d.damage, dirDamage{fmt.Sprint("has ", name, " corrupted at ", offsets), false, false, m.findState(files, nil)})
		}
	}
	return d.damage
}

// stepKey holds all that the result of a step depends on.
type stepKey struct {
	dir     *dirState
	step    recoveryStep
	segment segmentCopy
	input   unique.Handle[string] // the file that is copied, or the watermark and hard state
}

type stepResult struct {
	done *dirState
	cuts []*dirState // what a power failure during the step can leave
	err  error
}

// runStep runs a step with the real executor. If withCuts is set, it also cuts the power before
// each of the step's I/O operations.
func (m *dirStates) runStep(dirs [3]*dirState, p *recoveryPlan, step recoveryStep, withCuts bool) *stepResult {
	before := dirs[slices.Index(modelDirs[:], step.dir)]
	if step.action == stepRemoveLeftovers {
		return &stepResult{done: before} // the states have none
	}
	key := stepKey{dir: before, step: recoveryStep{action: step.action, name: step.name, suffix: step.suffix}}
	source, sourceDir := before, newNameDir("/source", roleImagesAndLog)
	if c := step.segment; c != nil {
		key.segment = segmentCopy{Segment: c.Segment, last: c.last, end: c.end, synced: c.synced, truncated: c.truncated}
	}
	switch step.action {
	case stepCopy:
		source = dirs[slices.Index(modelDirs[:], step.from)]
		key.input, step.from = source.files[step.name], sourceDir
	case stepSalvage:
		source = dirs[slices.Index(modelDirs[:], step.segment.dir)]
		c := *step.segment
		key.input, c.dir, step.segment = source.files[c.Name], sourceDir, &c
	case stepRecordEpoch:
		input := p.mark.appendEncodedSlot(nil, 0, 0)
		if p.hardState != nil {
			input = append(input, p.hardState.text...)
		}
		key.input = unique.Make(string(input))
	}
	if result := m.results[key]; result != nil && (result.cuts != nil || !withCuts) {
		return result
	}
	result := new(stepResult)
	m.results[key] = result
	states := map[string]*dirState{modelDir: before}
	if step.action == stepCopy || step.action == stepSalvage {
		states[sourceDir.path] = source
	}
	disk := m.newDisk(states)
	fs := newFaultyFS(disk, func(op faultfs.Op) {
		if withCuts && (op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir) { // an earlier cut leaves a subset of these changes
			for _, choice := range disk.Choices(6, 1) {
				if cut := m.findState(m.readFiles(disk.CrashClone(choice)), nil); !slices.Contains(result.cuts, cut) {
					result.cuts = append(result.cuts, cut)
				}
			}
		}
	})
	result.err = p.runStep(fs, cluster, step)
	durable := m.findState(m.readFiles(disk.CrashClone(vfs.Choice{})), nil)
	files := m.readFiles(disk)
	if result.err == nil && before.durable == before && !maps.Equal(files, durable.files) {
		m.t.Fatalf("%v is not durable in %v", &step, before)
	}
	result.done = m.findState(files, durable)
	return result
}

// recordedState is a state that a name directory had at some time in a history.
type recordedState struct {
	*dirState
	time  int
	edits []uint64 // the durable edits
	acked []uint64 // those that the watermark shows as acknowledged
	vote  *hardStateRecord
}

// historyRecorder records the states of a name directory while a script runs journals on it.
type historyRecorder struct {
	*dirStates
	disk    *vfs.Mem
	fs      *faultfs.FS
	history []*recordedState
}

// recordHistory returns a blank directory, followed by the distinct states that a script has
// caused.
func (m *dirStates) recordHistory(script func(*historyRecorder)) []*recordedState {
	r := &historyRecorder{dirStates: m, history: []*recordedState{{dirState: m.findState(dirFiles{}, nil)}}}
	r.useDisk(newFormattedFS(m.t, modelDir))
	script(r)
	r.record(m.findState(m.readFiles(r.disk), nil))
	return r.history
}

func (r *historyRecorder) useDisk(disk *vfs.Mem) {
	r.disk, r.fs = disk, faultfs.New(disk)
	r.fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool {
		if op.IsMutation() {
			r.record(r.findState(r.readFiles(disk), nil))
		}
		return false
	}))
}

func (r *historyRecorder) record(d *dirState) {
	if d.String() == r.history[len(r.history)-1].String() {
		return
	}
	p, err := planRecovery(d.durable.scans[:1], 0)
	r.check(err)
	edits, s := readPlannedEdits([3]*dirState{d.durable}, p), d.scans[0]
	r.history = append(r.history, &recordedState{d, len(r.history), edits, edits[:s.mark.durable], s.hardState})
}

// runStandaloneHistory has three runs of the NameNode. The first ends with a batch that is never
// acknowledged, and which the second replaces. The second takes two checkpoints.
func runStandaloneHistory(r *historyRecorder) {
	t := r.t
	j := mustOpen(t, testOptions(r.fs, newListMachine(), modelDir))
	proposeNumberedRecords(t, j, 1, 2)
	synced := cloneDiskAfterKill(r.disk)
	durable := r.findState(r.readFiles(synced), nil)
	r.record(durable)
	r.fs.SetHook(newIOErrorHook(func(op faultfs.Op) bool { return op.Kind == faultfs.Sync }))
	_, _, err := j.Propose(background, encodeNumberRecord(99))
	require.Error(t, err)
	require.Error(t, j.Close())
	r.record(r.findState(r.readFiles(r.disk), durable))
	r.record(r.findState(r.readFiles(r.disk), nil))

	r.useDisk(synced)
	j = mustOpen(t, testOptions(r.fs, newListMachine(), modelDir))
	for n := uint64(3); n <= 4; n++ {
		proposeNumberedRecords(t, j, n, n)
		_, err = j.Checkpoint(background)
		r.check(err)
	}
	r.check(j.Close())
	j = mustOpen(t, testOptions(r.fs, newListMachine(), modelDir))
	proposeNumberedRecords(t, j, 5, 5)
	r.check(j.Close())
}

// runRaftHistory votes, and truncates a finalized and an in-progress segment.
func runRaftHistory(r *historyRecorder) {
	log, at := bootstrapReplicatedLog(r.t, r.disk, newListMachine(), modelDir)
	r.check(log.Append(newRecordsEntry(at+1, 1, 1), newRecordsEntry(at+2, 1, 98)))
	r.check(log.SaveHardState("term=1\n"))
	r.check(log.Close())
	log = mustOpenReplicatedLog(r.t, r.fs, newListMachine(), modelDir)
	r.check(log.Append(newRecordsEntry(at+3, 1, 99)))
	r.check(log.SaveHardState("term=2\n"))
	r.check(log.TruncateFrom(at + 3))
	r.check(log.TruncateFrom(at + 2))
	r.check(log.Append(newRecordsEntry(at+2, 2, 2)))
	r.check(log.Close())
}

package vfs

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func createFileWithText(t *testing.T, f FS, name, text string) File {
	t.Helper()
	file, err := f.Create(name)
	require.NoError(t, err)
	_, err = file.WriteAt([]byte(text), 0)
	require.NoError(t, err)
	return file
}

func listDirNames(t *testing.T, f FS, dir string) string {
	t.Helper()
	list, err := f.ReadDir(dir)
	require.NoError(t, err)
	var out []string
	for _, e := range list {
		out = append(out, e.Name)
	}
	return strings.Join(out, " ")
}

func errorOf[T any](_ T, err error) error { return err }

// scriptNames are the files that runScript knows.
var scriptNames = []string{"a/x", "a/y", "b/x"}

// runScript returns a disk on which commands were run, or nil if one failed. At first, the disk
// durably holds a/x with the text 0. A new file holds the position of its command, counted from 1.
func runScript(t *testing.T, commands []string) *Mem {
	m := NewMem()
	require.NoError(t, errors.Join(m.MkdirAll("a"), m.MkdirAll("b")))
	createFileWithText(t, m, "a/x", "0")
	m.SyncAll()
	for i, command := range commands {
		var err error
		switch word := strings.Fields(command); word[0] {
		case "create":
			var f File
			if f, err = m.Create(word[1]); err == nil {
				err = errors.Join(errorOf(f.WriteAt([]byte{'1' + byte(i)}, 0)), f.Sync())
			}
		case "rm":
			err = m.Remove(word[1])
		case "mv":
			err = m.Rename(word[1], word[2])
		case "sync":
			err = m.SyncDir(word[1])
		}
		if err != nil {
			return nil
		}
	}
	return m
}

// readScriptFiles returns the text of each of scriptNames, or a dash if it does not exist.
func readScriptFiles(m *Mem) (state string) {
	for _, name := range scriptNames {
		b, _ := ReadFile(m, name, 1)
		state += cmp.Or(string(b), "-")
	}
	return state
}

// collectCrashOutcomes returns the distinct results of describe after a power failure, sorted.
func collectCrashOutcomes(m *Mem, limit int, describe func(*Mem) string) []string {
	seen := map[string]bool{}
	for _, c := range m.Choices(limit, 1) {
		seen[describe(m.CrashClone(c))] = true
	}
	return slices.Sorted(maps.Keys(seen))
}

// A model that lost less than this would hide missing syncs from every crash test.
func TestCrashMayLoseEveryUnsyncedName(t *testing.T) {
	for script, want := range map[string]string{
		"create a/y":                                 "0-- 01-",
		"create a/y; sync b":                         "0-- 01-",
		"rm a/x; create a/y":                         "--- -2- 0-- 02-",
		"rm a/x; create a/y; sync a":                 "-2-",
		"mv a/x a/y":                                 "-0- 0--",
		"mv a/x a/y; sync b":                         "-0- 0--",
		"create a/y; mv a/x a/y; sync b":             "-0- 0-- 01-",
		"mv a/x b/x":                                 "--0 0-- 0-0",
		"mv a/x b/x; sync a":                         "--0",
		"mv a/x b/x; sync b":                         "--0 0-0",
		"mv a/x b/x; sync b; rm b/x; sync b":         "--- 0--",
		"create a/y; mv a/x b/x; sync b":             "--0 -10 0-0 010",
		"create a/y; mv a/y b/x; sync b":             "0-1 011",
		"create b/x; mv a/x a/y; mv b/x a/y; sync b": "-1-",
	} {
		m := runScript(t, strings.Split(script, "; "))
		require.Equal(t, want, strings.Join(collectCrashOutcomes(m, 50, readScriptFiles), " "), script)
	}
}

// After any four commands and a power failure, each name refers to what it did at some time since
// its directory was last synced.
func TestCrashNeverUndoesASyncedName(t *testing.T) {
	commands := []string{"sync a", "sync b"}
	for i, name := range scriptNames {
		commands = append(commands, "create "+name, "rm "+name, "mv "+name+" "+scriptNames[(i+1)%3], "mv "+name+" "+scriptNames[(i+2)%3])
	}
	var explore func(script []string, allowed [3]string)
	explore = func(script []string, allowed [3]string) {
		m := runScript(t, script)
		if m == nil {
			return
		}
		live := readScriptFiles(m)
		for i, name := range scriptNames {
			if len(script) > 0 && script[len(script)-1] == "sync "+path.Dir(name) {
				allowed[i] = ""
			}
			allowed[i] += live[i : i+1]
		}
		for _, state := range collectCrashOutcomes(m, 20, readScriptFiles) {
			for i, name := range scriptNames {
				require.Contains(t, allowed[i], state[i:i+1], "%s after %q", name, script)
			}
		}
		require.Equal(t, live, readScriptFiles(m.CrashClone(Choice{Fates: uniformCrashOutcome(4, Kept)})), script)
		m.SyncAll()
		require.Equal(t, []string{live}, collectCrashOutcomes(m, 2, readScriptFiles), script)
		if len(script) < 4 {
			for _, command := range commands {
				explore(append(slices.Clone(script), command), allowed)
			}
		}
	}
	explore(nil, [3]string{})
}

// newMemWithUnsyncedWrites returns a disk with the durable file /f, which has 2048 times the letter
// a. Each of the ranges, given by offset and length, is then overwritten with the letter b.
func newMemWithUnsyncedWrites(t *testing.T, ranges ...[2]int) *Mem {
	m := NewMem()
	f := createFileWithText(t, m, "/f", strings.Repeat("a", 2048))
	m.SyncAll()
	for _, r := range ranges {
		require.NoError(t, errorOf(f.WriteAt(bytes.Repeat([]byte("b"), r[1]), int64(r[0]))))
	}
	return m
}

func TestWritesTearOnlyAtSectorBoundaries(t *testing.T) {
	for write, want := range map[[2]int]string{
		{0, 512}:   "0 512",
		{512, 512}: "0 512",
		{511, 1}:   "0 1",
		{511, 3}:   "0 1 2 3",
		{0, 513}:   "0 1 512 513",
		{500, 525}: "0 1 12 13 512 513 524 525",
	} {
		m := newMemWithUnsyncedWrites(t, write)
		require.Equal(t, want, strings.Join(collectCrashOutcomes(m, 100, func(m *Mem) string {
			b, err := ReadFile(m, "/f", 2048)
			require.NoError(t, err)
			return fmt.Sprint(bytes.Count(b[write[0]:][:write[1]], []byte("b")))
		}), " "), "surviving bytes of %v", write)
	}
}

func TestSystematicChoicesPrecedeRandomOnes(t *testing.T) {
	whole, tearable := [2]int{0, 1}, [2]int{0, 1024}
	choose := func(limit int, seed uint64, writes ...[2]int) (list []string) {
		for _, c := range newMemWithUnsyncedWrites(t, writes...).Choices(limit, seed) {
			list = append(list, c.String())
		}
		return list
	}
	countDistinct := func(list []string) int { return len(slices.Compact(slices.Sorted(slices.Values(list)))) }
	seven := slices.Repeat([][2]int{whole}, 7)
	require.Equal(t, []string{"-------", "kkkkkkk"}, choose(2, 1, seven...))
	require.Equal(t, 1<<6, countDistinct(choose(1<<6, 1, seven[:6]...)))
	require.ElementsMatch(t, strings.Fields("--- k-- -k- --k kk- k-k -kk kkk ktk -t- kt-"), choose(11, 1, whole, tearable, whole))
	require.ElementsMatch(t, strings.Fields(`------- kkkkkkk kk----- kkk---- kkkk--- kkkkk--
		k------ -k----- --k---- ---k--- ----k-- -----k- ------k
		-kkkkkk k-kkkkk kk-kkkk kkk-kkk kkkk-kk kkkkk-k kkkkkk-`), choose(20, 1, seven...))
	require.NotEqual(t, choose(5, 1, seven...), choose(5, 2, seven...), "the seed must vary a small sample")

	random := choose(50, 1, seven...)
	require.Equal(t, 50, countDistinct(random))
	require.NotContains(t, strings.Join(random, ""), "t")
	random = choose(100, 1, append(seven, tearable)...)[40:]
	for _, fate := range []string{"-", "k", "t"} {
		require.True(t, slices.ContainsFunc(random, func(c string) bool { return strings.HasSuffix(c, fate) }), fate)
	}
}

func TestSyncCoversOnlyItsOwnFileOrDirectory(t *testing.T) {
	m := runScript(t, []string{"create a/y", "create b/x", "sync a", "sync b"})
	var files []File
	for _, name := range scriptNames {
		f, err := m.OpenWrite(name)
		require.NoError(t, err)
		require.NoError(t, errorOf(f.WriteAt([]byte("n"), 0)))
		files = append(files, f)
	}
	require.NoError(t, errors.Join(m.SyncDir("a"), files[0].Sync()))
	require.Equal(t, []string{"n12", "n1n", "nn2", "nnn"}, collectCrashOutcomes(m, 50, readScriptFiles))
	require.NoError(t, m.Remove("a/y"))
	files[1].(*memFile).DropUnsynced()
	require.Equal(t, []string{"n-2", "n-n", "n12", "n1n"}, collectCrashOutcomes(m, 50, readScriptFiles))
}

func TestCrashCloneIsAnIndependentDurableDisk(t *testing.T) {
	m := newMemWithUnsyncedWrites(t, [2]int{0, 2048})
	for fate, letter := range map[Fate]string{Lost: "a", Kept: "b"} {
		clone := m.CrashClone(Choice{Fates: []Fate{fate}})
		f, err := clone.OpenWrite("/f")
		require.NoError(t, err)
		require.NoError(t, errorOf(f.WriteAt([]byte("c"), 0)))
		requireFileContents(t, clone.CrashClone(Choice{}), bytes.Repeat([]byte(letter), 2048))
	}
	requireFileContents(t, m.CrashClone(Choice{}), bytes.Repeat([]byte("a"), 2048))
}

func TestFullMemWritesWhatFits(t *testing.T) {
	m := NewMem()
	m.SetCapacity(10)
	requireFree := func(want int64) {
		t.Helper()
		u, err := m.Usage("/")
		require.NoError(t, err)
		require.Equal(t, Usage{Capacity: 10, Free: want}, u)
	}
	f := createFileWithText(t, m, "/f", "123456")
	n, err := f.WriteAt([]byte("abcdefg"), 4)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.Equal(t, 6, n)
	require.NoError(t, errorOf(f.WriteAt([]byte("xy"), 8)))
	requireFileContents(t, m, []byte("1234abcdxy"))
	require.NoError(t, f.Truncate(7))
	requireFree(3)
	createFileWithText(t, m, "/g", "123")
	require.NoError(t, errors.Join(m.Rename("/g", "/f"), m.Rename("/f", "/f"), m.MkdirAll("/d")))
	requireFree(7)

	m.SyncAll()
	require.NoError(t, m.Rename("/f", "/d/f"))
	m = m.CrashClone(Choice{Fates: []Fate{Torn}}) // the file has both names
	require.NoError(t, m.Remove("/f"))
	requireFree(7)
	require.NoError(t, m.Remove("/d/f"))
	requireFree(10)
}

func TestCrashMayLoseTearOrReorderWrites(t *testing.T) {
	m := NewMem()
	f := createFileWithText(t, m, "/f", strings.Repeat("a", 1024))
	require.NoError(t, f.Sync())
	require.NoError(t, m.SyncDir("/"))
	_, err := f.WriteAt([]byte(strings.Repeat("b", 1024)), 0)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("c"), 1536)
	require.NoError(t, err)
	seen := map[string]bool{}
	for _, c := range m.Choices(1000, 3) {
		b, err := ReadFile(m.CrashClone(c), "/f", 1<<20)
		require.NoError(t, err)
		key := fmt.Sprintf("%c%c%d", b[0], b[512], len(b))
		seen[key] = true
	}
	for _, want := range []string{"aa1024", "bb1024", "ab1024", "ba1024", "aa1537", "bb1537"} {
		require.Contains(t, seen, want)
	}
	require.NoError(t, f.Sync())
	require.Len(t, m.Choices(1000, 3), 1)
}

func TestFailedFsyncLosesUnsyncedData(t *testing.T) {
	m := NewMem()
	f := createFileWithText(t, m, "/f", "first")
	m.SyncAll()
	_, err := f.WriteAt([]byte(strings.Repeat("x", 2*pageSize)), 2*pageSize)
	require.NoError(t, err)
	f.(*memFile).DropUnsynced()
	require.NoError(t, errorOf(f.WriteAt([]byte("later"), pageSize)))
	require.NoError(t, f.Sync())
	b, err := ReadFile(m.CrashClone(Choice{}), "/f", 1<<20)
	require.NoError(t, err)
	require.NotContains(t, string(b), "x")
	b, err = ReadFile(m, "/f", 1<<20)
	require.NoError(t, err)
	require.Contains(t, string(b), "x")
}

// TestMemMatchesByteSliceModel applies random operations to a Mem file, and compares its synced and
// current contents with a model made of byte slices.
func TestMemMatchesByteSliceModel(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		m := NewMem()
		f := createFileWithText(t, m, "/f", "")
		m.SyncAll()
		var live, durable []byte
		for range 40 {
			switch rng.IntN(5) {
			case 0, 1:
				b := make([]byte, rng.IntN(9000))
				for i := range b {
					b[i] = byte(rng.Uint32())
				}
				off := rng.IntN(20000)
				_, err := f.WriteAt(b, int64(off))
				require.NoError(t, err)
				if len(b) > 0 && off+len(b) > len(live) {
					live = append(live, make([]byte, off+len(b)-len(live))...)
				}
				copy(live[min(off, len(live)):], b)
			case 2:
				n := rng.IntN(25000)
				require.NoError(t, f.Truncate(int64(n)))
				if n > len(live) {
					live = append(live, make([]byte, n-len(live))...)
				}
				live = live[:n:n]
			case 3:
				require.NoError(t, f.Sync())
				durable = append([]byte(nil), live...)
			case 4:
				all := uniformCrashOutcome(1000, Kept)
				requireFileContents(t, m.CrashClone(Choice{}), durable)
				requireFileContents(t, m.CrashClone(Choice{Fates: all}), live)
			}
			requireFileContents(t, m, live)
		}
	}
}

func requireFileContents(t *testing.T, m *Mem, want []byte) {
	t.Helper()
	b, err := ReadFile(m, "/f", 1<<20)
	require.NoError(t, err)
	require.Equal(t, len(want), len(b))
	require.Equal(t, string(want), string(b))
}

func TestPowerCanFailBeforeEveryChangeAndSync(t *testing.T) {
	for steps := 0; steps <= 9; steps++ {
		m := NewMem()
		f := createFileWithText(t, m, "/f", "x")
		m.StopAfter(2 + steps)
		results := []error{
			errorOf(f.WriteAt([]byte("y"), 0)), f.Truncate(0), f.Sync(), errorOf(m.Create("/g")), m.Rename("/g", "/h"), m.Remove("/h"), m.SyncDir("/"),
		}
		for i, err := range results {
			require.Equal(t, i >= steps, errors.Is(err, ErrPowerOff), "operation %d of %d", i, steps)
		}
		require.Equal(t, steps < 9, m.MkdirAll("/d") != nil, "it creates and syncs")
		require.Equal(t, steps < 9, m.Stopped())
		require.Equal(t, 2+steps, m.Steps())
	}
}

func TestNothingWorksWithoutPower(t *testing.T) {
	m := NewMem()
	f := createFileWithText(t, m, "/f", "x")
	m.StopAfter(m.Steps())
	for i, err := range []error{
		f.Sync(), errorOf(f.ReadAt(nil, 0)), errorOf(f.Size()), errorOf(m.Open("/f")), errorOf(m.Create("/f")), errorOf(m.Lock("/f")),
		errorOf(m.Stat("/")), errorOf(m.ReadDir("/")), errorOf(m.Usage("/")), errorOf(m.OpenRoot("/")),
		m.MkdirAll("/"), m.Remove("/none"), m.Rename("/none", "/f"), m.SyncDir("/none"),
	} {
		require.ErrorIs(t, err, ErrPowerOff, i)
	}
}

func TestPublishIsAtomicAcrossCrash(t *testing.T) {
	for k := 0; ; k++ {
		m := NewMem()
		require.NoError(t, m.Publish("/f", func(w io.Writer) error {
			_, err := io.WriteString(w, "old")
			return err
		}))
		start := m.Steps()
		m.StopAfter(start + k)
		err := m.Publish("/f", func(w io.Writer) error {
			_, err := io.WriteString(w, "new")
			return err
		})
		for _, c := range m.Choices(64, 1) {
			d := m.CrashClone(c)
			b, rerr := ReadFile(d, "/f", 10)
			require.NoError(t, rerr)
			if err == nil {
				require.Equal(t, "new", string(b))
			} else {
				require.Contains(t, []string{"old", "new"}, string(b))
			}
			require.NoError(t, d.Publish("/f", func(io.Writer) error { return nil }), "a leftover must not be in the way")
			require.NoError(t, RemoveStaleTempFiles(d, "/", "f"))
			require.Equal(t, "f", listDirNames(t, d, "/"))
		}
		if err == nil {
			require.Equal(t, 5, k, "create, write, sync, rename, sync of the directory")
			return
		}
	}
}

func BenchmarkMemAppendSync(b *testing.B) {
	m := NewMem()
	f, err := m.Create("/f")
	if err != nil {
		b.Fatal(err)
	}
	rec := make([]byte, 100)
	b.ReportAllocs()
	for i := range b.N {
		if _, err := f.WriteAt(rec, int64(i)*100); err != nil {
			b.Fatal(err)
		}
		if err := f.Sync(); err != nil {
			b.Fatal(err)
		}
	}
}

func TestReclaimRemovedFiles(t *testing.T) {
	m := NewMem()
	f, err := m.Create("/old")
	require.NoError(t, err)
	require.NoError(t, m.SyncDir("/"))
	require.NoError(t, m.Rename("/old", "/new"))
	require.NoError(t, m.Remove("/new"))
	_, err = f.WriteAt([]byte("after the removal"), 0)
	require.NoError(t, err)
	_, err = m.Create("/unsynced")
	require.NoError(t, err)

	m.ReclaimRemovedFiles()
	require.Zero(t, m.used)
	require.Len(t, m.pending, 1)
	entries, err := m.CrashClone(Choice{}).ReadDir("/")
	require.NoError(t, err)
	require.Empty(t, entries)
}

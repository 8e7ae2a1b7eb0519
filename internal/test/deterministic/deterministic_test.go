package deterministic

import (
	cryptorand "crypto/rand"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"maps"
	oldrand "math/rand"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// recordGoroutineOrder calls the given function five times in each of 20 goroutines. It returns the
// goroutines' indexes in the order in which the calls finished.
func recordGoroutineOrder(step func()) []int {
	var (
		mu    sync.Mutex
		order []int
		wg    sync.WaitGroup
	)
	for i := range 20 {
		wg.Go(func() {
			for range 5 {
				step()
				mu.Lock()
				order = append(order, i)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return order
}

// recordMapOrder returns the order of iteration over a map of 1,000 keys.
func recordMapOrder[K comparable](newKey func(int) K) []int {
	m := map[K]int{}
	for i := range 1000 {
		m[newKey(i)] = i
	}
	return slices.Collect(maps.Values(m))
}

func sleepBriefly() { time.Sleep(time.Millisecond) }

var globalMap = func() map[string]int {
	m := map[string]int{}
	for i := range 100 {
		m[fmt.Sprint(i)] = i
	}
	return m
}()

// choices maps each source of nondeterminism, such as timer order, to a function whose result
// depends on it.
var choices = map[string]func() any{
	"goroutines": func() any { return recordGoroutineOrder(func() {}) },
	"yields":     func() any { return recordGoroutineOrder(runtime.Gosched) },
	"timers":     func() any { return recordGoroutineOrder(sleepBriefly) },
	"mutex": func() any {
		var mu sync.Mutex
		return recordGoroutineOrder(func() {
			mu.Lock()
			defer mu.Unlock()
			sleepBriefly()
		})
	},
	"coroutines": func() any {
		return recordGoroutineOrder(func() {
			next, stop := iter.Pull(func(func(int) bool) { sleepBriefly() })
			defer stop()
			next()
		})
	},
	"select": func() any {
		ready := make(chan struct{})
		close(ready)
		var cases []int
		for range 100 {
			select {
			case <-ready:
				cases = append(cases, 0)
			case <-ready:
				cases = append(cases, 1)
			}
		}
		return cases
	},
	"integer keys": func() any { return recordMapOrder(func(i int) int { return i }) },
	"pointer keys": func() any { return recordMapOrder(func(i int) *int { return &i }) },
	"interface keys": func() any {
		return recordMapOrder(func(i int) any { return &i })
	},
	"struct keys": func() any {
		type key struct {
			name   string
			target *int
		}
		return recordMapOrder(func(i int) key { return key{"key", &i} })
	},
	"global map":   func() any { return slices.Collect(maps.Values(globalMap)) },
	"math/rand":    func() any { return oldrand.Uint64() },
	"math/rand/v2": func() any { return rand.Uint64() },
	"crypto/rand":  func() any { return cryptorand.Text() },
}

func formatSeededResult(t *testing.T, seed uint64, f func() any) (result string) {
	Run(t, seed, func(*testing.T) { result = fmt.Sprint(f()) })
	return result
}

func TestRunUsesVirtualTime(t *testing.T) {
	Run(t, 1, func(t *testing.T) {
		start := time.Now()
		time.Sleep(time.Hour)
		assert.Equal(t, time.Hour, time.Since(start))
	})
}

func TestSeedDeterminesChoices(t *testing.T) {
	SkipUnlessEnabled(t)
	for name, choose := range choices {
		t.Run(name, func(t *testing.T) {
			first := formatSeededResult(t, 1, choose)
			assert.NotEqual(t, first, formatSeededResult(t, 2, choose))
			assert.Equal(t, first, formatSeededResult(t, 1, choose))
		})
	}
}

func TestChoicesRepeatInAnotherProcess(t *testing.T) {
	SkipUnlessEnabled(t)
	const outputVariable = "DETERMINISTIC_TEST_OUTPUT"
	results := map[string]string{}
	for name, choose := range choices {
		results[name] = formatSeededResult(t, 1, choose)
	}
	if path := os.Getenv(outputVariable); path != "" {
		require.NoError(t, os.WriteFile(path, fmt.Append(nil, results), 0o644))
		return
	}
	path := filepath.Join(t.TempDir(), "results")
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), outputVariable+"="+path)
	out, err := child.CombinedOutput()
	require.NoError(t, err, "%s", out)
	childResults, err := os.ReadFile(path)
	require.NoError(t, err)
	assert.Equal(t, fmt.Sprint(results), string(childResults))
}

var garbage []byte

func TestSideEffectsDoNotChangeChoices(t *testing.T) {
	SkipUnlessEnabled(t)
	defer debug.SetGCPercent(debug.SetGCPercent(10))
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer file.Close()
	log := slog.New(slog.NewTextHandler(file, nil))

	runWith := func(t *testing.T, sideEffect func()) string {
		return formatSeededResult(t, 1, func() any {
			order := recordGoroutineOrder(func() {
				sideEffect()
				sleepBriefly()
			})
			return []any{order, rand.Uint64(), slices.Collect(maps.Values(globalMap))}
		})
	}
	want := runWith(t, func() {})
	for name, sideEffect := range map[string]func(){
		"garbage collection": func() { garbage = make([]byte, 1<<20) },
		"logging":            func() { log.Info("step") },
		"system calls":       func() { assert.NoError(t, file.Sync()) },
		"lazy initialization": sync.OnceFunc(func() {
			recordMapOrder(func(i int) int { return i })
		}),
		"preemption": sync.OnceFunc(func() {
			for i := range 1_000_000 { // runs much longer than the Go scheduler's 10 ms time slice
				fmt.Fprint(io.Discard, i)
			}
		}),
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, want, runWith(t, sideEffect))
		})
	}
}

// A select visits its channels in the order of their addresses, which garbage collection changes.
func TestAddressesDoNotChangeOrderOfTimers(t *testing.T) {
	SkipUnlessEnabled(t)
	recordFirstToFire := func(swap bool) string {
		return formatSeededResult(t, 1, func() any {
			var winners []int
			for range 100 {
				a, b := time.NewTimer(time.Second).C, time.NewTimer(time.Second).C
				if swap {
					a, b = b, a
				}
				select {
				case <-a:
					winners = append(winners, 0)
				case <-b:
					winners = append(winners, 1)
				}
			}
			return winners
		})
	}
	assert.Equal(t, recordFirstToFire(false), recordFirstToFire(true))
}

func TestPoolIsEmptiedOnlyBetweenRuns(t *testing.T) {
	SkipUnlessEnabled(t)
	var pool sync.Pool
	pool.Put(new(int))
	Run(t, 1, func(t *testing.T) {
		assert.Nil(t, pool.Get())
		pool.Put(new(int))
		runtime.GC()
		runtime.GC()
		assert.NotNil(t, pool.Get())
	})
}

func TestTimePassesWhileWaitingForMutex(t *testing.T) {
	SkipUnlessEnabled(t)
	var (
		mu sync.Mutex
		rw sync.RWMutex
	)
	for name, locks := range map[string]struct{ held, wanted sync.Locker }{
		"Mutex":          {&mu, &mu},
		"RWMutex reader": {&rw, rw.RLocker()},
		"RWMutex writer": {rw.RLocker(), &rw},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T) {
				start := time.Now()
				locks.held.Lock()
				time.AfterFunc(time.Hour, locks.held.Unlock)
				locks.wanted.Lock()
				defer locks.wanted.Unlock()
				assert.Equal(t, time.Hour, time.Since(start))
			})
		})
	}
}

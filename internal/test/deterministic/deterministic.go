// Package deterministic runs concurrent code on virtual time, so that its course depends only on a
// seed.
//
// Package [testing/synctest] provides the virtual time, but leaves the order of goroutines, select
// cases, simultaneous timers and map iteration to chance. The program in the subdirectory overlay
// generates a build overlay, in which the Go runtime derives these choices from a seed:
//
//	go run ./internal/test/deterministic/overlay bin/overlay
//	go test -overlay bin/overlay/overlay.json ./internal/test/simulate
//
// Without the overlay, [Run] is an ordinary synctest bubble.
package deterministic

import (
	"runtime"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	_ "unsafe" // for go:linkname
)

// seedNextBubble makes the calling goroutine's next synctest bubble a seeded one. The overlay's
// runtime sets this variable; it is nil in other builds.
//
//go:linkname seedNextBubble runtime.seedNextBubble
var seedNextBubble func(seed uint64)

// Enabled reports whether the program was built with the overlay. If it was not, runs are not
// repeatable, and virtual time stops while any goroutine waits for a mutex. Code that may hold a
// mutex must then not sleep.
func Enabled() bool {
	return seedNextBubble != nil
}

// SkipUnlessEnabled skips a test whose result may depend on the schedule, unless the program was
// built with the overlay.
func SkipUnlessEnabled(t *testing.T) {
	t.Helper()
	if !Enabled() {
		t.Skip("needs the runtime overlay; run make check or make simulate")
	}
}

// Run calls f in a new bubble, like [synctest.Test].
//
// If [Enabled] reports true, seed determines the order of goroutines, select cases, simultaneous
// timers and map iteration, and the output of math/rand and crypto/rand. One goroutine runs at a
// time, until it blocks or yields, and a goroutine that waits for a mutex lets virtual time pass.
// Garbage collection, system calls and the real clock do not affect the order. Run then changes the
// state of the whole process, so it panics in a parallel test.
//
// A run repeats only with the same code, Go release and processor architecture, and only if f does
// not depend on state that an earlier run has left in package variables.
func Run(t *testing.T, seed uint64, f func(*testing.T)) {
	t.Helper()
	if !Enabled() {
		synctest.Test(t, f)
		return
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	cryptotest.SetGlobalRandom(t, seed)
	seedNextBubble(seed)
	synctest.Test(t, f)
}

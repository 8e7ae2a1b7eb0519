// Package property runs property-based tests with a fixed seed, so that their result depends only
// on the code. Set RAPID_SEED or -rapid.seed to try other cases; 0 selects a random seed.
package property

import (
	"flag"
	"os"
	"sync"
	"testing"

	"pgregory.net/rapid"
)

// Check is like [rapid.Check], but its seed is 1 by default.
func Check(t testing.TB, prop func(*rapid.T)) {
	t.Helper()
	if err := setDefaultSeed(); err != nil {
		t.Fatal(err)
	}
	rapid.Check(t, prop)
}

var setDefaultSeed = sync.OnceValue(func() error {
	// Package rapid reads its variables before the test cache starts to record such reads.
	os.Getenv("RAPID_CHECKS")
	os.Getenv("RAPID_STEPS")
	isChosen := os.Getenv("RAPID_SEED") != ""
	flag.Visit(func(f *flag.Flag) { isChosen = isChosen || f.Name == "rapid.seed" })
	if isChosen {
		return nil
	}
	return flag.Set("rapid.seed", "1")
})

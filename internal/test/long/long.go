// Package long selects how many cases a test runs. `go test ./...` runs a sample of the slow cases;
// with REDOUBT_LONG=1, as in CI, it runs all of them.
package long

import (
	"flag"
	"os"
	"testing"

	_ "redoubt/internal/test/gcpercent" // for every package that has slow tests
)

// Enabled reports whether REDOUBT_LONG requests exhaustive tests. Call it during a test, not at
// init time, so that `go test` includes the variable in its cache key.
func Enabled() bool { return os.Getenv("REDOUBT_LONG") != "" }

// SkipUnlessEnabled skips a slow test unless REDOUBT_LONG is set.
func SkipUnlessEnabled(t testing.TB) {
	t.Helper()
	if !Enabled() {
		t.Skip("slow: set REDOUBT_LONG=1")
	}
}

// Sampling reports whether this is a plain `go test`, with neither REDOUBT_LONG nor -short. The
// release check runs the race detector with -short, so a case that is left out only while sampling
// still runs there.
func Sampling() bool { return !Enabled() && !testing.Short() }

// SkipIfSampling skips a slow test in a plain `go test`. Unlike SkipUnlessEnabled, it leaves the
// test to the race detector.
func SkipIfSampling(t testing.TB) {
	t.Helper()
	if Sampling() {
		t.Skip("slow: set REDOUBT_LONG=1")
	}
}

// CaseCount returns the full case count if REDOUBT_LONG is set, and the reduced one otherwise.
func CaseCount(reduced, full int) int {
	if Enabled() {
		return full
	}
	return reduced
}

// CaseCountForConcurrencyTests is like CaseCount, but also returns the full count under -short,
// because the release check runs the race detector with that flag.
func CaseCountForConcurrencyTests(reduced, full int) int {
	if Sampling() {
		return reduced
	}
	return full
}

// ReducePropertyTestCases makes package rapid try 10 cases instead of 100 until t ends, unless
// REDOUBT_LONG or -rapid.checks is set. It changes a global flag, so t must not be parallel.
func ReducePropertyTestCases(t testing.TB) {
	checks := flag.Lookup("rapid.checks")
	if !Sampling() || checks.Value.String() != "100" {
		return
	}
	set := func(n string) {
		if err := checks.Value.Set(n); err != nil {
			t.Fatal(err)
		}
	}
	set("10")
	t.Cleanup(func() { set("100") })
}

//go:build race

package powercut

// The race detector slows crash tests tenfold, and more crash states reveal no more races, so race
// builds check only a few states.
const (
	defaultStates       = 2
	defaultNested       = 0
	defaultInner        = 1
	shortSampleInterval = 1
)

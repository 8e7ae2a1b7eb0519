//go:build !race

package powercut

const (
	defaultStates       = 8
	defaultNested       = 1
	defaultInner        = 3
	shortSampleInterval = 7 // check every 7th post-crash disk state, about one per crash point
)

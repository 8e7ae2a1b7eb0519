package array

// State is the state of a member disk:
//
//	created with the array -> Active --- error or Replace ----> Failed
//	                            ^                                 |
//	                            | rebuilt                         | replaced by
//	                            +------------ Rebuilding <--------+ another directory
//
// A failed disk never becomes active again, because it has missed writes. Its directory can join
// as a new disk; see rejoinDisk.
type State uint8

// Member disk states. The values are stored in superblocks.
const (
	Active     State = 1 // the disk holds all its data
	Failed     State = 2 // the disk is missing, stale or faulty, and is not used
	Rebuilding State = 3 // the disk receives new writes while its old data is rebuilt
)

// String returns the name of the state.
func (s State) String() string {
	switch s {
	case Active:
		return "active"
	case Failed:
		return "failed"
	case Rebuilding:
		return "rebuilding"
	}
	return "unknown"
}

// Report is the result of Verify. Stripes with unwritten changes are not verified or counted.
type Report struct {
	Files    int
	Stripes  int64
	Bytes    int64 // bytes read from the disks
	Repaired int64 // corrupt stripe units that were reconstructed
	// Corrupt lists the stripes that could not be repaired, because more than one unit is bad or
	// the bad unit cannot be identified.
	Corrupt []CorruptStripe
}

// CorruptStripe describes a stripe that cannot be repaired.
type CorruptStripe struct {
	File   string // path of the file; any one, if it has several hard links
	Stripe int64
	Offset int64 // file offset of the stripe
	Err    error
}

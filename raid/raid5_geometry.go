package raid

// Limits and defaults for a RAID-5 Geometry.
const (
	MinData     = 2
	MaxData     = 16
	DefaultUnit = 64 << 10 // default stripe unit in bytes, as in hardware RAID controllers
)

// Geometry is the left-symmetric RAID-5 layout of a volume over n = Data+1 member disks, in stripe
// units of Unit bytes. Stripe s has its parity on disk n-1-(s mod n) and its data units on the
// following disks, wrapping around, so a sequential read visits every disk once per n units.
//
//	          disk 0  1  2  3        (Data = 3)
//	stripe 0       0  1  2  P
//	stripe 1       4  5  P  3
//	stripe 2       8  P  6  7
//	stripe 3       P  9 10 11
type Geometry struct {
	Data int   // k, the data units per stripe: 2 to 16
	Unit int64 // size of a stripe unit in bytes
}

// Members returns the number of disks, Data+1.
func (g Geometry) Members() int { return g.Data + 1 }

// StripeBytes returns the number of data bytes in a full stripe.
func (g Geometry) StripeBytes() int64 { return int64(g.Data) * g.Unit }

// ParityMember returns the disk that holds the parity of a stripe.
func (g Geometry) ParityMember(stripe int64) int {
	n := int64(g.Members())
	return int(n - 1 - stripe%n)
}

// DataMember returns the disk that holds a stripe's data unit with the given index.
func (g Geometry) DataMember(stripe int64, index int) int {
	return (g.ParityMember(stripe) + 1 + index) % g.Members()
}

// DataIndex is the inverse of DataMember. It returns the index of the data unit that a disk holds
// in a stripe, or -1 for the parity.
func (g Geometry) DataIndex(stripe int64, disk int) int {
	i := disk - g.ParityMember(stripe) - 1
	if i < 0 {
		i += g.Members()
	}
	if i == g.Data {
		return -1
	}
	return i
}

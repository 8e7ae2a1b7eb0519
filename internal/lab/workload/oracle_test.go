package workload

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const noViolation Class = ""

func classOf(v *Violation) Class {
	if v == nil {
		return noViolation
	}
	return v.Class
}

func closedFile(data string) state { return state{}.closedWith([]byte(data)) }

func contents(data string) observation {
	return observation{exists: true, size: len(data), data: []byte(data)}
}

func addFile(o *oracle, s state) *file {
	f := o.claimNew(nil, "/f", "")
	o.setState(f, s)
	return f
}

// checkRead simulates a read of f with the given result and returns the class of any violation.
func checkRead(o *oracle, f *file, seen observation) Class {
	return classOf(o.endRead(o.beginRead(f), &seen))
}

func TestOracleChecksReads(t *testing.T) {
	open := state{exists: true, open: true, data: []byte("abcdef"), synced: 2, flushed: 4}
	for _, test := range []struct {
		name      string
		state     state
		powerLoss bool
		seen      observation
		want      Class
	}{
		{"right bytes", closedFile("abc"), false, contents("abc"), noViolation},
		{"wrong byte", closedFile("abc"), false, contents("abd"), Wrong},
		{"too long", closedFile("abc"), false, contents("abcd"), Wrong},
		{"too short", closedFile("abc"), true, contents("ab"), Lost},
		{"missing", closedFile(""), false, observation{}, Lost},
		{"deleted", state{}, false, observation{}, noViolation},
		{"resurrected", state{}, false, contents(""), NotLinearizable},
		{"range", closedFile("abc"), false, observation{true, 3, 1, []byte("b")}, noViolation},
		{"shifted range", closedFile("abc"), false, observation{true, 3, 1, []byte("a")}, Wrong},
		{"range beyond the size", open, false, observation{true, 4, 4, []byte("e")}, Wrong},
		{"unacknowledged bytes present", open, false, contents("abcde"), noViolation},
		{"unacknowledged bytes missing", open, false, contents("abcd"), noViolation},
		{"flushed bytes missing", open, false, contents("abc"), Lost},
		{"flushed bytes missing after a power loss", open, true, contents("ab"), noViolation},
		{"synced bytes missing after a power loss", open, true, contents("a"), Lost},
	} {
		var o oracle
		f := addFile(&o, test.state)
		if test.powerLoss {
			o.recordPowerLoss()
		}
		assert.Equal(t, test.want, checkRead(&o, f, test.seen), test.name)
	}
}

func TestOnlyOverlappingReadMaySeeOldContents(t *testing.T) {
	var o oracle
	f := addFile(&o, closedFile("old"))
	reads := []*read{o.beginRead(f), o.beginRead(f), o.beginRead(f)}
	o.endChange(o.beginChange(update{f, closedFile("new")}), OK)
	o.release(f)
	assert.False(t, f.isClaimable(), "while reads that overlap the change are in progress")

	assert.Nil(t, o.endRead(reads[0], new(contents("old"))))
	assert.Nil(t, o.endRead(reads[1], new(contents("new"))))
	assert.Equal(t, Wrong, classOf(o.endRead(reads[2], new(contents("oew")))))
	assert.Equal(t, Wrong, checkRead(&o, f, contents("old")))
	assert.True(t, f.isClaimable())
}

func TestUnknownChangeIsAtomicAndFinalOnceSeen(t *testing.T) {
	var o oracle
	src := addFile(&o, closedFile("abc"))
	dst := addFile(&o, state{})
	o.endChange(o.beginChange(update{file: src}, update{dst, src.state}), Unavailable)
	o.release(src, dst)
	require.Nil(t, o.claim(rand.New(rand.NewPCG(1, 1)), isAnyFile))

	assert.Equal(t, noViolation, checkRead(&o, src, contents("abc")))
	assert.Equal(t, noViolation, checkRead(&o, dst, observation{}))
	assert.Equal(t, noViolation, checkRead(&o, dst, contents("abc")))
	assert.Equal(t, NotLinearizable, checkRead(&o, src, contents("abc")))
	assert.Equal(t, Lost, checkRead(&o, dst, observation{}))
}

func TestRefusedChangeMustHaveNoEffect(t *testing.T) {
	var o oracle
	f := addFile(&o, closedFile("abc"))
	o.endChange(o.beginChange(update{file: f}), Refused)
	assert.Equal(t, Lost, checkRead(&o, f, observation{}))
}

func TestRecoveryFixesTheLength(t *testing.T) {
	var o oracle
	f := addFile(&o, state{exists: true, open: true, data: []byte("abcd"), synced: 2})
	assert.Equal(t, Lost, classOf(o.recordRecovery(f, 1)))
	assert.Equal(t, Wrong, classOf(o.recordRecovery(f, 5)))
	require.Nil(t, o.recordRecovery(f, 3))
	assert.Equal(t, Lost, checkRead(&o, f, contents("ab")))
	assert.Equal(t, Wrong, checkRead(&o, f, contents("abcd")))

	cut := state{exists: true, open: true, truncating: true, data: []byte("abcd"), synced: 2}
	f = addFile(&o, cut)
	assert.Equal(t, noViolation, checkRead(&o, f, contents("abcd")))
	assert.Equal(t, Wrong, classOf(o.recordRecovery(f, 4)))
	assert.Nil(t, o.recordRecovery(f, 2))
}

package workload

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const noViolation Class = ""

func violationClass(v *Violation) Class {
	if v == nil {
		return noViolation
	}
	return v.Class
}

func closedFileState(data string) state { return state{}.closedWithContent([]byte(data)) }

func observationOf(data string) observation {
	return observation{exists: true, size: len(data), data: []byte(data)}
}

func addFile(o *oracle, s state) *file {
	f := o.claimNewPath(nil, "/f", "")
	o.setState(f, s)
	return f
}

// checkRead simulates a read of f with the given result and returns the class of any violation.
func checkRead(o *oracle, f *file, seen observation) Class {
	return violationClass(o.endRead(o.beginRead(f), &seen))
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
		{"right bytes", closedFileState("abc"), false, observationOf("abc"), noViolation},
		{"wrong byte", closedFileState("abc"), false, observationOf("abd"), Wrong},
		{"too long", closedFileState("abc"), false, observationOf("abcd"), Wrong},
		{"too short", closedFileState("abc"), true, observationOf("ab"), Lost},
		{"missing", closedFileState(""), false, observation{}, Lost},
		{"deleted", state{}, false, observation{}, noViolation},
		{"resurrected", state{}, false, observationOf(""), NotLinearizable},
		{"range", closedFileState("abc"), false, observation{true, 3, 1, []byte("b")}, noViolation},
		{"shifted range", closedFileState("abc"), false, observation{true, 3, 1, []byte("a")}, Wrong},
		{"range beyond the size", open, false, observation{true, 4, 4, []byte("e")}, Wrong},
		{"unacknowledged bytes present", open, false, observationOf("abcde"), noViolation},
		{"unacknowledged bytes missing", open, false, observationOf("abcd"), noViolation},
		{"flushed bytes missing", open, false, observationOf("abc"), Lost},
		{"flushed bytes missing after a power loss", open, true, observationOf("ab"), noViolation},
		{"synced bytes missing after a power loss", open, true, observationOf("a"), Lost},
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
	f := addFile(&o, closedFileState("old"))
	reads := []*activeRead{o.beginRead(f), o.beginRead(f), o.beginRead(f)}
	o.endChange(o.beginChange(fileUpdate{f, closedFileState("new")}), OK)
	o.release(f)
	assert.False(t, f.isClaimable(), "while reads that overlap the change are in progress")

	assert.Nil(t, o.endRead(reads[0], new(observationOf("old"))))
	assert.Nil(t, o.endRead(reads[1], new(observationOf("new"))))
	assert.Equal(t, Wrong, violationClass(o.endRead(reads[2], new(observationOf("oew")))))
	assert.Equal(t, Wrong, checkRead(&o, f, observationOf("old")))
	assert.True(t, f.isClaimable())
}

func TestUnknownChangeIsAtomicAndFinalOnceSeen(t *testing.T) {
	var o oracle
	src := addFile(&o, closedFileState("abc"))
	dst := addFile(&o, state{})
	o.endChange(o.beginChange(fileUpdate{file: src}, fileUpdate{dst, src.state}), Unavailable)
	o.release(src, dst)
	require.Nil(t, o.claimRandomFile(rand.New(rand.NewPCG(1, 1)), isAnyFile))

	assert.Equal(t, noViolation, checkRead(&o, src, observationOf("abc")))
	assert.Equal(t, noViolation, checkRead(&o, dst, observation{}))
	assert.Equal(t, noViolation, checkRead(&o, dst, observationOf("abc")))
	assert.Equal(t, NotLinearizable, checkRead(&o, src, observationOf("abc")))
	assert.Equal(t, Lost, checkRead(&o, dst, observation{}))
}

func TestRefusedChangeMustHaveNoEffect(t *testing.T) {
	var o oracle
	f := addFile(&o, closedFileState("abc"))
	o.endChange(o.beginChange(fileUpdate{file: f}), Refused)
	assert.Equal(t, Lost, checkRead(&o, f, observation{}))
}

func TestRecoveryFixesTheLength(t *testing.T) {
	var o oracle
	f := addFile(&o, state{exists: true, open: true, data: []byte("abcd"), synced: 2})
	assert.Equal(t, Lost, violationClass(o.recordRecovery(f, 1)))
	assert.Equal(t, Wrong, violationClass(o.recordRecovery(f, 5)))
	require.Nil(t, o.recordRecovery(f, 3))
	assert.Equal(t, Lost, checkRead(&o, f, observationOf("ab")))
	assert.Equal(t, Wrong, checkRead(&o, f, observationOf("abcd")))

	cut := state{exists: true, open: true, truncating: true, data: []byte("abcd"), synced: 2}
	f = addFile(&o, cut)
	assert.Equal(t, noViolation, checkRead(&o, f, observationOf("abcd")))
	assert.Equal(t, Wrong, violationClass(o.recordRecovery(f, 4)))
	assert.Nil(t, o.recordRecovery(f, 2))
}

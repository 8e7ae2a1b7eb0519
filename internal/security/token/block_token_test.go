package token

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"slices"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/dfs"
)

func exampleBlockTokenIdentifier() Block {
	return Block{
		Expiry:   0x0102030405,
		KeyID:    7,
		User:     "al",
		Pool:     "BP",
		ID:       1073741825,
		Modes:    ModeRead | ModeCopy,
		Types:    []dfs.StorageType{dfs.StorageSSD},
		Storages: []string{"s"},
	}
}

func TestBlockIdentifierMatchesGoldenBytes(t *testing.T) {
	const upToModes = "8b0102030405" + "07" + "00000002616c" + "000000024250" + "8c40000001" + "02" + "0452454144" + "04434f5059"
	b := exampleBlockTokenIdentifier()
	for protobuf, want := range map[bool]string{
		false: upToModes + "01" + "03535344" + "01" + "0000000173",
		true:  "0885888c9010" + "1007" + "1a02616c" + "22024250" + "288180808004" + "30013003" + "3802" + "420173",
	} {
		assert.Equal(t, want, hex.EncodeToString(b.Encode(protobuf)))
		got, err := ParseBlockIdentifier(b.Encode(protobuf))
		require.NoError(t, err)
		assert.Equal(t, b, *got)
	}
	for name, text := range map[string]string{
		"Hadoop 2":                      upToModes,
		"a balancer's null as a volume": upToModes + "00" + "01ffffffff",
		"a level of protection":         upToModes + "0000" + "0461757468",
	} {
		identifier, err := hex.DecodeString(text)
		require.NoError(t, err)
		got, err := ParseBlockIdentifier(identifier)
		require.NoError(t, err, name)
		assert.Equal(t, b.Modes, got.Modes, name)
	}
}

func FuzzParseBlockIdentifier(f *testing.F) {
	b := exampleBlockTokenIdentifier()
	f.Add(b.Encode(false))
	f.Add(b.Encode(true))
	f.Fuzz(func(t *testing.T, identifier []byte) {
		b, err := ParseBlockIdentifier(identifier)
		if err != nil {
			require.True(t, dfs.Is(err, dfs.InvalidToken))
			return
		}
		if again := b.Encode(true); len(again) <= maxBlockIdentifier {
			same, err := ParseBlockIdentifier(again)
			require.NoError(t, err)
			require.Equal(t, b, same)
		}
	})
}

func rejectionCause(err error) Cause {
	if r, ok := errors.AsType[*RejectedError](err); ok && dfs.Is(err, dfs.InvalidToken) {
		return r.Cause
	}
	return ""
}

func TestInvalidBlockTokensAreRejected(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	cfg := BlockConfig{Enable: true, Lifetime: time.Hour}
	keys := NewBlockTokenIssuer(cfg, 0, 2, now).Keys(now)
	foreign := NewBlockTokenIssuer(cfg, 1, 2, now).Keys(now)
	var ring BlockKeyRing
	ring.Add(keys, now)
	for _, protobuf := range []bool{false, true} {
		id, other := exampleBlockTokenIdentifier(), exampleBlockTokenIdentifier()
		other.ID++
		good, second := keys.Sign(id, now, protobuf), keys.Sign(other, now, protobuf)
		want := Access{Pool: "BP", ID: id.ID, Modes: ModeRead}
		require.NoError(t, ring.CheckAccess(good, Access{"BP", id.ID, id.Modes, dfs.StorageSSD, "s"}, now.Add(time.Hour)))
		sameID := *foreign
		sameID.Current.ID = keys.Current.ID
		for name, c := range map[string]struct {
			token *dfs.Token
			want  Access
			cause Cause
			text  string
		}{
			"none":                   {nil, want, CauseMissing, "dfs.block.access.token.enable"},
			"garbage":                {&dfs.Token{Identifier: []byte{0x8b, 1}}, want, CauseMalformed, "Unable to de-serialize"},
			"too long":               {&dfs.Token{Identifier: bytes.Repeat([]byte{8, 1}, 5000)}, want, CauseMalformed, "Unable to de-serialize"},
			"expired":                {keys.Sign(id, now.Add(-time.Hour-time.Millisecond), protobuf), want, CauseExpired, "is expired."},
			"of another cluster":     {foreign.Sign(id, now, protobuf), want, CauseUnknownKey, "doesn't exist"},
			"forged":                 {sameID.Sign(id, now, protobuf), want, CauseForged, "doesn't have the correct token password"},
			"without a password":     {&dfs.Token{Identifier: good.Identifier}, want, CauseForged, "password"},
			"half of the password":   {&dfs.Token{Identifier: good.Identifier, Password: good.Password[:10]}, want, CauseForged, "password"},
			"passwords swapped":      {&dfs.Token{Identifier: good.Identifier, Password: second.Password}, want, CauseForged, "password"},
			"for another block":      {second, want, CauseOtherBlock, "doesn't apply to block"},
			"for another pool":       {good, Access{Pool: "BQ", ID: id.ID, Modes: ModeRead}, CauseOtherBlock, "doesn't apply to block"},
			"a reader writes":        {good, Access{Pool: "BP", ID: id.ID, Modes: ModeWrite}, CauseOtherMode, "doesn't have WRITE permission"},
			"one of two modes":       {good, Access{Pool: "BP", ID: id.ID, Modes: ModeRead | ModeReplace}, CauseOtherMode, "permission"},
			"another medium":         {good, Access{Pool: "BP", ID: id.ID, Type: dfs.StorageDisk}, CauseOtherStorage, "DISK"},
			"another volume":         {good, Access{Pool: "BP", ID: id.ID, Storage: "t"}, CauseOtherStorage, "storage t"},
			"signed with no key yet": {(&BlockKeys{LifetimeMS: 1}).Sign(id, now, protobuf), want, CauseUnknownKey, "keyID=0"},
		} {
			err := ring.CheckAccess(c.token, c.want, now)
			assert.Equal(t, c.cause, rejectionCause(err), name)
			assert.ErrorContains(t, err, c.text, name)
		}
		for i := range good.Identifier {
			changed := slices.Clone(good.Identifier)
			changed[i] ^= 1
			assert.NotEmpty(t, rejectionCause(ring.CheckAccess(&dfs.Token{Identifier: changed, Password: good.Password}, want, now)), "byte %d changed", i)
			assert.NotEmpty(
				t,
				rejectionCause(ring.CheckAccess(&dfs.Token{Identifier: good.Identifier[:i], Password: good.Password}, want, now)),
				"cut at %d",
				i,
			)
		}
		_, err := ring.DataKeySecret(keys.Current.ID, good.Identifier, now)
		assert.Equal(t, CauseMalformed, rejectionCause(err), "an identifier as a nonce")
	}
}

// A DataNode that has missed one block key roll still accepts every valid token, and the tokens
// that it signs are accepted. Expired keys are discarded.
func TestTokensStayValidAcrossKeyRolls(t *testing.T) {
	now := time.UnixMilli(1_800_000_000_000)
	is := NewBlockTokenIssuer(BlockConfig{Enable: true, Lifetime: 3 * time.Hour, Interval: time.Hour}, 2, 3, now)
	var late, prompt BlockKeyRing
	var tokens []*dfs.Token
	ids := map[int32]bool{}
	before := is.Keys(now)
	want := Access{Pool: "BP", ID: exampleBlockTokenIdentifier().ID, Modes: ModeRead}
	for range 20 {
		late.Add(before, now)
		now = now.Add(time.Hour)
		keys := is.Keys(now)
		require.Same(t, keys, is.Keys(now.Add(59*time.Minute)))
		prompt.Add(keys, now)
		assert.NoError(t, prompt.CheckAccess(before.Sign(exampleBlockTokenIdentifier(), now.Add(59*time.Minute), false), want, now.Add(239*time.Minute)))
		tokens = append(tokens, keys.Sign(exampleBlockTokenIdentifier(), now, false))
		for age, token := range tokens {
			assert.Equal(t, len(tokens)-age <= 4, late.CheckAccess(token, want, now) == nil)
		}
		assert.Greater(t, keys.Current.ID, int32(math.MaxInt32/3*2), "the range of the third NameNode")
		assert.LessOrEqual(t, max(len(keys.All), len(late.keys)), 7)
		ids[keys.Current.ID], before = true, keys
	}
	assert.Len(t, ids, 20)
	assert.Nil(t, NewBlockTokenIssuer(BlockConfig{}, 0, 1, now).Keys(now))
}

// addToWallClock returns t with d added to its wall clock reading, but not to its monotonic one.
// Package time has no function for that.
func addToWallClock(t time.Time, d time.Duration) time.Time {
	type readings struct{ wall uint64 }
	later := t.Add(d)
	(*readings)(unsafe.Pointer(&t)).wall = (*readings)(unsafe.Pointer(&later)).wall
	return t
}

func TestKeysRollByEitherClock(t *testing.T) {
	start := time.Now()
	resumed := addToWallClock(start, 35*time.Hour)
	require.Zero(t, resumed.Sub(start))
	setBack := addToWallClock(start.Add(10*time.Hour), -35*time.Hour)
	for _, now := range []time.Time{resumed, setBack} {
		is := NewBlockTokenIssuer(BlockConfig{Enable: true}, 0, 1, start)
		before, keys := is.Keys(start), is.Keys(now)
		require.NotEqual(t, before.Current.ID, keys.Current.ID)
		var ring BlockKeyRing
		ring.Add(keys, now)
		b := exampleBlockTokenIdentifier()
		want := Access{Pool: b.Pool, ID: b.ID, Modes: ModeRead}
		require.NoError(t, ring.CheckAccess(keys.Sign(b, now, false), want, now))
	}
}

package array

import (
	"bytes"
	"encoding/binary"
	"errors"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/vfs"
)

// parseMetadataLog scans a new log file with the given contents.
func parseMetadataLog(contents []byte, arrayID uuid, gen uint64) (*diskLog, error) {
	disk := vfs.NewMem()
	file, err := disk.Create("/log")
	if err != nil {
		return nil, err
	}
	_, err = file.WriteAt(contents, 0)
	if err := errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	return scanMetadataLog(disk, "/log", arrayID, gen)
}

// appendFlushBatch appends a batch to a log of generation 3.
func appendFlushBatch(log []byte, seq uint64, records []byte) []byte {
	batch := append(make([]byte, batchHeaderSize), records...)
	writeLogBatchHeader(batch, uuid{}, seq, 3, batchFlush)
	return append(log, batch...)
}

func TestOnlyAnIntactBatchAfterTheInvalidOneIsAGap(t *testing.T) {
	checkpoint := newDirTree().newCheckpointView().encode(uuid{}, 5, 3)
	hasGap := func(rest ...[]byte) bool {
		log, err := parseMetadataLog(slices.Concat(checkpoint, slices.Concat(rest...)), uuid{}, 3)
		require.NoError(t, err)
		require.EqualValues(t, 5, log.seq)
		return log.hasGap()
	}

	torn := appendFlushBatch(nil, 6, []byte("records"))[:batchHeaderSize+1]
	require.False(t, hasGap())
	require.False(t, hasGap(torn))
	require.False(t, hasGap(torn, make([]byte, 2*logReadBufferSize)))
	require.False(t, hasGap(torn, []byte(batchMagic)))
	for distance := logReadBufferSize - 40; distance < logReadBufferSize+8; distance++ {
		require.True(t, hasGap(make([]byte, distance), appendFlushBatch(nil, 7, nil)), distance)
	}

	// Any bit may be the corrupt one, even one that makes the batch seem to contain the next.
	for bit := range 8 * len(appendFlushBatch(nil, 6, []byte("records"))) {
		corrupt := appendFlushBatch(nil, 6, []byte("records"))
		corrupt[bit/8] ^= 1 << (bit % 8)
		require.True(t, hasGap(corrupt, appendFlushBatch(nil, 7, nil), make([]byte, 1000)), bit)
	}
}

// A power failure keeps any subset of a batch's sectors, and a user may have stored a copy of the
// log in them, or an imitation.
func TestTornBatchThatContainsBatchesIsNoGap(t *testing.T) {
	const sectors = 3
	checkpoint := newDirTree().newCheckpointView().encode(uuid{}, 5, 3)

	for _, innerSeq := range []uint64{4, 5, 6, 7, 1000} {
		records := bytes.Repeat([]byte("R"), sectors*sectorSize-batchHeaderSize)
		copy(records[sectorSize:], appendFlushBatch(nil, innerSeq, nil))

		for keptSectors := range 1<<sectors - 1 {
			torn := appendFlushBatch(nil, 6, records)
			for sector := range sectors {
				if keptSectors&(1<<sector) == 0 {
					clear(torn[sector*sectorSize:][:sectorSize])
				}
			}

			// These bytes are exactly those of a log in which a sector was zeroed.
			lostHeader := keptSectors&1 == 0
			if lostHeader && (innerSeq == 6 || innerSeq == 7) {
				continue
			}

			log, err := parseMetadataLog(slices.Concat(checkpoint, torn), uuid{}, 3)
			require.NoError(t, err)
			require.False(t, log.hasGap(), "batch %d inside, sectors %03b", innerSeq, keptSectors)
		}
	}
}

func TestScanOfALongLogNeedsLittleMemoryDespiteACorruptLength(t *testing.T) {
	const logSize = 16 << 20
	contents := newDirTree().newCheckpointView().encode(uuid{}, 5, 3)
	lengthOffset := len(contents) + 4
	contents = appendFlushBatch(contents, 6, make([]byte, logSize))
	binary.BigEndian.PutUint32(contents[lengthOffset:], logSize-1)
	log, err := parseMetadataLog(contents, uuid{}, 3)
	require.NoError(t, err)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	log, err = scanMetadataLog(log.fs, log.path, uuid{}, 3)
	require.NoError(t, err)
	_, err = log.replay()
	runtime.ReadMemStats(&after)

	require.NoError(t, err)
	require.EqualValues(t, 5, log.seq)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(logSize/4))
}

func TestReplayRejectsALogThatChangedAfterItsScan(t *testing.T) {
	checkpoint := slices.Clip(sampleTree(t).newCheckpointView().encode(uuid{}, 5, 3))
	original := appendFlushBatch(checkpoint, 6, nil)
	intact, err := parseMetadataLog(original, uuid{}, 3)
	require.NoError(t, err)

	for name, contents := range map[string][]byte{
		"truncated":  checkpoint,
		"zeroed":     append(checkpoint, make([]byte, batchHeaderSize)...),
		"renumbered": appendFlushBatch(checkpoint, 7, nil),
	} {
		changed, err := parseMetadataLog(original, uuid{}, 3)
		require.NoError(t, err)
		file := mustOpenWrite(t, changed.fs, changed.path)
		_, err = file.WriteAt(contents, 0)
		require.NoError(t, errors.Join(err, file.Truncate(int64(len(contents))), file.Close()))

		_, err = changed.replay()
		require.ErrorContains(t, err, changed.path, name)
		tree, err := replayAnyLog([]*diskLog{changed, intact})
		require.NoError(t, err, name)
		require.Equal(t, dumpTree(sampleTree(t)), dumpTree(tree), name)
	}
}

package client

import (
	"io"
	"testing"

	"github.com/stretchr/testify/assert"

	"redoubt/dfs"
)

func TestDataNodeOnTwoBrokenLinksIsBlamedAlone(t *testing.T) {
	locate := func(uuid string) dfs.ReplicaLoc {
		return dfs.ReplicaLoc{Node: &dfs.DataNodeInfo{DataNodeID: dfs.DataNodeID{UUID: uuid}}}
	}
	isolated, a, b := locate("isolated"), locate("a"), locate("b")
	for _, second := range [][2]dfs.ReplicaLoc{{isolated, b}, {b, isolated}} {
		var failed failedNodes
		failed.addBrokenLink(isolated, a)
		assert.Equal(t, []*dfs.DataNodeInfo{a.Node}, failed.nodes)
		failed.addBrokenLink(second[0], second[1])
		assert.Equal(t, []*dfs.DataNodeInfo{isolated.Node}, failed.nodes)
	}
}

func TestWriterRecognizesErrorsWhateverThePath(t *testing.T) {
	failed := failedNodes{cause: io.EOF}
	for _, path := range misleadingPaths {
		refusal := newSafeModeError(dfs.SafeMode, path, "It was turned on manually.")
		assert.Same(t, refusal, failed.explainExclusions(refusal), path)
		assert.False(t, isBlockGoneError(refusal), path)

		tooFew := dfs.Errorf(dfs.Other, "File %s could only be written to 0 of the 1 nodes.", path)
		assert.EqualError(t, failed.explainExclusions(tooFew), tooFew.Msg+" A DataNode failed: EOF")
	}
	assert.True(t, isBlockGoneError(dfs.Errorf(dfs.Other, "blk_1_2 does not exist or is not under construction")))
}

package client

import (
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

package token

import (
	"strconv"
	"strings"

	"redoubt/dfs"
)

// paddingPrefix starts the service field of a token that has a padding. HDFS leaves that field of
// a block token empty, and clients pass it on to DataNodes, even if block tokens are disabled.
const paddingPrefix = "redoubt-padding:"

// WithPadding returns a copy of the block token t, which may be nil, for a writer whose offsets and
// lengths exceed the replica's by padding bytes. It returns t itself if padding is 0. The padding
// needs no signature, because a DataNode subtracts it before it checks a write.
func WithPadding(t *dfs.Token, padding int64) *dfs.Token {
	if padding == 0 {
		return t
	}
	var padded dfs.Token
	if t != nil {
		padded = *t
	}
	padded.Service = paddingPrefix + strconv.FormatInt(padding, 10)
	return &padded
}

// ParsePadding returns the padding that WithPadding has put into t, or 0.
func ParsePadding(t *dfs.Token) int64 {
	if t == nil || !strings.HasPrefix(t.Service, paddingPrefix) {
		return 0
	}
	padding, err := strconv.ParseInt(t.Service[len(paddingPrefix):], 10, 64)
	if err != nil || padding < 0 {
		return 0
	}
	return padding
}

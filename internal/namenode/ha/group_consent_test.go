package ha

import (
	"context"
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewGroupNeedsConsentOfAMajority(t *testing.T) {
	n := &Node{opt: Options{Name: "nn1", First: "nn1"}}
	responses := map[rune]peerResponse{
		'y': {controlResponse: controlResponse{Blank: true, Promised: "nn1"}},
		'n': {controlResponse: controlResponse{Blank: true, Promised: "nn2"}},
		'b': {controlResponse: controlResponse{Blank: true}},
		'f': {controlResponse: controlResponse{Founder: true}},
		'm': {}, // a member of a group
		'?': {err: context.DeadlineExceeded},
		'd': {err: &net.DNSError{IsTimeout: true}},
		'-': {err: syscall.ECONNREFUSED},
	}
	for peers, want := range map[string]bool{
		"y?": true, "yy?": true, "--": true,
		"?": false, "y??": false, "n?": false, "-?": false, "-d": false, "yf": false, "ym": false,
		"b?": false, "bb": false,
	} {
		var replies []peerResponse
		for _, peer := range peers {
			replies = append(replies, responses[peer])
		}
		reason, err := n.checkConsentToStartGroup(replies, false)
		require.Equal(t, want, reason == "" && err == nil, peers)
	}
}

package hadooprpc

import "encoding/binary"

// LeaderCheck says which responses must wait until the server has confirmed that it is still the
// Raft leader; see Server.ConfirmLeader. This keeps a deposed leader from serving stale data.
type LeaderCheck uint8

// The LeaderCheck modes, which select the responses that wait for a Raft leadership check.
const (
	CheckNone   LeaderCheck = iota
	CheckErrors             // check leadership only before error responses; used for writes
	CheckAll                // check leadership before every response; used for reads
)

// RequireLeaderCheck makes the call's response wait until the server has confirmed that it is still
// the Raft leader. It must be called before the response is computed. term is the nonzero term in
// which this server is the leader.
func (c *Call) RequireLeaderCheck(mode LeaderCheck, term uint64) { c.leaderCheck, c.term = mode, term }

// unconfirmedFrames lists the queued responses that must wait for a Raft leadership check.
type unconfirmedFrames struct {
	term    uint64 // the oldest Raft term in which one of the responses was computed
	offsets []int  // start offset of each frame
}

func (f *unconfirmedFrames) add(frameOffset int, term uint64) {
	if len(f.offsets) == 0 || term < f.term {
		f.term = term
	}
	f.offsets = append(f.offsets, frameOffset)
}

// replaceWithStandbyErrors handles a failed Raft leadership check. It replaces each response that
// was waiting for the check with a StandbyException.
func (f *unconfirmedFrames) replaceWithStandbyErrors(frames []byte, cause error) []byte {
	var out []byte
	copied := 0
	for _, start := range f.offsets {
		end := start + 4 + int(binary.BigEndian.Uint32(frames[start:]))
		head, _, err := cutDelimitedMessage(frames[start+4 : end])
		var header responseHeader
		if err == nil {
			err = header.decode(head)
		}
		if err != nil {
			panic("hadooprpc: cannot decode this server's own response: " + err.Error())
		}

		out = append(out, frames[copied:start]...)
		standby := &RemoteError{Class: classStandby, Message: cause.Error(), Detail: ErrorApplication}
		out = appendErrorFrame(out, responseHeader{callID: header.callID, clientID: header.clientID}, standby)
		copied = end
	}
	return append(out, frames[copied:]...)
}

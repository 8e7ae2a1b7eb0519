package clientrpc

import (
	"redoubt/dfs"
)

// server holds the state shared by the RPC handlers, like NameNodeRpcServer in HDFS.
type server struct {
	nn  NameNode
	opt Options
	// listingSlots is a semaphore that limits how many directory listings run on worker goroutines.
	listingSlots chan struct{}
	movers       moverTracker
}

// currentHAState returns this NameNode's HA state. Without HA it is always active.
func (s *server) currentHAState() dfs.HAState {
	if s.opt.Group == nil {
		return dfs.HAActive
	}
	return s.opt.Group.State()
}

func unsupportedErrorf(format string, args ...any) error {
	return dfs.Errorf(dfs.Unsupported, format, args...)
}

func illegalArgumentf(format string, args ...any) error {
	return dfs.Errorf(dfs.IllegalArgument, format, args...)
}

package clientrpc

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func TestListingSlotIsFreedOnceByItsCallOrItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &server{listingSlots: make(chan struct{}, 1)}
		conn, closeConn := context.WithCancel(t.Context())
		s.tryAcquireListingSlot(conn)()
		releaseDropped := s.tryAcquireListingSlot(conn)
		require.Nil(t, s.tryAcquireListingSlot(conn))
		closeConn()
		synctest.Wait()
		require.NotNil(t, s.tryAcquireListingSlot(t.Context()))
		releaseDropped()
		require.Len(t, s.listingSlots, 1)
	})
}

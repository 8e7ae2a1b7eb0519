package namenode

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/namenode/namespace"
)

func TestListingCacheStoresResponses(t *testing.T) {
	var a listingCache
	page := func(after string, limit int) namespace.ListingVersion {
		return namespace.ListingVersion{Dir: 16390, After: after, Limit: limit}
	}
	_, again := a.get(page("", 9))
	require.False(t, again, "a page that is read once isn't worth it")
	response, again := a.get(page("", 9))
	require.True(t, again)
	require.Nil(t, response)
	a.put(page("", 9), []byte("all"))
	response, _ = a.get(page("", 9))
	require.Equal(t, "all", string(response))
	_, again = a.get(page("a", 9))
	require.False(t, again, "another page of the same directory")
	a.put(page("a", 9), []byte("b and c"))
	for after, want := range map[string]string{"": "all", "a": "b and c"} {
		response, _ = a.get(page(after, 9))
		require.Equal(t, want, string(response))
	}
	a.put(page("b", 9), make([]byte, maxCachedDirBytes))
	response, _ = a.get(page("b", 9))
	require.Nil(t, response, "a page beyond the directory's size limit must not be cached")
	response, _ = a.get(page("", 9))
	require.Equal(t, "all", string(response))
	response, _ = a.get(page("", 2))
	require.Nil(t, response, "a request with another page size must miss the cache")
}

package namenode

import (
	"strings"
	"sync/atomic"

	"redoubt/internal/namenode/namespace"
)

// Many clients, such as query planners, list the same directory repeatedly. So the encoded response
// for a page is cached on its second listing, until the directory changes:
//
//	list d    page not in the cache       a marker is stored; the response is not cached
//	list d    marker found                the response is encoded and cached
//	list d    cache hit
//	chmod d/f d's pages get new versions  markers and responses are invalid
//
// The cache is direct-mapped by directory, so it uses at most listingCacheSlots * maxCachedDirBytes
// = 32 MiB.
const (
	listingCacheSlots = 64
	maxCachedDirBytes = 512 << 10 // enough for about 5,000 directory entries
	// Maximum listing pages tracked per directory, with or without a cached response.
	maxCachedPages = 64
)

// listingCache caches encoded getListing responses.
type listingCache [listingCacheSlots]atomic.Pointer[cachedDirListing]

// cachedDirListing holds one directory's cached getListing responses. It is immutable, so readers
// need no lock.
type cachedDirListing struct {
	version namespace.ListingVersion // version of the directory when its listing was cached
	size    int                      // total bytes of the responses
	pages   []cachedPage
}

type cachedPage struct {
	after    string
	response []byte // nil if the page was listed once and is not cached yet
}

// get returns the cached response for a listing page, or nil if there is none for the directory's
// current version. seen reports whether the page was listed recently, which makes its response
// worth caching.
func (c *listingCache) get(version namespace.ListingVersion) (response []byte, seen bool) {
	if cached := c[version.Dir%listingCacheSlots].Load(); cached.matchesVersion(version) {
		for i := range cached.pages {
			if cached.pages[i].after == version.After {
				return cached.pages[i].response, true
			}
		}
	}

	c.put(version, nil)
	return nil, false
}

// matchesVersion reports whether the cached listing belongs to the given version of the directory.
func (d *cachedDirListing) matchesVersion(version namespace.ListingVersion) bool {
	version.After = ""
	return d != nil && d.version == version
}

// put caches an encoded getListing response, taking ownership of the slice.
func (c *listingCache) put(version namespace.ListingVersion, response []byte) {
	slot := &c[version.Dir%listingCacheSlots]
	old := slot.Load()

	updated := &cachedDirListing{
		version: version,
		size:    len(response),
		pages:   []cachedPage{{strings.Clone(version.After), response}},
	}
	updated.version.After = ""
	if old.matchesVersion(version) {
		for _, page := range old.pages {
			if page.after != version.After {
				updated.pages = append(updated.pages, page)
				updated.size += len(page.response)
			}
		}
	}

	if updated.size <= maxCachedDirBytes && len(updated.pages) <= maxCachedPages {
		// If another goroutine has updated this slot first, keep its entry.
		slot.CompareAndSwap(old, updated)
	}
}

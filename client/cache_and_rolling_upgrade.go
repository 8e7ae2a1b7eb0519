package client

import (
	"context"
	"time"

	"redoubt/internal/wire/hdfspb"
)

// Only Hadoop's servers implement centralized caching. Redoubt's return empty results.

// CachePool limits the bytes that its cache directives may pin in DataNode memory.
type CachePool struct {
	Name, Owner, Group string
	Mode               uint32
	Limit              int64         // pool limit in bytes; negative means unlimited
	MaxAge             time.Duration // maximum directive lifetime; negative means unlimited
}

// unlimitedCacheThreshold is the value at or above which a cache pool's byte limit means
// "unlimited". An expiry time of at least a quarter of it means "never".
const unlimitedCacheThreshold = 1 << 62

// CachePools returns all cache pools.
func (a Admin) CachePools(ctx context.Context) (list []CachePool, err error) {
	for after, more := "", true; more; {
		req := &hdfspb.PathRequest{Src: &after}
		var resp hdfspb.ListCachePoolsResponse
		if err := a.c.names.callClientProtocol(ctx, "listCachePools", req, &resp); err != nil {
			return nil, err
		}

		for _, entry := range resp.Entries {
			pool := CachePool{
				Name:   entry.Info.GetPoolName(),
				Owner:  entry.Info.GetOwnerName(),
				Group:  entry.Info.GetGroupName(),
				Mode:   uint32(entry.Info.GetMode()),
				Limit:  -1,
				MaxAge: -1,
			}
			limit := entry.Info.GetLimit()
			if entry.Info.Limit != nil && limit < unlimitedCacheThreshold {
				pool.Limit = limit
			}
			maxAge := entry.Info.GetMaxRelativeExpiry()
			if entry.Info.MaxRelativeExpiry != nil && maxAge < unlimitedCacheThreshold/4 {
				pool.MaxAge = time.Duration(maxAge) * time.Millisecond
			}

			list = append(list, pool)
			after = pool.Name
		}
		more = resp.GetHasMore() && len(resp.Entries) > 0
	}
	return list, nil
}

// CacheDirective asks DataNodes to keep the blocks of a path in memory.
type CacheDirective struct {
	ID          int64
	Path, Pool  string
	Replication int
	Expires     time.Time // expiry time; the zero value means never
}

// CacheDirectives returns the directives that match the non-zero ID, Path and Pool of filter.
func (a Admin) CacheDirectives(ctx context.Context, filter CacheDirective) (list []CacheDirective, err error) {
	want := new(hdfspb.CacheDirectiveInfo)
	if filter.ID != 0 {
		want.Id = &filter.ID
	}
	if filter.Path != "" {
		want.Path = &filter.Path
	}
	if filter.Pool != "" {
		want.Pool = &filter.Pool
	}

	for after, more := int64(0), true; more; {
		var resp hdfspb.ListCacheDirectivesResponse
		req := &hdfspb.ListCacheDirectivesRequest{PrevId: &after, Filter: want}
		if err := a.c.names.callClientProtocol(ctx, "listCacheDirectives", req, &resp); err != nil {
			return nil, err
		}

		for _, entry := range resp.Elements {
			directive := CacheDirective{
				ID:          entry.Info.GetId(),
				Path:        entry.Info.GetPath(),
				Pool:        entry.Info.GetPool(),
				Replication: int(entry.Info.GetReplication()),
			}
			expiry := entry.Info.GetExpiration()
			if expiry != nil && expiry.GetMillis() < unlimitedCacheThreshold/4 {
				directive.Expires = time.UnixMilli(expiry.GetMillis())
			}

			list = append(list, directive)
			after = directive.ID
		}
		more = resp.GetHasMore() && len(resp.Elements) > 0
	}
	return list, nil
}

// RemoveCachePool removes a cache pool with its directives.
func (a Admin) RemoveCachePool(ctx context.Context, name string) error {
	return a.c.names.callClientProtocol(ctx, "removeCachePool", &hdfspb.PathRequest{Src: &name}, nil)
}

// RemoveCacheDirective removes a cache directive.
func (a Admin) RemoveCacheDirective(ctx context.Context, id int64) error {
	return a.c.names.callClientProtocol(ctx, "removeCacheDirective", &hdfspb.Int64Request{Id: &id}, nil)
}

// RollingAction selects whether RollingUpgrade queries, prepares or finalizes an upgrade. The
// values are HDFS's wire values.
type RollingAction uint32

const (
	RollingQuery    RollingAction = 1
	RollingPrepare  RollingAction = 2
	RollingFinalize RollingAction = 3
)

// RollingState is the state of a rolling upgrade.
type RollingState int

const (
	RollingNone      RollingState = iota // no rolling upgrade is in progress
	RollingPreparing                     // rollback images are being created
	RollingReady                         // the rollback images exist, so the rolling upgrade can proceed
	RollingFinalized
)

// RollingUpgradeInfo describes a rolling upgrade. It is zero if none is in progress.
type RollingUpgradeInfo struct {
	State        RollingState
	PoolID       string
	StartTime    int64 // in Unix ms
	FinalizeTime int64 // in Unix ms; 0 unless State is RollingFinalized
}

// RollingUpgrade queries, prepares or finalizes a rolling upgrade, and describes it.
func (a Admin) RollingUpgrade(ctx context.Context, action RollingAction) (RollingUpgradeInfo, error) {
	req := &hdfspb.RollingUpgradeRequest{Action: new(uint32(action))}
	var resp hdfspb.RollingUpgradeResponse
	err := a.c.names.callClientProtocol(ctx, "rollingUpgrade", req, &resp)
	upgrade := resp.RollingUpgradeInfo
	if err != nil || upgrade == nil {
		return RollingUpgradeInfo{}, err
	}

	info := RollingUpgradeInfo{
		State:        RollingPreparing,
		PoolID:       upgrade.GetStatus().GetBlockPoolId(),
		StartTime:    int64(upgrade.GetStartTime()),
		FinalizeTime: int64(upgrade.GetFinalizeTime()),
	}
	switch {
	case info.FinalizeTime > 0:
		info.State = RollingFinalized
	case upgrade.GetCreatedRollbackImages():
		info.State = RollingReady
	}
	return info, nil
}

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
		var resp hdfspb.ListCachePoolsResponse
		if err := a.c.names.callClientProtocol(ctx, "listCachePools", &hdfspb.PathRequest{Src: &after}, &resp); err != nil {
			return nil, err
		}
		for _, e := range resp.Entries {
			p := CachePool{
				Name:   e.Info.GetPoolName(),
				Owner:  e.Info.GetOwnerName(),
				Group:  e.Info.GetGroupName(),
				Mode:   uint32(e.Info.GetMode()),
				Limit:  -1,
				MaxAge: -1,
			}
			if n := e.Info.GetLimit(); e.Info.Limit != nil && n < unlimitedCacheThreshold {
				p.Limit = n
			}
			if n := e.Info.GetMaxRelativeExpiry(); e.Info.MaxRelativeExpiry != nil && n < unlimitedCacheThreshold/4 {
				p.MaxAge = time.Duration(n) * time.Millisecond
			}
			list, after = append(list, p), p.Name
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
		for _, e := range resp.Elements {
			d := CacheDirective{ID: e.Info.GetId(), Path: e.Info.GetPath(), Pool: e.Info.GetPool(), Replication: int(e.Info.GetReplication())}
			if x := e.Info.GetExpiration(); x != nil && x.GetMillis() < unlimitedCacheThreshold/4 {
				d.Expires = time.UnixMilli(x.GetMillis())
			}
			list, after = append(list, d), d.ID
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
	var resp hdfspb.RollingUpgradeResponse
	err := a.c.names.callClientProtocol(ctx, "rollingUpgrade", &hdfspb.RollingUpgradeRequest{Action: new(uint32(action))}, &resp)
	p := resp.RollingUpgradeInfo
	if err != nil || p == nil {
		return RollingUpgradeInfo{}, err
	}
	info := RollingUpgradeInfo{State: RollingPreparing, PoolID: p.GetStatus().GetBlockPoolId(),
		StartTime: int64(p.GetStartTime()), FinalizeTime: int64(p.GetFinalizeTime())}
	switch {
	case info.FinalizeTime > 0:
		info.State = RollingFinalized
	case p.GetCreatedRollbackImages():
		info.State = RollingReady
	}
	return info, nil
}

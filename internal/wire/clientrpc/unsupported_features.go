package clientrpc

import (
	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

// unsupportedFeatureMethods returns the handlers for HDFS features that Redoubt lacks. Queries,
// which clients send routinely, succeed as if the feature were unused. Modifications fail with the
// message that HDFS uses when the feature is disabled.
func (s *server) unsupportedFeatureMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"createSymlink": hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.createSymlink),

		"addCachePool":         hdfsrpc.AlwaysFailingMethod(errNoCache),
		"modifyCachePool":      hdfsrpc.AlwaysFailingMethod(errNoCache),
		"removeCachePool":      hdfsrpc.InlineMethod(hadooprpc.Superuser, s.removeCachePool),
		"listCachePools":       emptyListingMethod,
		"addCacheDirective":    hdfsrpc.AlwaysFailingMethod(errNoCache),
		"modifyCacheDirective": hdfsrpc.AlwaysFailingMethod(errNoCache),
		"removeCacheDirective": hdfsrpc.InlineMethod(hadooprpc.AnyUser, s.removeCacheDirective),
		"listCacheDirectives":  emptyListingMethod,
	}
}

var errNoCache = unsupportedErrorf("centralized cache management is not supported")

// classInvalidRequest is a Java exception class that has no corresponding dfs.Kind.
const classInvalidRequest = "org.apache.hadoop.fs.InvalidRequestException"

// emptyMessageMethod sends an empty response, which is valid if all its fields are optional.
var emptyMessageMethod = hadooprpc.Method{
	Permission: hadooprpc.AnyUser,
	Serve:      func(c *hadooprpc.Call) { c.ReplyBytes(nil) },
}

// emptyListingMethod sends a listing with no entries and hasMore (field 2) false.
var emptyListingMethod = hadooprpc.Method{
	Permission: hadooprpc.AnyUser,
	Serve:      func(c *hadooprpc.Call) { c.ReplyBytes([]byte{2 << 3, 0}) },
}

func (s *server) removeCachePool(_ *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return nil, hdfsrpc.NewException(classInvalidRequest, "Cannot remove non-existent cache pool "+r.GetSrc())
}

func (s *server) removeCacheDirective(_ *hadooprpc.Call, r *hdfspb.Int64Request) (hadooprpc.Marshaler, error) {
	return nil, hdfsrpc.NewException(classInvalidRequest,
		dfs.Errorf(dfs.Other, "No directive with ID %d found.", r.GetId()).Msg)
}

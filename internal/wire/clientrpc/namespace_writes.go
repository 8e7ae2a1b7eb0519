package clientrpc

import (
	"redoubt/dfs"
	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
	"redoubt/internal/wire/hdfsrpc"
)

func (s *server) namespaceWriteMethods() hadooprpc.Methods {
	return hadooprpc.Methods{
		"mkdirs":               hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.mkdirs),
		"delete":               hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.deletePath),
		"rename":               hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.rename),
		"rename2":              hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.rename2),
		"setPermission":        hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setPermission),
		"setOwner":             hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setOwner),
		"setTimes":             hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setTimes),
		"setReplication":       hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setReplication),
		"setStoragePolicy":     hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setStoragePolicy),
		"unsetStoragePolicy":   hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.unsetStoragePolicy),
		"satisfyStoragePolicy": hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.satisfyStoragePolicy),
		"concat":               hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.concat),
		"truncate":             hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.truncate),
		"setQuota":             hdfsrpc.WorkerMethod(hadooprpc.CheckedByHandler, s.setQuota),
	}
}

func (s *server) mkdirs(c *hadooprpc.Call, r *mkdirsRequest) (hadooprpc.Marshaler, error) {
	ok, err := s.nn.Mkdirs(c.Context(), &c.Caller, &r.MkdirsRequest)
	return hdfsrpc.BoolResponse(ok), err
}

func (s *server) deletePath(c *hadooprpc.Call, r *deleteRequest) (hadooprpc.Marshaler, error) {
	ok, err := s.nn.Delete(c.Context(), &c.Caller, r.src, r.recursive)
	return hdfsrpc.BoolResponse(ok), err
}

func (s *server) rename(c *hadooprpc.Call, r *renameRequest) (hadooprpc.Marshaler, error) {
	ok, err := s.nn.Rename(c.Context(), &c.Caller, r.src, r.dst)
	return hdfsrpc.BoolResponse(ok), err
}

func (s *server) rename2(c *hadooprpc.Call, r *rename2Request) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.Rename2(c.Context(), &c.Caller, r.src, r.dst, r.RenameOptions)
}

func (s *server) setPermission(c *hadooprpc.Call, r *hdfspb.SetPermissionRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.SetPermission(c.Context(), &c.Caller, r.GetSrc(), hdfsconv.ModeFromProto(r.Permission))
}

func (s *server) setOwner(c *hadooprpc.Call, r *hdfspb.SetOwnerRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.SetOwner(c.Context(), &c.Caller, r.GetSrc(), r.GetUsername(), r.GetGroupname())
}

// setTimes sets a path's modification and access times. A time of 2^64-1 (-1) is left unchanged.
func (s *server) setTimes(c *hadooprpc.Call, r *hdfspb.SetTimesRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.SetTimes(c.Context(), &c.Caller, r.GetSrc(), int64(r.GetMtime()), int64(r.GetAtime()))
}

func (s *server) setReplication(c *hadooprpc.Call, r *hdfspb.SetReplicationRequest) (hadooprpc.Marshaler, error) {
	ok, err := s.nn.SetReplication(c.Context(), &c.Caller, r.GetSrc(), clampReplication(r.GetReplication()))
	return hdfsrpc.BoolResponse(ok), err
}

func (s *server) setStoragePolicy(c *hadooprpc.Call, r *hdfspb.SetStoragePolicyRequest) (hadooprpc.Marshaler, error) {
	if r.GetPolicyName() == "" { // reject an empty name, which would unset the storage policy
		return nil, illegalArgumentf("Cannot find a block policy with the name ")
	}
	return hdfsrpc.Empty, s.nn.SetStoragePolicy(c.Context(), &c.Caller, r.GetSrc(), r.GetPolicyName())
}

func (s *server) unsetStoragePolicy(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.SetStoragePolicy(c.Context(), &c.Caller, r.GetSrc(), "")
}

func (s *server) satisfyStoragePolicy(c *hadooprpc.Call, r *hdfspb.PathRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.SatisfyStoragePolicy(c.Context(), &c.Caller, r.GetSrc())
}

func (s *server) concat(c *hadooprpc.Call, r *hdfspb.ConcatRequest) (hadooprpc.Marshaler, error) {
	return hdfsrpc.Empty, s.nn.Concat(c.Context(), &c.Caller, r.GetTrg(), r.Srcs)
}

func (s *server) truncate(c *hadooprpc.Call, r *hdfspb.TruncateRequest) (hadooprpc.Marshaler, error) {
	length := int64(r.GetNewLength())
	if length < 0 {
		return nil, illegalArgumentf("Cannot truncate to a negative file size: %d.", length)
	}
	ok, err := s.nn.Truncate(c.Context(), &c.Caller, r.GetSrc(), length, r.GetClientName())
	return hdfsrpc.BoolResponse(ok), err
}

// setQuota passes HDFS's special values through: 2^63-1 leaves a quota unchanged, and -1 clears it.
func (s *server) setQuota(c *hadooprpc.Call, r *hdfspb.SetQuotaRequest) (hadooprpc.Marshaler, error) {
	var typ dfs.StorageType
	if r.StorageType != nil {
		typ = dfs.StorageType(*r.StorageType)
	}

	err := s.nn.SetQuota(c.Context(), &c.Caller, r.GetPath(),
		int64(r.GetNamespaceQuota()), int64(r.GetStoragespaceQuota()), typ)
	if dfs.Is(err, dfs.Unsupported) {
		return nil, hdfsrpc.NewException(
			"org.apache.hadoop.hdfs.server.namenode.UnsupportedActionException",
			err.Error(),
		)
	}
	return hdfsrpc.Empty, err
}

package admin

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfspb"
)

// hadoopResponses holds HDFS 3.4.3's responses to RPCs for features that Redoubt lacks.
var hadoopResponses = map[string]hadooprpc.Marshaler{
	"getErasureCodingPolicies": &hdfspb.GetErasureCodingPoliciesResponse{EcPolicies: []*hdfspb.ErasureCodingPolicy{
		newECPolicyProto("XOR-2-1-1024k", "xor", 2, 1, 4, 1), newECPolicyProto("RS-6-3-1024k", "rs", 6, 3, 1, 2)}},
	"getErasureCodingPolicy": &hdfspb.GetErasureCodingPolicyResponse{EcPolicy: newECPolicyProto("RS-6-3-1024k", "rs", 6, 3, 1, 2)},
	"getErasureCodingCodecs": &hdfspb.GetErasureCodingCodecsResponse{Codec: []*hdfspb.ErasureCodingCodec{
		{Codec: new("xor"), Coders: new("xor_native, xor_java")}, {Codec: new("rs"), Coders: new("rs_native, rs_java")}}},
	"enableErasureCodingPolicy":  &hdfspb.Empty{},
	"disableErasureCodingPolicy": &hdfspb.Empty{},
	"getECTopologyResultForPolicies": &hdfspb.ECTopologyResponse{Response: &hdfspb.ECTopologyResult{IsSupported: new(false),
		ResultMessage: new("3 DataNodes are required for the erasure coding policies: XOR-2-1-1024k. The number of DataNodes is only 1.")}},
	"listCachePools": &hdfspb.ListCachePoolsResponse{HasMore: new(false), Entries: []*hdfspb.CachePoolEntry{
		{
			Info: &hdfspb.CachePoolInfo{
				PoolName:          new("p"),
				OwnerName:         new("ada"),
				GroupName:         new("engines"),
				Mode:              new(int32(0o755)),
				Limit:             new(int64(1000)),
				MaxRelativeExpiry: new(int64(60_000)),
			},
		},
		{
			Info: &hdfspb.CachePoolInfo{
				PoolName:  new("q"),
				OwnerName: new("ada"),
				GroupName: new("engines"),
				Mode:      new(int32(0o700)),
				Limit:     new(int64(1<<63 - 1)),
			},
		},
	}},
	"listCacheDirectives": &hdfspb.ListCacheDirectivesResponse{HasMore: new(false), Elements: []*hdfspb.CacheDirectiveEntry{
		{
			Info: &hdfspb.CacheDirectiveInfo{
				Id:          new(int64(1)),
				Path:        new("/d"),
				Pool:        new("p"),
				Replication: new(uint32(2)),
				Expiration:  &hdfspb.CacheDirectiveExpiration{Millis: new(int64(1_800_000_000_000)), IsRelative: new(false)},
			},
		},
		{Info: &hdfspb.CacheDirectiveInfo{Id: new(int64(2)), Path: new("/d/e"), Pool: new("p"), Replication: new(uint32(1))}},
	}},
	"removeCacheDirective": &hdfspb.Empty{},
	"removeCachePool":      &hdfspb.Empty{},
	"listEncryptionZones": &hdfspb.ListEncryptionZonesResponse{
		HasMore: new(false),
		Zones: []*hdfspb.EncryptionZone{
			{Id: new(int64(1)), Path: new("/secret"), Suite: new(uint32(2)), CryptoProtocolVersion: new(uint32(2)), KeyName: new("key")},
		},
	},
	"getFileInfo": &hdfspb.FileStatusResponse{
		Fs: &hdfspb.HdfsFileStatus{
			FileType: new(hdfspb.HdfsFileStatus_IS_FILE),
			Path:     []byte{},
			Length:   new(uint64(1)),
			Owner:    new("ada"),
			Group:    new("engines"),
			Permission: &hdfspb.FsPermission{
				Perm: new(uint32(0o644)),
			},
			ModificationTime:   new(uint64(1)),
			AccessTime:         new(uint64(1)),
			FileEncryptionInfo: &hdfspb.FileEncryptionInfo{KeyName: new("key")},
		},
	},
	"rollingUpgrade": &hdfspb.RollingUpgradeResponse{RollingUpgradeInfo: &hdfspb.RollingUpgradeInfo{
		Status: &hdfspb.RollingUpgradeStatus{
			BlockPoolId: new("BP"),
		},
		StartTime:             new(uint64(1)),
		FinalizeTime:          new(uint64(0)),
		CreatedRollbackImages: new(true),
	}},
}

func newECPolicyProto(name, codec string, dataUnits, parityUnits, id uint32, state hdfspb.ErasureCodingPolicy_State) *hdfspb.ErasureCodingPolicy {
	return &hdfspb.ErasureCodingPolicy{Name: &name, Id: &id, State: &state, CellSize: new(uint32(1 << 20)),
		Schema: &hdfspb.ECSchema{CodecName: &codec, DataUnits: &dataUnits, ParityUnits: &parityUnits}}
}

// Commands for features that Redoubt lacks work correctly against a Hadoop cluster.
func TestHadoopOnlyCommandsWorkAgainstHadoop(t *testing.T) {
	s := &hadooprpc.Server{}
	s.Handle(hdfspb.ClientProtocol, 1, hadooprpc.ServeAll(hadooprpc.AnyUser, func(c *hadooprpc.Call) {
		if a := hadoopResponses[c.Method]; a != nil {
			c.Reply(a)
			return
		}
		c.FailNoSuchMethod()
	}))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(l) }()
	defer func() {
		require.NoError(t, s.Close())
		<-ended
	}()
	for _, row := range []struct {
		line string
		code int
		says string
	}{
		{"ec -listPolicies", 0, "Erasure Coding Policies:\n" +
			"ErasureCodingPolicy=[Name=RS-6-3-1024k, Schema=[ECSchema=[Codec=rs, numDataUnits=6, numParityUnits=3]], CellSize=1048576, Id=1], State=ENABLED\n" +
			"ErasureCodingPolicy=[Name=XOR-2-1-1024k, Schema=[ECSchema=[Codec=xor, numDataUnits=2, numParityUnits=1]], CellSize=1048576, Id=4], State=DISABLED\n"},
		{"ec -listCodecs", 0, "Erasure Coding Codecs: Codec [Coder List]\n\tRS [RS_NATIVE, RS_JAVA]\n\tXOR [XOR_NATIVE, XOR_JAVA]\n"},
		{"ec -getPolicy -path /d", 0, "RS-6-3-1024k\n"},
		{"ec -enablePolicy -policy XOR-2-1-1024k", 0, "Erasure coding policy XOR-2-1-1024k is enabled\nWarning: The cluster setup does not support EC policy XOR-2-1-1024k. " +
			"Reason: 3 DataNodes are required for the erasure coding policies: XOR-2-1-1024k. The number of DataNodes is only 1.\n"},
		{"ec -disablePolicy -policy XOR-2-1-1024k", 0, "Erasure coding policy XOR-2-1-1024k is disabled\n"},
		{"ec -verifyClusterSetup -policy XOR-2-1-1024k", 2, "3 DataNodes are required for the erasure coding policies: XOR-2-1-1024k. The number of DataNodes is only 1.\n"},
		{"cacheadmin -listPools", 0, "Found 2 results.\nNAME  OWNER  GROUP    MODE  LIMIT      MAXTTL\np     ada    engines  0755  1000       1m0s\nq     ada    engines  0700  unlimited  never\n"},
		{"cacheadmin -listPools q", 0, "Found 1 result.\nNAME  OWNER  GROUP    MODE  LIMIT      MAXTTL\nq     ada    engines  0700  unlimited  never\n"},
		{"cacheadmin -listDirectives", 0, "Found 2 entries\nID  POOL  REPL  EXPIRY                PATH\n1   p     2     2027-01-15T08:00:00Z  /d\n2   p     1     never                 /d/e\n"},
		{"cacheadmin -removeDirectives -path /d", 0, "Removed cache directive 1\nRemoved cache directive 2\nRemoved every cache directive with path /d\n"},
		{"cacheadmin -removeDirective 1", 0, "Removed cached directive 1\n"},
		{"cacheadmin -removePool p", 0, "Successfully removed cache pool p.\n"},
		{"crypto -listZones", 0, "/secret  key\n\n"},
		{"crypto -getFileEncryptionInfo -path /secret/f", 0, "{cipherSuite: {name: Unknown, algorithmBlockSize: 0}, cryptoProtocolVersion: CryptoProtocolVersion{description='Encryption zones', " +
			"version=0, unknownValue=null}, edek: , iv: , keyName: key, ezKeyVersionName: }\n"},
		{"dfsadmin -rollingUpgrade query", 0, "QUERY rolling upgrade ...\nProceed with rolling upgrade:\n  Block Pool ID: BP\n" +
			"     Start Time: " + time.UnixMilli(1).Format(javaDateLayout) + " (=1)\n  Finalize Time: <NOT FINALIZED>\n"},
	} {
		words := strings.Fields(row.line)
		code, out, errOut := runCommand(t, "/", testCommands[words[0]], append([]string{"-fs", "hdfs://" + l.Addr().String()}, words[1:]...)...)
		require.Equal(t, row.code, code, "%s: %s", row.line, errOut)
		require.Equal(t, row.says, out+errOut, row.line)
	}
}

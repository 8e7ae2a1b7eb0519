package config

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/site"
)

// TestNameNodeAddressResolution checks address resolution for nameservices with and without
// dfs.ha.namenodes, for hosts, and for invalid names.
func TestNameNodeAddressResolution(t *testing.T) {
	load := func(uri string) *Conf {
		c, err := Load(site.Sources{Set: []string{"fs.defaultFS=" + uri, "dfs.nameservices=ha,one,bad",
			"dfs.ha.namenodes.ha=n1,n2", "dfs.namenode.rpc-address.ha.n1=a:1", "dfs.namenode.rpc-address.ha.n2=b", "dfs.namenode.servicerpc-address.ha.n2=b:9",
			"dfs.namenode.rpc-address.one=c:3", "dfs.ha.namenodes.bad=x"}}, DataNode)
		require.NoError(t, err)
		return c
	}
	for uri, want := range map[string][]string{
		"hdfs://ha": {"a:1", "b:8020"}, "hdfs://one/": {"c:3"}, "hdfs://h/p": {"h:8020"}, "hdfs://ha:99": {"ha:99"},
		"hdfs://[::1]": {"[::1]:8020"}, "old:7": {"old:7"},
	} {
		got, err := load(uri).DefaultFSNameNodeAddresses("dfs.namenode.rpc-address")
		require.NoError(t, err, uri)
		require.Equal(t, want, got, uri)
	}
	for _, uri := range []string{"file:///", "local", "hdfs:///x", "%", "hdfs://bad"} {
		_, err := load(uri).DefaultFSNameNodeAddresses("dfs.namenode.rpc-address")
		require.Error(t, err, uri)
	}
	got, err := load("hdfs://ha").ServiceRPCAddresses()
	require.NoError(t, err)
	require.Equal(t, []string{"a:1", "b:9"}, got)
}

func TestLocalDirParsing(t *testing.T) {
	for item, want := range map[string][2]string{
		"/a": {"", "/a"}, "file:///a/b": {"", "/a/b"}, "[ssd]file:///s": {"SSD", "/s"}, "[DISK] rel": {"DISK", "rel"}, "file:/x": {"", "/x"},
	} {
		storageType, dir, err := ParseStorageDir(item)
		require.NoError(t, err, item)
		require.Equal(t, want, [2]string{storageType, dir}, item)
	}
	for _, item := range []string{"", "[SSD", "[SSD]", "file://host/x", "file://"} {
		_, _, err := ParseStorageDir(item)
		require.Error(t, err, item)
	}
}

func TestUnknownDirPrefixIsRejected(t *testing.T) {
	for _, item := range []string{
		"RAID5:/a", "raid-5:/a", "raid6:a", "[SSD] raid1:/a", "raid5 :/a", "raid5=/a", "Spare=/a",
		"raid6:file:///a", "hdfs:/a",
		"raid5:/a", // valid only in dfs.datanode.data.dir, whose parser removes it
	} {
		_, _, err := ParseStorageDir(item)
		require.ErrorContains(t, err, "raid5:DIR,DIR,DIR", item)
	}
	for _, item := range []string{"C:/data", `C:\data`, "./raid6:/a", "/mnt/pci-0:1/a=b"} {
		_, _, err := ParseStorageDir(item)
		require.NoError(t, err, item)
	}
}

func TestUnexpandedTildeIsRejected(t *testing.T) {
	for _, item := range []string{"~", "~/a", "~ada/a", "[SSD]~/a", "file:~/a"} {
		_, _, err := ParseStorageDir(item)
		require.ErrorContains(t, err, "~ is not expanded", item)
	}
	_, _, err := ParseStorageDir("./~/a")
	require.NoError(t, err)
}

func TestWindowsDirectoriesAreNormalized(t *testing.T) {
	for dir, want := range map[string]string{`C:\data\1`: "C:/data/1", "/C:/data": "C:/data", "d:/x": "d:/x", "/data": "/data", "rel": "rel", "C:": "C:", "/a:b/c": "/a:b/c"} {
		require.Equal(t, want, normalizeWindowsPath(dir), dir)
	}
}

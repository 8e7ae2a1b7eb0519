package dnconfig_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/dfs"
)

func TestReservedSpaceSettingsApplyPerVolume(t *testing.T) {
	const key = "dfs.datanode.du.reserved"
	const calculator = key + ".calculator=org.apache.hadoop.hdfs.server.datanode.fsdataset.impl." +
		"ReservedSpaceCalculator$ReservedSpaceCalculator"
	reserve := func(dir string, storageType dfs.StorageType, settings ...string) blockstore.Reservation {
		cfg, err := loadDataNodeConfig(t, settings...)
		require.NoError(t, err)
		return cfg.DataNode.Reserve(dir, storageType)
	}

	scoped := []string{key + "=1k", key + ".ram_disk=2", key + "./d.1/=3", key + "./d.1.ssd=4"}
	require.Empty(t, mustLoadConf(t, scoped...).SettingWarnings())
	require.EqualValues(t, 1024, reserve("/other", dfs.StorageDisk, scoped...).Bytes)
	require.EqualValues(t, 2, reserve("/other", dfs.StorageRAMDisk, scoped...).Bytes)
	require.EqualValues(t, 3, reserve("/d.1", dfs.StorageRAMDisk, scoped...).Bytes)
	require.EqualValues(t, 4, reserve("/d.1", dfs.StorageSSD, scoped...).Bytes)

	for class, want := range map[string]blockstore.Reservation{
		"Absolute":     {Bytes: 7},
		"Percentage":   {Percent: 20},
		"Conservative": {Bytes: 7, Percent: 20},
		"Aggressive":   {Bytes: 7, Percent: 20, Smaller: true},
	} {
		got := reserve("/d", dfs.StorageDisk, calculator+class, key+"=7", key+".pct=10", key+".pct.disk=20")
		require.Equal(t, want, got, class)
	}

	require.Contains(t, mustLoadConf(t, key+".pct=10").SettingWarnings()[0].Message, "calculator")
	require.Len(t, mustLoadConf(t, key+".dsik=10").SettingWarnings(), 1)
	_, err := loadDataNodeConfig(t, calculator+"Conservative", key+".disk=-1", key+".pct.ssd=101")
	require.ErrorContains(t, err, key+`.disk = "-1": want a size`)
	require.ErrorContains(t, err, key+`.pct.ssd = "101": want an integer`)
}

package datanode

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"redoubt/blockstore"
	"redoubt/blockstore/array"
	"redoubt/dfs"
	"redoubt/fsimage"
	"redoubt/internal/namecopy"
	"redoubt/internal/protocol"
	"redoubt/internal/test/faultfs"
	"redoubt/internal/wire/control"
)

var followCommand = protocol.NameCopyCommand{Action: protocol.NameCopyFollow}

func TestFollowerObeysTheNameNode(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyKeep)
		require.Equal(c, protocol.NameCopyReport{CanFollow: true}, c.report())
		c.requireCopies()

		c.sendCommand(followCommand)
		c.names.logEdit(10)
		c.settle()
		c.requireCopies("/d1 4")
		require.Equal(c, protocol.LogPosition{Epoch: 1, TxID: 4}, c.report().Position)

		c.disks.ResetTrace()
		c.settle()
		require.Empty(c, c.disks.TraceText(), "an idle follower writes nothing")

		c.sendCommand(protocol.NameCopyCommand{})
		c.names.logEdit(10)
		c.settle()
		c.requireCopies("/d1 4")

		c.sendCommand(protocol.NameCopyCommand{Action: protocol.NameCopySetAside})
		c.requireCopies("/d1 4 aside")
		require.False(c, c.report().HasCopy)
		require.Equal(c, dfs.TxID(4), c.report().SetAside[0].TxID)

		c.sendCommand(followCommand)
		c.requireCopies("/d1 4 aside", "/d1 5")
		c.sendCommand(protocol.NameCopyCommand{Action: protocol.NameCopyDelete})
		c.requireCopies("/d1 4 aside")
	})
}

func TestCommandAboutAnEarlierStateOfTheCopyIsIgnored(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		earlier := c.report()
		c.names.logEdit(10)
		c.settle()

		c.n.follower.acceptCommand(receivedCommand{
			protocol.NameCopyCommand{Action: protocol.NameCopyDelete}, c.n.sessions[0], earlier,
		}, true)
		c.advance(0)
		c.requireCopies("/d1 4")
	})
}

func TestFollowerLeavesItsCopyAloneIfTheNameNodeHasAnotherHistory(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		c.setHistory(newFakeNameDir(c.T, 2, 5))
		c.advance(time.Minute)
		c.requireCopies("/d1 3")
		require.Empty(c, c.report().Err)
	})
}

func TestFollowerCopiesNoOtherCluster(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.names.listing.Cluster.PoolID = "BP-2"
		c.start(protocol.NameCopyFollow)
		c.requireCopies("/d1 unreadable")
		require.Empty(c, c.report().Err)

		c.sendCommand(protocol.NameCopyCommand{MayExpire: true})
		c.requireCopies()
	})
}

func TestSetAsideCopiesExpireOnlyWithPermission(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		for _, age := range []time.Duration{protocol.SetAsideRetention - time.Minute, protocol.SetAsideRetention} {
			c.names.logEdit(10)
			c.names.copyTo(c.mem, fmt.Sprint(copyPath("/d2"), ".", time.Now().Add(-age).UnixMilli()))
		}
		c.start(protocol.NameCopyKeep)
		c.requireCopies("/d2 4 aside", "/d2 5 aside")

		c.sendCommand(protocol.NameCopyCommand{MayExpire: true})
		c.requireCopies("/d2 4 aside")

		// The permission of a NameNode that has since vanished no longer holds.
		c.nn.stop()
		c.advance(5 * time.Minute)
		c.requireCopies("/d2 4 aside")
	})
}

func TestOnlyLastingSourceErrorIsReported(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		c.names.setReadError(syscall.EIO)
		c.names.logEdit(10)
		c.settle()
		require.Empty(c, c.report().Err)

		c.advance(sourceErrorPatience)
		require.Contains(c, c.report().Err, "the NameNode cannot serve its files")

		c.names.setReadError(nil)
		c.advance(copyFailurePause)
		c.settle()
		require.Empty(c, c.report().Err)
		c.requireCopies("/d1 4")
	})
}

func TestFailedCopyMovesToAnotherVolume(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EIO, syscall.ENOSPC} {
		t.Run(errno.Error(), func(t *testing.T) {
			runCopyTest(t, func(c *copyTest) {
				c.start(protocol.NameCopyFollow)
				c.injectIntoCopy(faultfs.Sync, faultfs.Fault{Err: errno})
				c.names.logEdit(10)
				c.settle()
				require.Contains(c, c.report().Err, copyPath("/d1"))
				require.True(c, c.deleteReplica(c.storeReplica()), "a failed copy holds up no deletion")

				c.advance(copyFailurePause / 2)
				c.requireCopies("/d1 3")
				c.advance(copyFailurePause / 2)
				c.requireCopies("/d2 5")
				require.Empty(c, c.report().Err)
				require.Empty(c, c.n.FailedVolumeDirs())
			})
		})
	}
}

func TestStalledCopyFailsNoVolume(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.cfg.Timeouts.Disk = 20 * time.Second
		c.start(protocol.NameCopyFollow)
		resume := c.stallCopy()
		c.names.logEdit(10)

		c.advance(nameCopyStallTimeout + 10*time.Second)
		require.Contains(c, c.report().Err, "stalled")
		c.advance(copyFailurePause)
		c.requireCopies("/d1 3", "/d2 4")
		require.Empty(c, c.n.FailedVolumeDirs())

		resume()
		c.advance(2 * copyFailurePause)
		c.requireCopies("/d2 4")
	})
}

func TestReplacedFollowerDeletesItsCopyAfterAStall(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		resume := c.stallCopy()
		c.names.logEdit(10)
		c.advance(nameCopyStallTimeout + 10*time.Second)
		c.sendCommand(protocol.NameCopyCommand{Action: protocol.NameCopyDelete})

		resume()
		c.advance(2 * copyFailurePause)
		c.requireCopies()
		require.Empty(c, c.report().Err)
	})
}

func TestStalledCopyBlocksNeitherVolumeRemovalNorShutdown(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		resume := c.stallCopy()
		c.names.logEdit(10)
		c.settle()

		begun := time.Now()
		require.NoError(c, c.n.SetVolumes(c.cfg.Volumes[:1]))
		require.NoError(c, c.n.Close())
		require.LessOrEqual(c, time.Since(begun), followerStopTimeout+shutdownReportTimeout)
		resume()
		c.advance(time.Minute)
	})
}

// A pass that waits for the NameNode has a file open, which would keep the disk from being unmounted.
func TestLossOfVolumeInterruptsThePass(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.names.setReadError(errHang)
		c.start(protocol.NameCopyFollow)
		require.NoError(c, c.n.SetVolumes(c.cfg.Volumes[:1]))
		c.settle()
		require.Contains(c, c.report().Err, "taken out of service")
	})
}

func TestCopyLeavesTheReserveAlone(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.cfg.Volumes = []blockstore.VolumeConfig{{Dir: "/d1", Capacity: 1 << 30}}
		c.cfg.Reserved = 1<<30 - 1000
		c.start(protocol.NameCopyFollow)
		c.names.logEdit(2000)
		c.settle()
		c.requireCopies("/d1 3")
		require.Contains(c, c.report().Err, "the volume has only 1000 free")
	})
}

func TestCopyIsNotKeptInRAM(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.cfg.Volumes[1].Type = dfs.StorageRAMDisk
		c.start(protocol.NameCopyFollow)
		c.requireCopies("/d2 3")

		require.NoError(c, c.n.SetVolumes(c.cfg.Volumes[1:]))
		c.settle()
		require.False(c, c.report().CanFollow)
	})
}

func TestReturningVolumeLosesItsCopyOnlyIfThatIsContinued(t *testing.T) {
	for epoch, want := range map[uint64][]string{1: {"/d2 5"}, 2: {"/d2 5", "/d1 3 aside"}} {
		runCopyTest(t, func(c *copyTest) {
			c.start(protocol.NameCopyFollow)
			require.NoError(c, c.n.SetVolumes(c.cfg.Volumes[:1]))
			c.setHistory(newFakeNameDir(c.T, epoch, 5))
			c.advance(2 * copyFailurePause)
			c.requireCopies("/d1 3", "/d2 5")

			require.NoError(c, c.n.SetVolumes(c.cfg.Volumes))
			c.settle()
			c.requireCopies(want...)
		})
	}
}

func TestCorruptCopyIsFoundAtStartup(t *testing.T) {
	for file, want := range map[string][]string{
		fsimage.ImageFileName(0): {"/d2 3"},
		namecopy.ManifestName:    {"/d2 unreadable aside", "/d1 3"},
	} {
		runCopyTest(t, func(c *copyTest) {
			c.names.copyTo(c.mem, copyPath("/d2"))
			c.flipByte(copyPath("/d2")+"/"+file, 20)
			c.start(protocol.NameCopyFollow)
			c.requireCopies(want...)
			require.NoError(c, c.n.follower.open.copy.Verify(c.Context()))
		})
	}
}

func TestCorruptCopyIsFoundWithinADay(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.cfg.Timeouts.Heartbeat = time.Hour
		c.names.copyTo(c.mem, copyPath("/d1"))
		c.start(protocol.NameCopyKeep) // a day of passes would make the test slow
		c.flipByte(copyPath("/d1")+"/"+fsimage.ImageFileName(0), 20)
		c.advance(copyVerifyInterval + 2*time.Minute)

		c.sendCommand(followCommand)
		c.n.TriggerHeartbeat()
		c.settle()
		require.NoError(c, c.n.follower.open.copy.Verify(c.Context()))
	})
}

func TestNewerImageIsFetchedHourlyUnlessTheLogIsLong(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.cfg.Timeouts.Heartbeat = time.Minute
		c.start(protocol.NameCopyFollow)
		requireImage := func(txid dfs.TxID) {
			described, err := namecopy.Dir{FS: c.mem, Path: copyPath("/d1")}.Describe()
			require.NoError(c, err)
			require.Equal(c, fsimage.ImageFileName(txid), described.Image.Name)
		}

		c.names.checkpoint()
		c.advance(imageInterval - time.Minute)
		requireImage(0)
		c.advance(2 * time.Minute)
		requireImage(3)

		for range minLongLog / (4 << 20) {
			c.names.logEdit(4 << 20)
		}
		c.names.checkpoint()
		c.advance(2 * time.Minute)
		requireImage(c.names.describe().TxID)
	})
}

func TestDeletionWaitsForTheCopy(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		c.advance(passInterval / 2)
		require.True(c, c.deleteReplica(c.storeReplica()))
		c.requireCopies("/d1 4")
	})
}

func TestDeletionIsRefusedIfTheNameNodeHasVanished(t *testing.T) {
	for name, vanish := range map[string]func(*copyTest){
		"stopped": func(c *copyTest) { c.nn.stop() },
		"stopped during a slow pass": func(c *copyTest) {
			c.stallCopy()
			time.AfterFunc(time.Second, c.nn.stop)
		},
		"replaced": func(c *copyTest) {
			c.setHistory(newFakeNameDir(c.T, 2, 1))
			c.nn.updateStateAndWakeWaiters(func() { c.nn.epoch = 2 })
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCopyTest(t, func(c *copyTest) {
				c.start(protocol.NameCopyFollow)
				b := c.storeReplica()
				vanish(c)
				require.False(c, c.deleteReplica(b))

				c.advance(maxRefusalPeriod)
				require.False(c, c.deleteReplica(b))
			})
		})
	}
}

// A NameNode that was restored from the copy makes the pass succeed, without the edit of the deletion.
func TestDeletionIsRefusedIfThePassReachesARestoredNameNode(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		b := c.storeReplica()

		lost := c.names
		c.setHistory(newFakeNameDir(t, 1, 3))
		c.nn.updateStateAndWakeWaiters(func() { c.nn.epoch = 2 })
		c.names = lost // gets the edit of the deletion

		require.False(c, c.deleteReplica(b))
		c.requireCopies("/d1 3")
	})
}

func TestDeletionIsRefusedForALimitedTimeIfThePassFails(t *testing.T) {
	for name, fail := range map[string]func(*copyTest){
		"source fails":       func(c *copyTest) { c.names.setReadError(syscall.EIO) },
		"source hangs":       func(c *copyTest) { c.names.setReadError(errHang) },
		"source unavailable": func(c *copyTest) { c.names.setReadError(dfs.Errorf(dfs.Unavailable, "stalled")) },
		"copy stalls":        func(c *copyTest) { c.stallCopy() },
		"command withdrawn": func(c *copyTest) {
			c.nn.updateStateAndWakeWaiters(func() { c.nn.nameCopyCommand = protocol.NameCopyCommand{} })
			c.n.TriggerHeartbeat()
			c.advance(passInterval)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runCopyTest(t, func(c *copyTest) {
				c.start(protocol.NameCopyFollow)
				b := c.storeReplica()
				fail(c)
				require.False(c, c.deleteReplica(b))

				c.advance(maxRefusalPeriod)
				require.True(c, c.deleteReplica(b))
			})
		})
	}
}

func TestEachFailureOfTheSourceHasItsOwnRefusalPeriod(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		for range 2 {
			b := c.storeReplica()
			c.names.setReadError(syscall.EIO)
			require.False(c, c.deleteReplica(b))

			c.names.setReadError(nil)
			c.settle()
			require.True(c, c.deleteReplica(b))
			c.advance(maxRefusalPeriod)
		}
	})
}

// The report makes the NameNode repeat its command.
func TestReplicaIsReportedAgainAfterARefusedDeletion(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		finalized := c.storeReplica()
		open, err := c.n.state.store.Create(blockstore.CreateOptions{Block: newBlockWithUniqueID()})
		require.NoError(c, err)
		require.NoError(c, open.Close())
		c.settle()

		c.nn.stop()
		c.nn.updateStateAndWakeWaiters(func() { c.nn.events = nil })
		require.False(c, c.deleteReplica(finalized))
		require.False(c, c.deleteReplica(open.Block()))
		c.nn.serve(c.T, c.nn.addr)
		c.settle()

		var reported []dfs.BlockID
		c.nn.updateStateAndWakeWaiters(func() {
			for _, event := range c.nn.events {
				reported = append(reported, event.Block.ID)
			}
		})
		require.ElementsMatch(c, []dfs.BlockID{finalized.ID, open.Block().ID}, reported)
	})
}

func TestQuarantineSweepWaitsForTheCopy(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		c.advance(passInterval / 2)
		c.names.logEdit(10)
		c.nn.updateStateAndWakeWaiters(func() { c.nn.quarantineNeed = dfs.NeedDeleted })

		_, err := c.n.sessions[0].reportQuarantinedReplicas(c.Context(), make([]dfs.QuarantinedReplica, 1))
		require.NoError(c, err)
		c.requireCopies("/d1 4")
	})
}

func TestCleanStopUpdatesTheCopy(t *testing.T) {
	for name, onArray := range map[string]bool{"plain": false, "array": true} {
		t.Run(name, func(t *testing.T) {
			runCopyTest(t, func(c *copyTest) {
				if onArray {
					c.useOnlyAnArray()
				}
				c.start(protocol.NameCopyFollow)
				c.names.logEdit(10)
				c.n.UpdateNameCopy()

				listed, err := c.startWithoutNameNode().ListNameCopies(c.Context(), nil)
				require.NoError(c, err)
				require.Equal(c, dfs.TxID(4), listed.Copies[0].TxID)
			})
		})
	}
}

func TestCleanStopWaitsForTheFirstCommand(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.nn.updateStateAndWakeWaiters(func() { c.nn.nameCopyCommand = followCommand })

		// The first heartbeat goes out while the follower still reads its volumes.
		c.names.copyTo(c.mem, copyPath("/d1"))
		c.names.logEdit(10)
		slow, cancel := context.WithTimeout(c.Context(), lastPassTimeout/2)
		defer cancel()
		c.injectIntoCopy(faultfs.Open, faultfs.Fault{Stall: slow.Done()})
		c.n = startTestDataNode(c.T, c.cfg)

		c.n.UpdateNameCopy()
		c.requireCopies("/d1 4")
	})
}

func TestLastUpdateOfTheCopyHasATimeLimit(t *testing.T) {
	for name, test := range map[string]struct {
		fail func(*copyTest)
		want time.Duration
	}{
		"no follower":      {func(c *copyTest) { c.sendCommand(protocol.NameCopyCommand{}) }, 0},
		"NameNode stopped": {func(c *copyTest) { c.nn.stop() }, 0},
		"NameNode long gone": {func(c *copyTest) {
			c.stallCopy() // stands for a pass that waits for a connection
			c.names.logEdit(10)
			c.settle()
			c.nn.stop()
			c.advance(10 * time.Second)
		}, 0},
		"NameNode hangs": {func(c *copyTest) { c.names.setReadError(errHang) }, lastPassTimeout},
		"copy stalls":    {func(c *copyTest) { c.stallCopy() }, lastPassTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			runCopyTest(t, func(c *copyTest) {
				c.start(protocol.NameCopyFollow)
				test.fail(c)
				c.names.logEdit(10)

				begun := time.Now()
				c.n.UpdateNameCopy()
				require.Equal(c, test.want, time.Since(begun).Round(time.Second))
			})
		})
	}
}

// startWithoutNameNode stops both servers, and starts only the DataNode again.
func (c *copyTest) startWithoutNameNode() *DataNode {
	if c.n != nil {
		require.NoError(c, c.n.Close())
	}
	c.nn.stop()
	dn, err := Start(c.Context(), c.cfg)
	require.NoError(c, err)
	c.Cleanup(func() { require.NoError(c, dn.Close()) })
	return dn
}

func (c *copyTest) useOnlyAnArray() {
	c.cfg.Volumes = nil
	c.cfg.Arrays = []ArrayConfig{{Members: []array.Member{{Dir: "/a"}, {Dir: "/b"}, {Dir: "/c"}}}}
}

func TestCopiesAreServedWithoutNameNode(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyFollow)
		c.names.copyTo(c.mem, "/d2/current/BP-2/namespace.5")
		c.names.copyTo(c.mem, "/d2/current/BP-2/namespace")
		c.flipByte("/d2/current/BP-2/namespace/manifest", 20)
		c.names.copyTo(c.mem, "/d1/elsewhere")
		dn := c.startWithoutNameNode()

		c.disks.ResetTrace()
		listed, err := dn.ListNameCopies(c.Context(), nil)
		require.NoError(c, err)
		require.Len(c, listed.Copies, 2)
		require.Equal(c, int64(5), listed.Copies[0].SetAsideAt)
		require.Len(c, listed.Problems, 1)

		for id, isListed := range map[string]bool{
			listed.Copies[0].ID: true, listed.Copies[1].ID: true,
			"/d1/elsewhere": false, copyPath("/d1") + "/../../../elsewhere": false,
		} {
			_, err := dn.ReadNameFile(c.Context(), &control.ReadNameFileRequest{
				File: protocol.NameFileRequest{Copy: id, Epoch: 1, Name: fsimage.ImageFileName(0), Length: 10},
			})
			require.Equal(c, isListed, err == nil, "%s: %v", id, err)
		}
		require.Empty(c, c.disks.TraceText())
	})
}

func TestCopyOnArrayIsServedWithoutNameNode(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.useOnlyAnArray()
		c.start(protocol.NameCopyFollow)
		dn := c.startWithoutNameNode()

		listed, err := dn.ListNameCopies(c.Context(), nil)
		require.NoError(c, err)
		require.Len(c, listed.Copies, 1)
		require.Equal(c, copyPath("raid5:/a,/b,/c"), listed.Copies[0].ID)

		// The store takes over the open array.
		c.nn.serve(c.T, c.nn.addr)
		c.settle()
		require.NoError(c, dn.Err())
		require.Len(c, dn.RAIDArrayStatuses(), 1)
		require.NoError(c, dn.Volumes()[0].Err)
	})
}

func TestListingCopiesCreatesNoArray(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.useOnlyAnArray()
		listed, err := c.startWithoutNameNode().ListNameCopies(c.Context(), nil)
		require.NoError(c, err)
		require.Contains(c, listed.Problems[0], "hold no array")
	})
}

func TestBlockPoolWithCopyIsDeletedOnlyByForce(t *testing.T) {
	runCopyTest(t, func(c *copyTest) {
		c.start(protocol.NameCopyKeep)
		c.names.copyTo(c.mem, "/d1/current/BP-2/namespace.5")
		require.ErrorContains(c, c.n.DeleteBlockPool("BP-2", false), "the only copy of its namespace")
		c.requireCopies("/d1 3 aside")

		require.NoError(c, c.n.DeleteBlockPool("BP-2", true))
		c.requireCopies()
	})
}

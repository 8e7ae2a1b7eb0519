"""Examples of how to test code that stores its files in HDFS."""

import os
import signal
import subprocess
import sys
from importlib import metadata

import fsspec
import pytest

import redoubt


def test_files(hdfs, hdfs_path):
    with hdfs.open(hdfs_path + "/greeting", "wb") as f:
        f.write(b"hello")
    assert hdfs.cat(hdfs_path + "/greeting") == b"hello"
    assert [e["name"].rsplit("/", 1)[1] for e in hdfs.ls(hdfs_path)] == ["greeting"]


def test_url(hdfs_url):
    with fsspec.open(hdfs_url + "/greeting", "w") as f:
        f.write("hello")
    with fsspec.open(hdfs_url + "/greeting") as f:
        assert f.read() == b"hello"


def test_every_test_has_its_own_directory(hdfs, hdfs_path):
    assert hdfs.ls(hdfs_path) == []


def test_clusters_side_by_side(hdfs_cluster):
    with redoubt.MiniCluster("--datanodes", "1") as other:
        assert other.uri != hdfs_cluster.uri
        other.fs.pipe("/only-here", b"x")
        assert not hdfs_cluster.fs.exists("/only-here")


def test_a_datanode_dies():
    with redoubt.MiniCluster(datanodes=3) as cluster:
        cluster.fs.pipe("/greeting", b"hello")
        cluster.tell("kill dn1")
        assert cluster.fs.cat("/greeting") == b"hello"
        cluster.tell("start dn1")
        with pytest.raises(RuntimeError, match="unknown node dn4"):
            cluster.tell("kill dn4")


def test_power_failure(hdfs_cluster):
    with redoubt.MiniCluster(in_memory=True) as cluster:
        cluster.fs.pipe("/greeting", b"hello")
        cluster.tell("powercut all")
        cluster.tell("start all")
        assert cluster.fs.cat("/greeting") == b"hello"
    with pytest.raises(RuntimeError, match="in_memory=True"):
        hdfs_cluster.tell("powercut all")


def test_commands_answer_or_give_the_reason():
    fast = {"dfs.heartbeat.interval": "100ms", "dfs.namenode.heartbeat.recheck-interval": 100}
    fast["dfs.namenode.redundancy.interval.seconds"] = 1
    with redoubt.MiniCluster(datanodes=3, settings=fast) as cluster:
        cluster.fs.pipe("/greeting", b"hello")
        assert cluster.tell("kill dn1") == ""
        assert cluster.tell("status") == "nn1 active, dn1 stopped, dn2 running, dn3 running"
        with pytest.raises(RuntimeError, match="repairs are blocked: no other suitable DataNode"):
            cluster.tell("settle")
        for not_one_command in "", "status\nstatus":
            with pytest.raises(ValueError):
                cluster.tell(not_one_command)


@pytest.mark.skipif(os.name != "posix", reason="needs a shell")
def test_a_silent_cluster_times_out(tmp_path, monkeypatch):
    fake = tmp_path / "fs"
    fake.write_text("#!/bin/sh\nread forever")
    fake.chmod(0o755)
    monkeypatch.setenv("REDOUBT_FS", str(fake))
    with pytest.raises(TimeoutError, match="has not responded"):
        redoubt.MiniCluster(timeout=0.1)

    # This program answers a command only when it receives the next one, and ignores SIGTERM.
    info = '{"uri": "", "host": "", "port": 0, "conf": "", "dir": ""}'
    fake.write_text(
        f"#!/bin/sh\ntrap '' TERM; echo '{info}'; read a; read b; echo ok: $a; echo ok: $b; read c"
    )
    cluster = redoubt.MiniCluster(timeout=1)
    with pytest.raises(TimeoutError, match="first: the cluster has not responded"):
        cluster.tell("first")
    assert cluster.tell("second") == "second"
    with pytest.raises(TimeoutError, match="was killed"):
        cluster.stop()


def test_failover():
    with redoubt.MiniCluster(namenodes=3, datanodes=1) as cluster:
        cluster.fs.pipe("/greeting", b"hello")
        cluster.tell("kill nn1")
        assert cluster.fs.cat("/greeting") == b"hello"


def test_keyword_arguments():
    settings = {"dfs.namenode.fs-limits.max-component-length": 8, "dfs.permissions.enabled": False}
    with redoubt.MiniCluster(datanodes=2, racks=2, replication=1, settings=settings) as cluster:
        assert len(cluster.info["datanodes"]) == 2
        with pytest.raises(Exception, match="limit=8"):
            cluster.fs.mkdir("/a-long-name")
    with pytest.raises(TypeError, match="unexpected keyword argument 'data_nodes'"):
        redoubt.MiniCluster(data_nodes=2)


def test_package_metadata():
    assert "pytest" in metadata.requires("pytest-redoubt")
    assert metadata.metadata("pytest-redoubt")["License-Expression"] == "Apache-2.0"


@pytest.mark.skipif(not hasattr(signal, "SIGKILL"), reason="needs kill -9")
def test_a_cluster_ends_with_its_test():
    """Killing pytest leaves neither a cluster nor its data behind."""
    code = "import os, redoubt; print(redoubt.MiniCluster().info['dir'], flush=True); os.kill(os.getpid(), 9)"
    # The cluster inherits standard error, so run() also waits for the cluster to exit.
    killed = subprocess.run([sys.executable, "-c", code], stdout=subprocess.PIPE, stderr=subprocess.PIPE, timeout=30)
    assert killed.returncode == -signal.SIGKILL
    assert not os.path.exists(killed.stdout.decode().strip())

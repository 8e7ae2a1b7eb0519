"""Examples of how to test what a crash of your code leaves in HDFS."""

import os
import re
import threading

import pytest

import redoubt


def write_first_version(cluster):
    cluster.fs.pipe("/version", b"1")


def check_version(cluster):
    assert cluster.fs.cat("/version") in (b"1", b"2")


def test_overwrite_is_not_atomic():
    def job(cluster):
        cluster.fs.pipe("/version", b"2")

    with pytest.raises(redoubt.CrashPointFailure, match="FAIL  overwrite /version") as failure:
        redoubt.check_crash_points(job, check_version, setup=write_first_version)
    assert failure.value.report["failed"] == 1


def test_rename_is_atomic():
    def job(cluster):
        cluster.fs.pipe("/version.tmp", b"2")
        cluster.fs.client.rename("/version.tmp", "/version", overwrite=True)

    report = redoubt.check_crash_points(job, check_version, setup=write_first_version, power_failure=True)
    assert report["checked"] == 4


class FalseLikeNumPy:
    """Stands in for numpy.False_, which is the result of (frame == expected).all()."""

    def __bool__(self):
        return False


@pytest.mark.parametrize("result", [False, FalseLikeNumPy(), 0, []])
def test_false_result_fails_the_check(result):
    def job(cluster):
        cluster.fs.mkdir("/out")

    def check(cluster):
        return cluster.fs.exists("/out") or result

    with pytest.raises(redoubt.CrashPointFailure, match=re.escape(f"check returned {result!r}")):
        redoubt.check_crash_points(job, check)


def test_large_file_has_few_points():
    report = redoubt.check_crash_points(lambda c: c.fs.pipe("/f", bytes(5_000_000)), lambda c: None)
    assert [o["name"] for o in report["operations"]] == ["start", "create", "write", "close"]


def test_failing_job_leaves_no_files():
    def job(cluster):
        raise KeyError(cluster.info["dir"])

    with pytest.raises(KeyError) as failure:
        redoubt.check_crash_points(job, check_version)
    assert not os.path.exists(failure.value.args[0])


def test_no_verdict():
    with pytest.raises(RuntimeError, match="final state"):
        redoubt.check_crash_points(write_first_version, lambda c: False)

    ended = threading.Event()
    with pytest.raises(RuntimeError, match="timed out"):
        redoubt.check_crash_points(write_first_version, lambda c: ended.wait(), timeout=0.1)
    ended.set()

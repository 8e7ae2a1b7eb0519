"""An HDFS cluster for tests, in a process of its own.

    with redoubt.MiniCluster(datanodes=3) as hdfs:
        hdfs.fs.pipe("/greeting", b"hello")         # an fsspec file system
        pandas.read_parquet(hdfs.uri + "/table")    # or any client, by its address
"""

import contextlib
import inspect
import json
import os
import queue
import shutil
import subprocess
import sysconfig
import threading
import traceback

__all__ = ["Cluster", "CrashPointFailure", "MiniCluster", "check_crash_points", "program"]


def program():
    """Return the path of Redoubt's `fs` binary.

    The search order is $REDOUBT_FS, the binary installed with this package, and the PATH.
    """
    named = os.environ.get("REDOUBT_FS")
    if named:
        return named
    installed = [  # a virtual environment or system-wide, pip --user, pip --target
        sysconfig.get_path("scripts"),
        sysconfig.get_path("scripts", sysconfig.get_preferred_scheme("user")),
        os.path.join(os.path.dirname(os.path.dirname(__file__)), "bin"),
    ]
    found = shutil.which("fs", path=os.pathsep.join([*installed, os.environ.get("PATH", "")]))
    if found is None:
        raise FileNotFoundError(
            "Redoubt's program `fs` is not here: install a wheel that has it, or this package from Redoubt's source with Go on the PATH, or name it in REDOUBT_FS"
        )
    return found


def _format_settings(settings):
    return [
        f"--define={key}={str(value).lower() if isinstance(value, bool) else value}"
        for key, value in (settings or {}).items()
    ]


class Cluster:
    """The addresses and the file system of a running cluster.

    Attributes:
        uri         hdfs://HOST:PORT
        host, port  the parts of uri
        http        the NameNode's HTTP address, which also serves /metrics
        conf        a directory with core-site.xml and hdfs-site.xml, for HADOOP_CONF_DIR
        info        the complete output of `fs minicluster --json`
    """

    def __init__(self, info):
        self.info = info
        self.uri, self.host, self.port = self.info["uri"], self.info["host"], self.info["port"]
        self.http, self.conf = self.info.get("http"), self.info["conf"]

    @property
    def fs(self):
        """The cluster as an fsspec file system."""
        import fsspec

        namenodes = self.info["namenodes"]
        if len(namenodes) == 1:
            return fsspec.filesystem("hdfs", host=self.host, port=self.port)
        name = "redoubt"
        config = {f"dfs.namenode.rpc-address.{name}.nn{i}": a for i, a in enumerate(namenodes)}
        config[f"dfs.ha.namenodes.{name}"] = ",".join(f"nn{i}" for i in range(len(namenodes)))
        return fsspec.filesystem("hdfs", host=name, **config)


class MiniCluster(Cluster):
    """A cluster that runs until stop() is called or this process exits for any reason.

    Several clusters can run concurrently. An option that is omitted has the default of
    `fs minicluster`.

    Args:
        datanodes    the number of DataNodes
        namenodes    the number of NameNodes: 1, or 3 or 5 for an HA cluster
        racks        the number of racks
        replication  the default replication factor
        policy       the storage policy of all files, such as "RAID5"
        in_memory    whether the disks are in memory, which the command "powercut" requires
        settings     a dict of hdfs-site.xml properties for the servers
        timeout      the seconds after which a call raises TimeoutError if the cluster is silent
        *args        any other flags of `fs minicluster`, such as "--capacity", "64m"
    """

    def __init__(
        self,
        *args,
        datanodes=None,
        namenodes=None,
        racks=None,
        replication=None,
        policy=None,
        in_memory=False,
        settings=None,
        timeout=300,
    ):
        options = {
            "datanodes": datanodes,
            "namenodes": namenodes,
            "racks": racks,
            "replication": replication,
            "policy": policy,
        }
        command = [program(), "minicluster", "--temp", "--json", "--commands", "--exit-with-parent"]
        command += args
        if in_memory:
            command.append("--in-memory")
        command += [f"--{name}={value}" for name, value in options.items() if value is not None]
        command += _format_settings(settings)
        env = {k: v for k, v in os.environ.items() if k != "HADOOP_CONF_DIR"}  # not this cluster's
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env)
        self._timeout = timeout
        self._answers = queue.SimpleQueue()  # the lines of standard output, then ""
        self._unanswered = 0  # commands whose answer has not been read
        threading.Thread(target=self._queue_answers, daemon=True).start()
        try:
            line = self._read_answer(" ".join(command))
        except TimeoutError:
            self._process.kill()
            raise
        if not line:
            raise RuntimeError(f"{' '.join(command)} ended with exit code {self._process.wait(timeout)}")
        super().__init__(json.loads(line))

    def _queue_answers(self):
        with self._process.stdout as lines:
            for line in lines:
                self._answers.put(line)
        self._answers.put("")

    def _read_answer(self, command):
        """Return the next line of standard output, or "" if the cluster has ended."""
        try:
            line = self._answers.get(timeout=self._timeout)
        except queue.Empty:
            raise TimeoutError(
                f"{command}: the cluster has not responded within timeout={self._timeout} seconds"
            ) from None
        if not line:
            self._answers.put(line)  # for the next call
        return line.strip()

    def tell(self, command):
        """Send a control command, such as "kill dn1", "start dn1", "corrupt /file" or "settle".

        `fs minicluster --help` lists them all. Return the answer to a command such as "status",
        or else "". If the command fails, raise RuntimeError with the reason.
        """
        if not command.strip() or "\n" in command:
            raise ValueError(f"want one command on one line, got {command!r}")
        with contextlib.suppress(BrokenPipeError):  # reported below
            print(command, file=self._process.stdin, flush=True)
        self._unanswered += 1
        while self._unanswered:  # skip late answers to earlier commands
            answer = self._read_answer(command)
            self._unanswered -= 1
        result, _, text = answer.partition(": ")
        if result != "ok":
            raise RuntimeError(f"{command}: {answer or 'the cluster has ended'}")
        return text

    def stop(self):
        """Stop the cluster and remove its data."""
        self._process.terminate()
        try:
            self._process.wait(self._timeout)
        except subprocess.TimeoutExpired:
            self._process.kill()
            raise TimeoutError(
                f"the cluster has not stopped within timeout={self._timeout} seconds and was "
                f"killed; its data remains in {self.info['dir']}"
            ) from None
        finally:
            with contextlib.suppress(BrokenPipeError):
                self._process.stdin.close()

    def __enter__(self):
        return self

    def __exit__(self, *exc):
        self.stop()


class CrashPointFailure(AssertionError):
    """The check fails at a crash point. The message is the report, and `report` has it as a dict."""

    report: dict


def check_crash_points(
    job, check, *, setup=None, power_failure=False, max_points=0, timeout=120, datanodes=3, settings=None
):
    """Run job once, and then check at each of its crash points, as `fs crashpoints` does.

    Each function gets a temporary Cluster as its argument.

    Args:
        job            the code under test
        check          raises an exception if the state is not acceptable, or returns a false value
                       other than None, such as False, 0 or an empty list. It may write, which
                       affects no other point. It runs in a new thread and, like a restarted
                       process, must not use what earlier calls have cached.
        setup          creates the state before the job
        power_failure  open files keep only their synced bytes, instead of the flushed ones
        max_points     check at most this many points, spread over the job; 0 means all
        timeout        the seconds for each check. A thread cannot be stopped, so a check that
                       takes longer ends the test with a RuntimeError that names its point.
        datanodes      the number of DataNodes
        settings       a dict of hdfs-site.xml properties for the servers

    Return the report of `fs crashpoints --json` if all checked points pass. Raise CrashPointFailure
    if one fails, and RuntimeError if there is no verdict. Exceptions of setup and job propagate.
    """
    __tracebackhide__ = True  # pytest shows the report instead of this function
    if any(map(inspect.iscoroutinefunction, (setup, job, check))):
        raise TypeError("an async function would never run: call it with asyncio.run")

    command = [program(), "crashpoints", "--callbacks", f"--power-failure={bool(power_failure)}"]
    command += [f"--max-points={max_points}", f"--timeout={timeout}s", f"--datanodes={datanodes}"]
    command += _format_settings(settings)

    message = {}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            for message in map(json.loads, process.stdout):
                step = message.get("step")
                if step == "check":
                    args = (process, check, Cluster(message["cluster"]))
                    threading.Thread(target=_run_check, args=args, daemon=True).start()
                elif step:
                    function = job if step == "job" else setup
                    if function:
                        function(Cluster(message["cluster"]))
                    _finish_step(process, "")
        except BaseException:
            process.terminate()  # upon which it removes the cluster
            raise

    if "report" not in message:
        raise RuntimeError(message.get("error", f"fs crashpoints ended with exit code {process.returncode}"))
    if message["report"]["failed"]:
        failure = CrashPointFailure(message["text"])
        failure.report = message["report"]
        raise failure
    return message["report"]


def _run_check(process, check, cluster):
    try:
        result = check(cluster)
        # A check that only asserts returns None. The false of NumPy and pandas is not False.
        failure = "" if result is None or result else f"the check returned {result!r}"
    except BaseException as e:  # pytest.fail and sys.exit raise no Exception
        failure = "".join(traceback.format_exception(type(e), e, e.__traceback__.tb_next)).rstrip()
    _finish_step(process, failure)


def _finish_step(process, failure):
    with contextlib.suppress(OSError, ValueError):  # the test has ended meanwhile
        process.stdin.write(json.dumps(failure).encode() + b"\n")
        process.stdin.flush()

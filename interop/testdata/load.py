"""A load generator on hdfs-native. It writes, renames, reads and deletes files on argv[1] until
standard input ends. HADOOP_CONF_DIR points to the cluster. Up to argv[2] calls may fail with a
broken connection; any other failure or wrong result is an error.
"""
import random
import sys
import threading

from hdfs_native import Client, WriteOptions

client = Client(sys.argv[1])
over = threading.Event()
threading.Thread(target=lambda: (sys.stdin.read(), over.set()), daemon=True).start()
done = 0


def is_deleted(path):
    try:
        client.get_file_info(path)
    except FileNotFoundError:
        return True
    return False


def change(call, has_happened):
    """Makes a call that changes the namespace. After a failover, this client repeats a call with
    a new client ID, so no NameNode can recognize the retry, and the change may have happened."""
    try:
        if call() is not False:
            return
    except FileNotFoundError:
        pass
    if not has_happened():
        sys.exit("a change was refused")
    broken.append(call)


def run_cycle(made, moved):
    data = random.randbytes(1000)
    try:
        with client.create(made, WriteOptions(replication=2)) as f:
            f.write(data)
    except FileExistsError as e:  # a repeated create
        broken.append(e)
        return
    change(lambda: client.rename(made, moved, False), lambda: not is_deleted(moved))
    with client.read(moved) as f:
        if bytes(f.read()) != data:
            sys.exit(f"{moved}: wrong contents")
    if not is_deleted(made):
        sys.exit(f"{made} exists after it was renamed")
    change(lambda: client.delete(moved, False), lambda: is_deleted(moved))
    if not is_deleted(moved):
        sys.exit(f"{moved} exists after it was deleted")


client.mkdirs("/native", 0o755, True)
broken = []
while not over.is_set():
    try:
        run_cycle(f"/native/made{done}", f"/native/moved{done}")
    except (OSError, RuntimeError) as e:
        # This client tries each NameNode once, so it reports an error if the active NameNode dies
        # during the last attempt. If that call was allocating a block, the file is left with an
        # unwritten block and cannot be closed.
        if "disconnected" not in f"{e} {e.__context__}":
            raise
        broken.append(e)
    done += 1
    if done == 3:
        print("ready", flush=True)
print(f"{done} files written, renamed, read and deleted with hdfs-native, {len(broken)} calls broken off: {broken}")
sys.exit(len(broken) > int(sys.argv[2]))

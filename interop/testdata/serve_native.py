"""Executes operations with hdfs-native on the cluster argv[1]. Each line of input is a request, and
each line of output its result, in JSON; see client_restarts_test.go.
"""
import base64
import json
import sys

from hdfs_native import Client, WriteOptions

client = Client(sys.argv[1])
for line in sys.stdin:
    request = json.loads(line)
    op, path, data = request["Op"], request["Path"], base64.b64decode(request["Data"] or "")
    result = {}
    # As in an application's loop, a failed writer lives until f is assigned again. Python then
    # closes it once more, possibly while the next writer has the file open.
    try:
        if op == "CREATE":
            with client.create(path, WriteOptions(overwrite=True)) as f:
                f.write(data)
        elif op == "APPEND":
            with client.append(path) as f:
                f.write(data)
        elif op == "OPEN":
            with client.read(path) as reader:
                result["Data"] = base64.b64encode(bytes(reader.read())).decode()
        elif op == "RENAME":
            client.rename(path, request["Target"], True)
        elif op == "DELETE":
            client.delete(path, False)
    except BaseException as e:  # a panic of the Rust library is not an Exception
        result = {"Error": repr(e), "NotFound": isinstance(e, FileNotFoundError)}
        # At a block boundary, that late close looks like the end of an empty append, on Hadoop too.
        # The next writer then fails, and would do the same to its successor unless it is freed.
        if "LeaseExpiredException" in repr(e):
            f = None
    print(json.dumps(result), flush=True)

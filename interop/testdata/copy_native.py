"""Copies between a file and the standard streams with hdfs-native.

Usage: copy_native.py URI write|read PATH
"""
import shutil
import sys

from hdfs_native import Client

uri, mode, path = sys.argv[1:]
client = Client(uri)
if mode == "write":
    with client.create(path) as f:
        shutil.copyfileobj(sys.stdin.buffer, f)
else:
    with client.read(path) as f:
        for chunk in f:
            sys.stdout.buffer.write(chunk)

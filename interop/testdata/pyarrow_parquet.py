"""Writes and reads a Parquet table with PyArrow, as docs/guides/python.md does. Argument: HOST:PORT."""
import os
import sys

import fsspec
import pyarrow
import pyarrow.parquet

host, port = sys.argv[1].split(":")
table = pyarrow.table({"n": range(500_000)})
hdfs = fsspec.filesystem("hdfs", host=host, port=int(port))
for directory in ("/replicated", "/raid5", "/striped"):
    path = directory + "/table.parquet"
    pyarrow.parquet.write_table(table, path, filesystem=hdfs, row_group_size=100_000)
    assert pyarrow.parquet.read_table(path, filesystem=hdfs).equals(table), path
os._exit(0)  # PyArrow's threads can abort the interpreter while it shuts down

"""Creates a Delta table ("setup"), overwrites it ("job"), or tests it after a crash ("check")."""

import os
import sys

import pyarrow
from deltalake import DeltaTable, write_deltalake

TABLE = os.environ["REDOUBT_URI"] + "/table"
OLD, NEW = [1, 2], [3, 4]


def read_rows():
    return sorted(DeltaTable(TABLE).to_pyarrow_table(engine="datafusion")["n"].to_pylist())


def setup():
    write_deltalake(TABLE, pyarrow.table({"n": OLD}))


def job():
    write_deltalake(TABLE, pyarrow.table({"n": NEW}), mode="overwrite")
    DeltaTable(TABLE).create_checkpoint()


def check():
    assert read_rows() in (OLD, NEW)
    job()
    assert read_rows() == NEW


{"setup": setup, "job": job, "check": check}[sys.argv[1]]()

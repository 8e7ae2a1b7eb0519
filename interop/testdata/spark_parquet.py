"""Writes and reads a Parquet table with Spark. Argument: the table's URI.

In the middle of its write and of its read, the only task creates the file NAME.paused in the working
directory, and waits until it is removed. A task that fails is not retried.
"""
import os
import sys
import time

from pyspark.sql import SparkSession, functions

ROWS = 40_000
here = os.getcwd()


def pause(name):
    marker = f"{here}/{name}.paused"
    open(marker, "w").close()
    while os.path.exists(marker):
        time.sleep(0.05)


def generate(_):
    for n in range(ROWS):
        if n == ROWS // 2:
            pause("write")
        yield n, os.urandom(1024)


def add_up(rows):
    total = 0
    for row in rows:
        if row.n == ROWS // 10:
            pause("read")
        total += row.n * (row.sum == row.expected)
    yield total


spark = SparkSession.builder.master("local[1]").config("spark.ui.enabled", False).getOrCreate()
rows = spark.createDataFrame(spark.sparkContext.parallelize([0], 1).mapPartitions(generate), "n long, data binary")
# Small row groups reach the DataNodes while the task is still running.
rows.withColumn("sum", functions.crc32("data")).write.option("parquet.block.size", 1 << 20).parquet(sys.argv[1])
assert spark.read.parquet(sys.argv[1]).where("sum = crc32(data)").count() == ROWS
# Without vectored reads, the paused task is in the middle of a block transfer.
table = spark.read.option("parquet.hadoop.vectored.io.enabled", False).parquet(sys.argv[1])
table = table.withColumn("expected", functions.crc32("data"))
assert table.rdd.mapPartitions(add_up).sum() == sum(range(ROWS))

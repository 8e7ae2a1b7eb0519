"""Crash-tests the first batch of a Spark streaming query, and prints the report as JSON.

All steps share one Spark session, which saves a start of Spark at every crash point.
"""

import json

from pyspark.sql import SparkSession

import redoubt

spark = (
    SparkSession.builder.master("local[1]")
    .config("spark.ui.enabled", False)
    .config("spark.sql.shuffle.partitions", 1)
    .getOrCreate()
)


def write_input(cluster):
    spark.sql("VALUES ('a'), ('a'), ('b')").write.text(cluster.uri + "/in")


def run_query(cluster):
    rows = spark.readStream.text(cluster.uri + "/in").dropDuplicates()
    writer = rows.writeStream.format("text").option("checkpointLocation", cluster.uri + "/chk")
    writer.trigger(availableNow=True).start(cluster.uri + "/out").awaitTermination()


try:
    report = redoubt.check_crash_points(job=run_query, check=run_query, setup=write_input)
except redoubt.CrashPointFailure as failure:
    report = failure.report
print(json.dumps(report))

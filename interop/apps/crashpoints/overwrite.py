"""Uses Spark to overwrite /out with two CSV files, which hold the numbers 3 and 4."""

from pyspark.sql import SparkSession

spark = SparkSession.builder.master("local[1]").config("spark.ui.enabled", False).getOrCreate()
spark.range(3, 5, numPartitions=2).write.mode("overwrite").csv("/out")
spark.stop()

"""A job that repeatedly sums numbers until it reads a line. The argument is the masters'
address."""

import sys
import threading

from pyspark.sql import SparkSession

NUMBERS = 1_000_000

spark = (
    SparkSession.builder.master(sys.argv[1])
    .config("spark.driver.bindAddress", "127.0.0.1")
    .config("spark.driver.host", "127.0.0.1")
    .config("spark.executor.memory", "512m")
    .config("spark.ui.enabled", "false")
    .config("spark.ui.showConsoleProgress", "false")
    .getOrCreate()
)
ends = threading.Event()
threading.Thread(target=lambda: (sys.stdin.readline(), ends.set()), daemon=True).start()
while True:
    total = spark.sparkContext.parallelize(range(NUMBERS), 20).map(lambda number: number * 2).sum()
    assert total == NUMBERS * (NUMBERS - 1), f"the sum is wrong: {total}"
    if ends.is_set():
        break
    print("the job runs", flush=True)
print(f"the sum is {total}", flush=True)
spark.stop()

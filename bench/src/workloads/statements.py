"""Runs statements on a DuckDB file and says what each of them has cost, then what a query gives. JSON, in by stdin and out by stdout."""
import json
import resource
import sys
import time

import duckdb

work = json.load(sys.stdin)
database = duckdb.connect(work["database"])
# It would go where the answer goes.
database.execute("set enable_progress_bar = false")
# One thread waits for no other one: the fewest CPU-seconds.
database.execute("set threads = 1")
costs = []
for statement in work["statements"]:
    begun = time.process_time()
    database.execute(statement)
    costs.append(time.process_time() - begun)
rows = database.execute(work["query"]).fetchall() if work["query"] else []
begun = time.process_time()
# What is only in its log by now goes into the file.
database.close()
closing = time.process_time() - begun
peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
json.dump({"costs": costs, "closing": closing, "peak_mib": peak, "rows": rows}, sys.stdout)

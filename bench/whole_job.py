#!/usr/bin/env python3
"""Measures a stream with a retention, a DAG of plain SQL and reads by key, all at once. See incremental.md.

The peer is DuckDB on one thread, which rebuilds the same views from the same rows.
"""

import argparse
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import duckdb

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness import derived, processes
from harness.rest import wait_for
from harness.whole_job import LEAVES, ON_THE_STREAM, VIEWS, Job
from metrics_servers import tree_cpu_seconds

BATCHES_PER_SECOND = 10
MAX_LAG_SECONDS = 3


def stream(job: Job, rate: int, seconds: int) -> None:
    began = time.time()
    for batch in range(seconds * BATCHES_PER_SECOND):
        time.sleep(max(0, began + batch / BATCHES_PER_SECOND - time.time()))
        job.write([time.time()] * (rate // BATCHES_PER_SECOND))


def latencies(job: Job, statement: Callable[[], str], pause: float, is_over: Callable[[], bool]) -> list[float]:
    times: list[float] = []
    with job.connect() as connection:
        while not (times and is_over()):
            time.sleep(pause)
            sent = time.monotonic()
            connection.execute(statement())
            times.append(time.monotonic() - sent)
    return times


def duckdb_seconds(job: Job, folder: Path) -> float:
    peer = duckdb.connect(config={"threads": 1})
    for table in ("hits", "pages"):
        with job.sql.cursor().copy(f"copy {table} to stdout (format csv, header)") as rows, (folder / table).open("wb") as file:
            file.writelines(rows)
        peer.execute(f"create table {table} as from read_csv('{folder / table}')")
    before = time.process_time()
    for name, query in VIEWS.items():
        peer.execute(f"create table {name} as {query}")
    return time.process_time() - before


def measure(job: Job, rate: int, seconds: int, peer_seconds: float) -> bool:
    """Prints one row, and returns whether it meets the targets."""

    def by_key(template: str) -> str:
        return template.format(random.randrange(100))

    began, cpu = time.time(), tree_cpu_seconds(job.server.pid)
    with ThreadPoolExecutor(len(LEAVES) + 3) as pool:
        writer = pool.submit(stream, job, rate, seconds)
        lags = [pool.submit(latencies, job, partial(str, f"refresh materialized view {name}"), 1, writer.done) for name in LEAVES]
        reads = ["select * from profiles where visitor = {}", "select * from pages where page = {}"]
        view, raw = [pool.submit(latencies, job, partial(by_key, read), 0.05, writer.done) for read in reads]
    writer.result()
    job.refresh()
    took, cpu, runs = time.time() - began, tree_cpu_seconds(job.server.pid) - cpu, job.runs(began)
    lag, rebuilds = max(max(times.result()) for times in lags), sum(runs[name].count - runs[name].deltas for name in ON_THE_STREAM)
    rows, read = sum(own.rows_read for own in runs.values()), statistics.median(view.result()) / statistics.median(raw.result())
    ratio, events = cpu / took * MAX_LAG_SECONDS / peer_seconds, rate * seconds
    print(f"| {events / took:.0f} | {cpu / took:.2f} | {ratio:.2f} | {lag:.1f} | {rebuilds} | {rows / events:.0f} | {read:.2f} |")
    return lag <= MAX_LAG_SECONDS and rebuilds == 0


def catch_up(job: Job, rate: int, seconds: int) -> bool:
    with derived.paused(job.server.rest, ["public.visits"]):
        stream(job, rate, seconds)
        began = time.time()
    job.refresh()
    took = time.time() - began
    runs = wait_for("the run log", lambda: job.runs(began).get("visits"))
    print(f"\nAfter a pause of {seconds} s: current in {took:.1f} s, with {runs.count - runs.deltas} rebuilds")
    return took <= seconds and runs.count == runs.deltas


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--history", type=int, default=2_000_000, help="rows at the start")
    parser.add_argument("--rates", type=int, nargs="+", default=[100, 5000], help="rows/s")
    parser.add_argument("--seconds", type=int, default=30, help="for each rate, and for the pause")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, processes.up(options.binary, Path(folder), "--pg-listen=127.0.0.1:0") as server:
        job = Job(server, options.history)
        peer_seconds = duckdb_seconds(job, Path(folder))
        print(f"| Rows/s | Cores | ÷ DuckDB every {MAX_LAG_SECONDS} s | Worst lag, s | Rebuilds | Rows read per row | Read by key ÷ raw table |")
        print("|---:" * 7 + "|")
        met = [measure(job, rate, options.seconds, peer_seconds) for rate in options.rates]
        met.append(catch_up(job, options.rates[-1], options.seconds))
        print("Wrong views:", wrong := job.wrong_views())
        return all(met) and not wrong


if __name__ == "__main__":
    sys.exit(not main())

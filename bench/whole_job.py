#!/usr/bin/env python3
"""Measures a stream with a retention, a DAG of plain SQL and reads by key, all at once. See incremental.md.

The peer is DuckDB on one thread, which rebuilds the same views from the same rows.
"""

import argparse
import importlib
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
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
PAUSED_RATE = 10_000


@dataclass(frozen=True)
class Point:
    rate: float
    cores: float
    median_lag: float
    worst_lag: float
    rebuilds: int


def stream(job: Job, rate: int, seconds: int) -> float:
    """Returns the seconds that it took."""
    began = time.time()
    for batch in range(seconds * BATCHES_PER_SECOND):
        time.sleep(max(0, began + batch / BATCHES_PER_SECOND - time.time()))
        job.write([time.time()] * (rate // BATCHES_PER_SECOND))
    return max(seconds, time.time() - began)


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


def measure(job: Job, rate: int, seconds: int, peer_seconds: float) -> Point:
    """Prints one row."""

    def by_key(template: str) -> str:
        return template.format(random.randrange(100))

    began, cpu = time.time(), tree_cpu_seconds(job.server.pid)
    with ThreadPoolExecutor(len(LEAVES) + 3) as pool:
        writer = pool.submit(stream, job, rate, seconds)
        lags = [pool.submit(latencies, job, partial(str, f"refresh materialized view {name}"), 1, writer.done) for name in LEAVES]
        reads = ["select * from profiles where visitor = {}", "select * from pages where page = {}"]
        view, raw = [pool.submit(latencies, job, partial(by_key, read), 0.05, writer.done) for read in reads]
    stored = rate * seconds / writer.result()
    job.refresh()
    took, cpu, runs = time.time() - began, tree_cpu_seconds(job.server.pid) - cpu, job.runs(began)
    lag, rebuilds = max(max(times.result()) for times in lags), sum(runs[name].count - runs[name].deltas for name in ON_THE_STREAM)
    point = Point(stored, cpu / took, max(statistics.median(times.result()) for times in lags), lag, rebuilds)
    read, p99 = statistics.median(view.result()) / statistics.median(raw.result()), statistics.quantiles(view.result(), n=100)[-1]
    costs = f"{point.cores:.2f} | {cpu * 1e6 / (rate * seconds):,.0f} | {point.cores * MAX_LAG_SECONDS / peer_seconds:.2f}"
    print(f"| {stored:,.0f} | {costs} | {point.median_lag:.1f}, {lag:.1f} | {rebuilds} | {p99 * 1000:.1f} | {read:.2f} |", flush=True)
    return point


def plot(points: list[Point], path: Path) -> None:
    pyplot = importlib.import_module("matplotlib.pyplot")
    pyplot.rcParams["svg.fonttype"] = "none"
    figure, (lag, cpu) = pyplot.subplots(1, 2, figsize=(8, 3), layout="constrained")
    rates = [point.rate for point in points]
    lag.plot(rates, [point.worst_lag for point in points], "o-", label="worst")
    lag.plot(rates, [point.median_lag for point in points], "o-", label="median of the slowest view")
    lag.legend()
    cpu.plot(rates, [point.cores for point in points], "o-")
    for axes, label in (lag, "Lag, s"), (cpu, "Cores"):
        axes.set(xlabel="Rows/s", ylabel=label, ylim=0)
    figure.savefig(path, metadata={"Date": None})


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
    parser.add_argument("--rates", type=int, nargs="+", default=[100, 5000, 10_000, 25_000], help="rows/s")
    parser.add_argument("--seconds", type=int, default=30, help="for each rate, and for the pause")
    parser.add_argument("--plot", type=Path, help="an SVG file for lag and CPU against the rate; needs matplotlib")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, processes.up(options.binary, Path(folder), "--pg-listen=127.0.0.1:0") as server:
        job = Job(server, options.history)
        peer_seconds = duckdb_seconds(job, Path(folder))
        costs = f"Cores | CPU per row, µs | ÷ DuckDB every {MAX_LAG_SECONDS} s"
        print(f"| Rows/s | {costs} | Median and worst lag, s | Rebuilds | Read by key: p99, ms | Its p50 ÷ a raw table's |")
        print("|---:" * 8 + "|")
        points = [measure(job, rate, options.seconds, peer_seconds) for rate in options.rates]
        if options.plot:
            plot(points, options.plot)
        met = [point.worst_lag <= MAX_LAG_SECONDS and point.rebuilds == 0 for point in points]
        met.append(catch_up(job, min(PAUSED_RATE, options.rates[-1]), options.seconds))
        print("Wrong views:", wrong := job.wrong_views())
        return all(met) and not wrong


if __name__ == "__main__":
    sys.exit(not main())

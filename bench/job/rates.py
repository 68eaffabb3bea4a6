"""Lag, CPU and read latency at several rates, the first build, and the recovery from a pause.

The peer is DuckDB on one thread, which rebuilds the same views from the same rows.
"""

import importlib
import time
from argparse import Namespace
from dataclasses import dataclass
from pathlib import Path

import duckdb
from harness import derived, processes
from harness.rest import wait_for
from harness.whole_job import VIEWS

from .probes import VIEW_READ, Lag, Probes, failures, percentile_ms
from .report import AddOption, Targets, header, row
from .workload import Workload

DEFAULTS = {"history": 2_000_000, "seconds": 30}
MAX_BUILD_RATIO = 3
# The limit on cores at each of these rates.
MAX_CORES = {0: 0.1, 100: 0.3}
# The worst lag has a lower limit up to this rate.
MODERATE_RATE, MAX_MODERATE_LAG_SECONDS = 5000, 3
MAX_MEDIAN_LAG_SECONDS, MAX_LAG_SECONDS = 2, 5
FULL_RATE, MAX_CPU_MICROS = 25_000, 60
PAUSED_RATE = 10_000
# The raw table has this many keys, and as many of the view are read.
READ_KEYS = 100
RAW_READ = "select * from pages where page = {}"


@dataclass(frozen=True)
class Point:
    rate: float
    cores: float
    lag: Lag


def add_options(add: AddOption) -> None:
    add("--rates", type=int, nargs="+", default=[0, 100, 5000, 10_000, FULL_RATE], help="events/s")
    add("--plot", type=Path, help="an SVG file for lag and CPU against the rate; needs matplotlib")
    add("--no-duckdb", action="store_true", help="do not compare with DuckDB")


def run(options: Namespace, folder: Path) -> bool:
    targets = Targets()
    with processes.up(options.binary, folder, *processes.FREE_PG_PORT) as server:
        job = Workload(server, options.history)
        build, peer_seconds = job.build(), None
        if not options.no_duckdb:
            peer_seconds = _duckdb_seconds(job, folder)
            measure = f"CPU of the first build ÷ DuckDB's {peer_seconds:.1f} s"
            targets.at_most(measure, build.cpu / peer_seconds, MAX_BUILD_RATIO, 1)
        header(
            "Events/s",
            "Cores",
            "CPU per event, µs",
            f"÷ DuckDB every {MAX_MODERATE_LAG_SECONDS} s",
            "Median and worst lag, s",
            "Rebuilds",
            "Read by key: p99, ms",
            "Its p50 ÷ a raw table's",
            "Generator's cores",
        )
        points = [
            _measure(job, rate, options.seconds, peer_seconds, targets) if rate else _measure_idle(job, options.seconds, targets)
            for rate in options.rates
        ]
        if rate := min(PAUSED_RATE, max(options.rates)):
            _pause(job, rate, options.seconds, targets)
        job.check_results(targets, not options.no_verify)
    met = targets.report()
    if options.plot:
        _plot(points, options.plot)
    return met


def _duckdb_seconds(job: Workload, folder: Path) -> float:
    with duckdb.connect(config={"threads": 1}) as peer:
        for table in ("hits", "pages"):
            export, path = (f"copy {table} to stdout (format csv, header)", folder / table)
            with job.sql.cursor().copy(export) as rows, path.open("wb") as file:
                file.writelines(rows)
            peer.execute(f"create table {table} as from read_csv('{path}')")
        before = time.process_time()
        for name, query in VIEWS.items():
            peer.execute(f"create table {name} as {query}")
        return time.process_time() - before


def _measure_idle(job: Workload, seconds: int, targets: Targets) -> Point:
    """No client sends a request. The clock still moves the rolling windows."""
    before = job.usage()
    time.sleep(seconds)
    used = job.usage() - before
    rebuilds, _ = job.rebuilds(before.seconds)
    row(0, f"{used.cores:.2f}", "", "", "", rebuilds, "", "", "")
    targets.at_most("No events: cores", used.cores, MAX_CORES[0], 2)
    targets.at_most("No events: rebuilds", rebuilds, 0)
    return Point(0, used.cores, Lag.of([]))


def _measure(job: Workload, rate: int, seconds: int, peer_seconds: float | None, targets: Targets) -> Point:
    before = job.usage()
    with Probes(job) as probes:
        refreshes = probes.refreshes()
        reads = [probes.reads(read, READ_KEYS) for read in (VIEW_READ, RAW_READ)]
        writes = job.stream(rate, seconds)
        stored_rate = rate * seconds / (time.time() - before.seconds)
    errors = int(not job.catch_up())
    used = job.usage() - before
    lags, (view, raw) = ([one.result() for one in refreshes], [one.result() for one in reads])
    errors += failures([*lags, view, raw]) + sum(write.refusals for write in writes)
    point, micros = (Point(stored_rate, used.cores, Lag.of(lags)), used.cpu * 1e6 / (rate * seconds))
    rebuilds, _ = job.rebuilds(before.seconds)
    row(
        f"{stored_rate:,.0f}",
        f"{used.cores:.2f}",
        f"{micros:,.0f}",
        f"{used.cores * MAX_MODERATE_LAG_SECONDS / peer_seconds:.2f}" if peer_seconds else "",
        point.lag,
        rebuilds,
        f"{percentile_ms(view, 99):.1f}",
        f"{percentile_ms(view, 50) / percentile_ms(raw, 50):.2f}",
        f"{used.generator_cores:.3f}",
    )
    _check_load(targets, rate, point, micros)
    targets.at_most(f"{rate:,} events/s: rebuilds, refusals and errors", rebuilds + errors, 0)
    return point


def _check_load(targets: Targets, rate: int, point: Point, micros: float) -> None:
    load = f"{rate:,} events/s"
    if rate in MAX_CORES:
        targets.at_most(f"{load}: cores", point.cores, MAX_CORES[rate], 2)
    if rate >= FULL_RATE:
        targets.at_most(f"{load}: CPU per event, µs", micros, MAX_CPU_MICROS)
        targets.at_most(f"{load}: median lag, s", point.lag.median, MAX_MEDIAN_LAG_SECONDS, 1)
    limit = MAX_MODERATE_LAG_SECONDS if rate <= MODERATE_RATE else MAX_LAG_SECONDS
    targets.at_most(f"{load}: worst lag, s", point.lag.worst, limit, 1)


def _pause(job: Workload, rate: int, seconds: int, targets: Targets) -> None:
    with derived.paused(job.server.rest, ["public.visits"]):
        job.stream(rate, seconds)
        began = time.time()
    took = time.time() - began if job.catch_up() else float("inf")
    runs = wait_for("the run log", lambda: job.runs(began).get("visits"))
    pause = f"After a pause of {seconds} s at {rate:,} events/s"
    targets.at_most(f"{pause}: time until current, s", took, seconds, 1)
    targets.at_most(f"{pause}: rebuilds", runs.count - runs.deltas, 0)


def _plot(points: list[Point], path: Path) -> None:
    pyplot = importlib.import_module("matplotlib.pyplot")
    pyplot.rcParams["svg.fonttype"] = "none"
    figure, (lag, cpu) = pyplot.subplots(1, 2, figsize=(8, 3), layout="constrained")
    rates = [point.rate for point in points]
    lag.plot(rates, [point.lag.worst for point in points], "o-", label="worst")
    lag.plot(rates, [point.lag.median for point in points], "o-", label="median of the slowest view")
    lag.legend()
    cpu.plot(rates, [point.cores for point in points], "o-")
    for axes, label in (lag, "Lag, s"), (cpu, "Cores"):
        axes.set(xlabel="Events/s", ylabel=label, ylim=0)
    figure.savefig(path, metadata={"Date": None})

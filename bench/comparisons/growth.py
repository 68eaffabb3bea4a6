"""How CPU grows with the data: work that outgrows a memory limit of 2 GiB, and a user's week in a longer history."""

import random
import time
from dataclasses import replace
from pathlib import Path

import duckdb
from tpch import report
from tpch.dataset import literal

from . import merge_jobs, server, weeks
from .remote_weeks import read_weeks
from .run import Run
from .weeks import TABLE, Events

SIZES_AT_SCALE_1 = (1_000_000, 10_000_000)
DISTINCT = f"select count(distinct event_id), count(distinct user_id) from {TABLE}"
MONTHS = 12
READS_AT_SCALE_1 = 50_000


def stele_seconds(run: Run, events: Events, folder: Path) -> dict[str, float]:
    lines = folder / "events.jsonl"
    events.duckdb.query(f"copy (from {literal(events.file)}) to {literal(lines)} (format json)")
    with server.up(weeks.with_limits(replace(run, reuse=None)), f"{events.rows} JSON lines") as stele:

        def load() -> None:
            stele.command("ingest", TABLE, lines)
            stele.settle()

        stele.rest.post("/v1/tables", weeks.SPEC)
        seconds = {"json_load": stele.timed_load(load).cpu_seconds}
        stele.query(f"{DISTINCT} where user_id = 0")
        before = stele.cpu_seconds()
        counts = stele.query(DISTINCT)()
        seconds["distinct"] = stele.cpu_seconds() - before
    if counts != events.duckdb.query(DISTINCT.replace(TABLE, literal(events.file)))():
        run.fail(f"the distinct counts of {events.rows} events differ from DuckDB's")
    builds = merge_jobs.in_one_process(run, events)
    return seconds | {name: cost.cpu_seconds for name, cost in builds.items()}


def duckdb_seconds(events: Events, folder: Path) -> dict[str, float]:
    """With a database file and the same memory limit."""
    statements = {"distinct": DISTINCT, "running_total": f"create table totals as {merge_jobs.QUERIES['running_total']}; checkpoint"}
    seconds = {}
    with duckdb.connect(str(folder / "limited.db"), config={"memory_limit": "2GiB", "autoinstall_known_extensions": False}) as peer:
        peer.execute(f"set enable_progress_bar = false; create schema raw; create table {TABLE} as from {literal(events.file)}; checkpoint")
        for name, sql in statements.items():
            before = time.process_time()
            peer.execute(sql).fetchall()
            seconds[name] = time.process_time() - before
    return seconds


def spills(run: Run) -> None:
    small, large = (Events(run, int(rows * run.scale)) for rows in SIZES_AT_SCALE_1)
    with run.scratch() as folder:
        of_small, of_large, theirs = stele_seconds(run, small, folder), stele_seconds(run, large, folder), duckdb_seconds(large, folder)
    names = [name for name in of_large if name in of_small]
    lines = [[name, *(f"{side[name]:.2f}" if name in side else "" for side in (of_small, of_large, theirs))] for name in names]
    report.table("CPU seconds within 2 GiB", ["Work", f"{small.rows} events", f"{large.rows} events", "The latter in DuckDB"], lines)
    for name in names:
        # CPU time has a resolution of 10 ms.
        run.at_most(f"{name}: CPU at {large.rows} events ÷ at {small.rows}", of_large[name] / max(of_small[name], 0.01), 13)
        if name in theirs:
            run.at_most(f"{name} of {large.rows} events: CPU ÷ DuckDB", of_large[name] / theirs[name], 4)


def week_cost(run: Run, events: Events, reads: int) -> tuple[float, float, float]:
    """The CPU microseconds, GETs and bytes of a read, after as many reads have warmed the cache."""
    with weeks.loaded(run, events, "history") as stele:
        events.check_weeks(run, stele)
        stele.settle()
        read_weeks(stele, events, reads, random.Random(1))
        before = stele.cpu_seconds()
        found = read_weeks(stele, events, reads, random.Random(2))
        return (stele.cpu_seconds() - before) / reads * 1e6, found.requests_per_read, found.bytes_per_read


def history(run: Run) -> None:
    """It has a tenth of the users and of the cache of the part `weeks`, so that the longer history is about as large as that table."""
    smaller = replace(run, scale=run.scale / 10)
    rows, reads = weeks.sizes(smaller)[-1], int(READS_AT_SCALE_1 * run.scale)
    costs = {months: week_cost(smaller, Events(run, rows, months), reads) for months in (1, MONTHS)}
    lines = [[months, f"{micros:.0f}", f"{gets:.2f}", f"{size:,.0f}"] for months, (micros, gets, size) in costs.items()]
    report.table(f"A user's week, at {rows} events a month", ["Months", "CPU µs", "GETs", "Bytes"], lines)
    for at, name in enumerate(("CPU", "GETs")):
        run.at_most(f"a user's week: {name} with {MONTHS} months ÷ with one", costs[MONTHS][at] / costs[1][at], 1.2)

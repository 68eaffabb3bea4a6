#!/usr/bin/env python3
"""Checks that a view costs its changes, and not its history: rolling windows, midnight and one huge partition. See incremental.md."""

import argparse
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import psycopg

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness import derived, processes
from harness.rest import wait_for
from harness.whole_job import DAY_SECONDS, ROWS_PER_VISITOR, VIEWS, tables
from metrics_servers import tree_cpu_seconds

LOAD_ROWS, ROUNDS, ROUND_ROWS, READS = 100_000, 10, 1000, 1000
IDLE_CORES = 0.15
RUNNING_TOTAL = "select visitor, ts, id, sum(millis) over (partition by visitor order by ts, id) as total from hits"
# Each minute stands for a day, so that the benchmark need not wait for midnight.
TIME_SINCE = "select visitor, date_trunc('minute', now()) - date_trunc('minute', max(ts)) as absence from hits group by 1"

# A measure, its value, and its highest allowed value.
Result = tuple[str, float, float]


@dataclass
class Cost:
    rows_read: int = 0
    cpu_seconds: float = 0


class Database:
    def __init__(self, server: processes.Process) -> None:
        self.server, self.written = server, 0
        self.sql = psycopg.connect(host="127.0.0.1", port=server.pg_port, user="stele", password=server.rest.token, autocommit=True)
        self.sql.execute("set statement_timeout = 0")
        self.sql.execute(tables())

    def write(self, rows: int, visitors: int, days: int = 0) -> None:
        """Spreads the rows evenly over the last days."""
        end, step = self.written + rows, days * DAY_SECONDS / rows
        for first in range(self.written, end, LOAD_ROWS):
            values = f"n * 7919 % {visitors}, now() - ({end} - n) * interval '{step:.6f} seconds', n, n % 100, n % 9000"
            self.sql.execute(f"insert into hits select {values} from generate_series({first}::bigint, {min(end, first + LOAD_ROWS) - 1}) n")
        self.written = end

    def create(self, view: str, query: str) -> None:
        self.sql.execute(f"create materialized view {view} as {query}")

    def refresh(self, view: str) -> None:
        self.sql.execute(f"refresh materialized view {view}")

    def is_idle(self) -> bool:
        before = tree_cpu_seconds(self.server.pid)
        time.sleep(2)
        return tree_cpu_seconds(self.server.pid) - before < 2 * IDLE_CORES

    @contextmanager
    def measuring(self, view: str) -> Iterator[Cost]:
        """The cost of the block and of a refresh. Every run of the view must be a delta."""
        wait_for("indexes and compactions", self.is_idle, 1800)
        cost, began, cpu = Cost(), time.time(), tree_cpu_seconds(self.server.pid)
        yield cost
        self.refresh(view)
        cost.cpu_seconds = tree_cpu_seconds(self.server.pid) - cpu
        query = f"select path, rows_in from system.runs where table_name = 'public.{view}' and started_at >= to_timestamp({began})"
        # The run log is written in the background.
        time.sleep(3)
        runs = wait_for("the run log", lambda: self.sql.execute(query).fetchall())
        assert all(path.startswith(derived.DELTA) for path, _ in runs), runs
        cost.rows_read = sum(rows for _, rows in runs)

    def read_seconds(self, query: str) -> float:
        sent = time.perf_counter()
        assert len(self.sql.execute(query).fetchall()) == 1
        return time.perf_counter() - sent


@contextmanager
def database(binary: Path) -> Iterator[Database]:
    options = "--pg-listen=127.0.0.1:0", "--query-timeout-seconds=1800"
    with tempfile.TemporaryDirectory() as folder, processes.up(binary, Path(folder), *options) as server:
        yield Database(server)


def rolling_windows(binary: Path, rows: int) -> Iterator[Result]:
    """Both histories have as many rows a day, so as many cross the three bounds."""
    costs, visitors, days = [], rows // ROWS_PER_VISITOR, 8
    for factor in (1, 10):
        with database(binary) as db:
            db.write(factor * rows, visitors, factor * days)
            db.create("recent", VIEWS["recent"])
            db.write(ROUND_ROWS, visitors)
            db.refresh("recent")
            with db.measuring("recent") as cost:
                began = time.time()
                for _ in range(ROUNDS):
                    db.write(ROUND_ROWS, visitors)
                    db.refresh("recent")
                crossings = 3 * (time.time() - began) * rows / (days * DAY_SECONDS)
            costs.append(cost)
    yield "Rolling windows: rows read for each changed or crossing row", cost.rows_read / (ROUNDS * ROUND_ROWS + crossings), 5
    yield "Their CPU with ten times the history", costs[1].cpu_seconds / costs[0].cpu_seconds, 1.5


def many_visitors(binary: Path, rows: int) -> Iterator[Result]:
    with database(binary) as db:
        db.write(3 * rows, rows, 8)
        db.create("counts", "select visitor, count(*) as hits from hits group by 1")
        db.sql.execute("create table copied (visitor bigint primary key, hits bigint)")
        db.sql.execute("insert into copied select * from counts")
        wait_for("compactions", db.is_idle, 1800)
        read = "select * from {} where visitor = {}"
        times = [[db.read_seconds(read.format(table, random.randrange(rows))) for table in ("counts", "copied")] for _ in range(READS)]
        view, raw = map(statistics.median, zip(*times, strict=True))
        yield "SQL by key: a view's time ÷ a raw table's", view / raw, 1.2

        db.create("absences", TIME_SINCE)
        db.server.rest.post("/v1/derived/public.absences/pause")
        time.sleep(60 - time.time() % 60)
        with db.measuring("absences") as cost:
            db.server.rest.post("/v1/derived/public.absences/resume")
        yield "Midnight: rows read for each visitor (its state and its result)", round(cost.rows_read / rows, 2), 2
        yield "Its CPU for a million visitors, s", cost.cpu_seconds * 1e6 / rows, 10


def one_visitor(binary: Path, rows: int) -> Iterator[Result]:
    with database(binary) as db:
        db.write(rows, 1, 8)
        for view, query in {"latest": VIEWS["latest"], "visits": VIEWS["visits"], "running_total": RUNNING_TOTAL}.items():
            db.create(view, query)
            with db.measuring(view) as cost:
                db.write(1, 1)
            yield f"One append to a partition: rows read for `{view}`", cost.rows_read, 200


def main() -> bool:
    parts = {part.__name__: part for part in (rolling_windows, many_visitors, one_visitor)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--rows", type=int, default=1_000_000, help="the shorter history, the visitors, and the rows of the partition")
    parser.add_argument("--parts", nargs="+", choices=parts, default=list(parts))
    options, is_met = parser.parse_args(), True
    print("| Measure | Result | At most |\n|---|---:|---:|")
    for name in options.parts:
        for measure, value, limit in parts[name](options.binary, options.rows):
            print(f"| {measure} | {value:,.2f} | {limit}{': **missed**' * (value > limit)} |", flush=True)
            is_met &= value <= limit
    return is_met


if __name__ == "__main__":
    sys.exit(not main())

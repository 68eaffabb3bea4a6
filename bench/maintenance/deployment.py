"""`stele up` beside a DuckDB with the same rows: loads, changes, the cost of runs, and the check of answers."""

import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from statistics import geometric_mean
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests"))

import duckdb
from harness import derived, processes
from harness.rest import RestError, wait_for
from tpch import report, usage
from tpch.dataset import literal
from tpch.stele import IDLE_CPU, TIMEOUT_SECONDS, TYPES, run_command

# A name, the measured value, and its upper bound.
Target = tuple[str, float, float]
# The share of a table's rows that is loaded after its flush.
UNFLUSHED = 0.01
# Stele creates and updates indexes within this time.
INDEX_SECONDS = 0.6
COLUMN_TYPES = TYPES | {"TIMESTAMP": "timestamp", "DOUBLE": "float64"}


@dataclass(frozen=True)
class Build:
    """A binary, and the `refresh` of its definitions. None leaves the key out."""

    binary: Path
    refresh: str | None = None


@dataclass
class Cost:
    """The CPU of all processes during some work, and the records of its runs."""

    cpu_seconds: float = 0
    runs: list[dict[str, Any]] = field(default_factory=list)

    def total(self, column: str) -> int:
        return sum(run.get(column) or 0 for run in self.runs)

    @property
    def rows(self) -> int:
        return self.total("rows_in")

    @property
    def paths(self) -> str:
        return "; ".join(dict.fromkeys(str(run["path"])[:70] for run in self.runs)) or "no run"


@dataclass
class Change:
    # The write, and the upkeep of indexes.
    shared: Cost
    tables: dict[str, Cost]

    def cpu_seconds(self, table: str, write_seconds: float = 0) -> float:
        """The tables that run share the rest of the CPU equally, apart from `write_seconds`."""
        ran = [name for name, cost in self.tables.items() if cost.runs]
        return self.tables[table].cpu_seconds + (max(0, self.shared.cpu_seconds - write_seconds) / len(ran) if table in ran else 0)


def mean(values: Sequence[float]) -> float:
    """The geometric mean of the values that are not zero."""
    return geometric_mean([value for value in values if value] or [float("nan")])


def show_indexes(indexes: Sequence[Mapping[str, Any]]) -> None:
    lines = [[", ".join(index["columns"]), f"{index['bytes']:,}", ", ".join(index["used_by"])] for index in indexes]
    report.table("Automatic indexes", ["Columns", "Bytes", "Used by"], lines)


def process_seconds(pid: int) -> float:
    """The CPU time of a process and of all its descendants. Its CPU clock is more precise than `/proc`."""
    seconds = usage.own_and_reaped_seconds(pid)[1] + sum(map(process_seconds, usage.children(pid)))
    with suppress(OSError):
        # The clock that clock_getcpuclockid(3) returns.
        seconds += time.clock_gettime(~pid << 3 | 2)
    return seconds


class Deployment:
    def __init__(self, build: Build, server: processes.Process, folder: Path) -> None:
        self.build, self.server, self.rest, self.folder = build, server, server.rest, folder
        self.duckdb = duckdb.connect(str(folder / "peer.db"), config={"threads": 1, "autoinstall_known_extensions": False})
        self.sources: list[str] = []
        self.queries: dict[str, str] = {}
        self._seen_runs: set[int] = set()

    def command(self, *arguments: str | Path) -> None:
        run_command([self.build.binary, *arguments, "--url", f"http://{self.server.address}"])

    def cpu_seconds(self) -> float:
        return process_seconds(self.server.pid)

    def load(self, table: str, key: Sequence[str], query: str) -> None:
        """Creates a table with the rows of a DuckDB query. Some of them stay in the memtable."""
        self.duckdb.execute(f"create schema if not exists {table.partition('.')[0]}; create table {table} as {query}")
        types = {name: COLUMN_TYPES[kind] for name, kind, *_ in self.duckdb.execute(f"describe {table}").fetchall()}
        self.rest.post("/v1/tables", {"name": table, "key": [{name: types.pop(name)} for name in key], "columns": types})
        self.sources.append(table)
        is_late = f"hash({', '.join(key)}) % {round(1 / UNFLUSHED)} = 0"
        self.send(table, f"not {is_late}")
        self.command("admin", "flush", table, "--timeout", str(TIMEOUT_SECONDS))
        self.send(table, is_late)

    def send(self, table: str, condition: str) -> None:
        """Copies rows from DuckDB to Stele."""
        file = self.folder / "rows.parquet"
        [(rows,)] = self.duckdb.execute(f"copy (from {table} where {condition}) to {literal(file)}").fetchall()
        if rows:
            self.command("ingest", table, file)

    def update(self, table: str, assignments: str, condition: str) -> None:
        """The assignments must not change the key, or the result of the condition."""
        self.duckdb.execute(f"update {table} set {assignments} where {condition}")
        self.send(table, condition)

    def indexes(self) -> list[dict[str, Any]]:
        """The indexes of the raw tables. An earlier release has no such route."""
        try:
            return [index for table in self.sources for index in self.rest.get(f"/v1/tables/{table}/indexes")["indexes"]]
        except RestError as error:
            if error.status != 404:
                raise
            return []

    def wait_for_indexes(self) -> None:
        time.sleep(INDEX_SECONDS)
        wait_for("the indexes", lambda: all(index["state"] == "ready" and index["up_to_date"] for index in self.indexes()), TIMEOUT_SECONDS)

    def wait_until_idle(self) -> None:
        """Waits for flushes, compactions and the builds of indexes."""

        def is_idle() -> bool:
            # The status of many tables takes more CPU than an idle server may use.
            derived.settle(self.rest, TIMEOUT_SECONDS)
            before = self.cpu_seconds()
            time.sleep(1)
            return self.cpu_seconds() - before < IDLE_CPU

        self.wait_for_indexes()
        wait_for("the end of background work", is_idle, TIMEOUT_SECONDS)

    def measure(self, action: Callable[[], object], with_background: bool = False) -> Cost:
        """The cost of an action, and of the runs that it causes."""
        before = self.cpu_seconds()
        action()
        derived.settle(self.rest, TIMEOUT_SECONDS)
        if with_background:
            self.wait_until_idle()
        return Cost(self.cpu_seconds() - before, self._new_runs())

    def _new_runs(self) -> list[dict[str, Any]]:
        """Records reach `system.runs` a moment after their runs."""
        expected = {table["last_run"]["run"] for table in derived.settle(self.rest).values() if table.get("last_run")} - self._seen_runs

        def read() -> list[list[dict[str, Any]]]:
            answer = self.rest.post("/v1/sql", {"query": "select * from system.runs order by started_at"})
            runs = [dict(zip((column["name"] for column in answer["columns"]), row, strict=True)) for row in answer["rows"]]
            return [runs] if expected <= {run["run"] for run in runs} else []

        runs = [run for run in wait_for("the records of runs", read)[0] if run["run"] not in self._seen_runs]
        self._seen_runs |= {run["run"] for run in runs}
        return runs

    def deploy(self, *projects: Mapping[str, str]) -> Cost:
        """Applies plain SQL, and returns the cost of the first builds with their state and indexes.

        The projects are built one after another. Long runs that compete for workers are stopped and repeated, which would blur the cost.
        """
        options = {"refresh": self.build.refresh} if self.build.refresh else {}

        def apply() -> None:
            for queries in projects:
                report.progress(f"building {next(iter(queries))}{' and more' * (len(queries) > 1)}")
                self.queries |= queries
                derived.apply(self.rest, [{"name": name, "sql": sql, **options} for name, sql in queries.items()])
                derived.settle(self.rest, TIMEOUT_SECONDS)

        self.wait_until_idle()
        return self.measure(apply, with_background=True)

    def change(self, write: Callable[[], object], with_background: bool = False) -> Change:
        """Writes while all tables are paused, and then runs them one at a time."""
        for name in self.queries:
            self.rest.post(f"/v1/derived/{name}/pause")

        def write_and_index() -> None:
            write()
            self.wait_for_indexes()

        shared = self.measure(write_and_index, with_background)

        def resume(name: str) -> Cost:
            return self.measure(lambda: self.rest.post(f"/v1/derived/{name}/resume"), with_background)

        return Change(shared, {name: resume(name) for name in self.queries})

    def rebuild_in_duckdb(self, table: str) -> float:
        """Returns the CPU time."""
        started = time.process_time()
        self.duckdb.execute(
            f"create schema if not exists {table.partition('.')[0]}; create or replace table {table} as {self.queries[table]}"
        )
        return time.process_time() - started

    def check(self, table: str) -> float:
        """Exits unless a table has the rows of DuckDB's rebuild, whose CPU time it returns. Floats must agree in nine digits."""
        seconds, file = self.rebuild_in_duckdb(table), self.folder / "found.csv"
        self.command("sql", f"select * from {table}", "--sql-version=2", "--output", file)
        columns = {name: kind for name, kind, *_ in self.duckdb.execute(f"describe {table}").fetchall()}
        values = ", ".join(f"printf('%.9g', #{at})" if kind == "DOUBLE" else f"#{at}" for at, kind in enumerate(columns.values(), 1))
        expected = f"select {values} from {table}"
        stored = f"read_csv({literal(file)}, header = true, auto_detect = false, columns = {columns})"
        self.duckdb.execute(f"create or replace temp table stored_rows as from {stored}")
        found = f"select {values} from stored_rows"
        missing, extra = (self.duckdb.execute(f"{a} except all {b} limit 5").fetchall() for a, b in [(expected, found), (found, expected)])
        if missing or extra:
            sys.exit(f"{table} is wrong: only DuckDB has {missing}, and only Stele has {extra}")
        return seconds


@contextmanager
def started(build: Build, parent: Path | None, *options: str) -> Iterator[Deployment]:
    """`options` are those of `stele up`."""
    with (
        tempfile.TemporaryDirectory(dir=parent) as folder,
        processes.up(build.binary, Path(folder), *processes.FREE_PG_PORT, *options) as server,
    ):
        deployment = Deployment(build, server, Path(folder))
        with deployment.duckdb:
            yield deployment

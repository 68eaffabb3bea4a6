"""Checks and times queries on several engines, which take turns so that noise affects all of them alike."""

import statistics
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from tpch import report
from tpch.dataset import Rows, is_same_answer

from .run import Run

STELE, DATAFUSION, DUCKDB = "Stele", "DataFusion", "DuckDB"


class Engine(Protocol):
    def query(self, sql: str) -> Callable[[], Rows]:
        """Runs a query to its end. The result gives its rows as Python values, and that call is not timed."""

    def cpu_seconds(self) -> float:
        """The CPU time so far, of all its processes."""


@dataclass
class Times:
    """Of one engine, by query. A query that fails on the engine is absent."""

    # The pass that checks the answers, with cold caches.
    first: dict[str, float] = field(default_factory=dict)
    rounds: dict[str, list[float]] = field(default_factory=dict)
    cpu: dict[str, float] = field(default_factory=dict)

    def medians(self) -> dict[str, float]:
        return {name: statistics.median(seconds) for name, seconds in self.rounds.items()}


def ratios(ours: Mapping[str, float], theirs: Mapping[str, float]) -> dict[str, float]:
    return {name: seconds / theirs[name] for name, seconds in ours.items() if name in theirs}


def first_pass(run: Run, title: str, engines: Mapping[str, Engine], queries: Mapping[str, str], duckdb: Engine) -> dict[str, Times]:
    """Checks every answer against DuckDB's. Only a fault of Stele fails the run."""
    times = {engine: Times() for engine in engines}
    for name, sql in queries.items():
        expected = duckdb.query(sql)()
        for engine, own in times.items():
            complain = run.fail if engine == STELE else report.progress
            start = time.perf_counter()
            try:
                rows = engines[engine].query(sql)
            # DataFusion raises plain exceptions.
            except Exception as error:  # noqa: BLE001
                complain(f"{title}, query {name} on {engine}: {str(error)[:300]}")
                continue
            own.first[name] = time.perf_counter() - start
            if not is_same_answer(expected, rows()):
                complain(f"{title}, query {name} on {engine}: the answer differs from DuckDB's")
    return times


def time_rounds(engines: Mapping[str, Engine], queries: Mapping[str, str], times: dict[str, Times], rounds: int) -> None:
    for turn in range(rounds):
        for number, (name, sql) in enumerate(queries.items()):
            able = [engine for engine in engines if name in times[engine].first]
            for at in range(len(able)):
                engine = able[(at + turn + number) % len(able)]
                own, cpu, start = times[engine], engines[engine].cpu_seconds(), time.perf_counter()
                engines[engine].query(sql)
                own.rounds.setdefault(name, []).append(time.perf_counter() - start)
                own.cpu[name] = own.cpu.get(name, 0) + (engines[engine].cpu_seconds() - cpu) / rounds


def measure(run: Run, title: str, engines: Mapping[str, Engine], queries: Mapping[str, str], duckdb: Engine) -> dict[str, Times]:
    report.progress(f"{title}: queries")
    times = first_pass(run, title, engines, queries, duckdb)
    time_rounds(engines, queries, times, run.rounds)
    return times


def milliseconds(seconds: float | None) -> str:
    return "failed" if seconds is None else f"{seconds * 1000:.1f}"


def compare(run: Run, title: str, engines: Mapping[str, Engine], queries: Mapping[str, str], bounds: dict[str, float]) -> dict[str, float]:
    """Prints all times, and reports the geometric mean of Stele's over each peer's. Returns the ratio of each query to DuckDB."""
    times = measure(run, title, engines, queries, engines[DUCKDB])
    medians = {engine: own.medians() for engine, own in times.items()}
    over = {peer: ratios(medians[STELE], medians[peer]) for peer in bounds}
    columns = {**medians, "Stele, first": times[STELE].first, **{f"{engine}, CPU": own.cpu for engine, own in times.items()}}

    def cells(name: str) -> list[str]:
        shares = [f"{own[name]:.2f}" if name in own else "–" for own in over.values()]
        return [name, *(milliseconds(own.get(name)) for own in columns.values()), *shares]

    def total(engine: str, names: Iterable[str]) -> float:
        return sum(medians[engine][name] for name in names)

    rows = [cells(name) for name in queries]
    sums = [total(STELE, own) / total(peer, own) if own else 0 for peer, own in over.items()]
    rows.append(["sum", *(milliseconds(sum(own.values())) for own in columns.values()), *(f"{ratio:.2f}" for ratio in sums)])
    report.table(f"{title}, milliseconds", ["Query", *columns, *(f"÷ {peer}" for peer in over)], rows)
    for peer, own in over.items():
        if own:
            run.at_most(f"{title}: time ÷ {peer}, geometric mean of {len(own)}", statistics.geometric_mean(own.values()), bounds[peer])
    return over[DUCKDB]

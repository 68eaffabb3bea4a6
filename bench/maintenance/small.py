"""Many small tables in plain SQL, in ten layers. They must cost what they cost without deltas."""

import sys
from pathlib import Path

from tpch import report

from .deployment import Build, Cost, Target, started

LAYERS, ROWS = 10, 200
TEMPLATES = [
    "select k, v + 1 as v from {0} where v >= 0",
    "select k % 50 as k, sum(v) % 1000 as v from {0} group by 1",
    "select a.k, (a.v + b.v) % 1000 as v from {0} a join {1} b on a.k = b.k",
    "select k, max(v) as v from (select k, v from {0} union all select k, v from {1}) t group by k",
]


def queries(count: int) -> dict[str, str]:
    width = max(1, count // LAYERS)

    def input_of(n: int, offset: int) -> str:
        return f"app.t{(n // width - 1) * width + (n + offset) % width}" if n >= width else "raw.origin"

    return {f"app.t{n}": TEMPLATES[(n + n // width) % len(TEMPLATES)].format(input_of(n, 0), input_of(n, 1)) for n in range(count)}


def measure(build: Build, parent: Path | None, count: int) -> tuple[Cost, Cost, float]:
    """The first build, the runs after one changed row, and DuckDB's rebuild. The last layer is checked."""
    with started(build, parent) as stele:
        stele.load("raw.origin", ["k"], f"select n as k, n * 3 as v from range({ROWS}) t(n)")
        first = stele.deploy(queries(count))
        second = stele.measure(lambda: stele.update("raw.origin", "v = v + 1", "k = 7"), with_background=True)
        seconds = sum(map(stele.rebuild_in_duckdb, stele.queries))
        for table in list(stele.queries)[-max(1, count // LAYERS) :]:
            stele.check(table)
        if stele.indexes() or first.total("state_bytes") or second.total("state_bytes"):
            sys.exit("small tables have got state or indexes")
        return first, second, seconds


def run(build: Build, baseline: Build, parent: Path | None, count: int) -> list[Target]:
    (*found, duckdb_seconds), (*before, _) = measure(build, parent, count), measure(baseline, parent, count)
    cases = list(zip(["First build", "One changed row"], found, before, strict=True))
    lines = [
        [name, f"{now.cpu_seconds:.1f}", f"{then.cpu_seconds:.1f}", f"{duckdb_seconds:.1f}", len(now.runs)] for name, now, then in cases
    ]
    report.table(f"{count:,} small tables", ["Work", "CPU, s", "Baseline, s", "DuckDB's rebuild, s", "Runs"], lines)
    return [(f"Small tables, {name.lower()}: CPU ÷ baseline", now.cpu_seconds / then.cpu_seconds, 1.1) for name, now, then in cases]

"""Nine ordinary tables in plain SQL: the cost of one changed row, at two sizes, and of their first build."""

from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

from tpch import report

from .deployment import (
    Build,
    Change,
    Cost,
    Deployment,
    Target,
    mean,
    show_indexes,
    started,
)

EVENTS_PER_USER = 20
# Without stage workers, a build holds its whole result in memory. Two tables have a row for each event.
DEFAULT_RUN_BYTES, RUN_BYTES_PER_EVENT = 2 << 30, 800
JOINED = "raw.events e join raw.users u on e.user_id = u.user_id"
QUERIES = {
    "app.user_sums": "select user_id, count(*) as events, sum(cents) as cents from raw.events group by 1",
    "app.day_sums": "select at::date as day, kind, sum(cents) as cents, avg(score) as score, max(cents) as top"
    " from raw.events group by 1, 2",
    "app.day_users": "select at::date as day, count(distinct user_id) as users from raw.events group by 1",
    "app.enriched": f"select e.id, e.at, e.cents, u.country from {JOINED}",
    "app.country_sums": f"select u.country, count(*) as events, sum(e.cents) as cents from {JOINED} group by 1",
    "app.user_purchases": "select u.user_id, u.country, count(e.id) as purchases, sum(e.cents) as cents"
    " from raw.users u left join raw.events e on e.user_id = u.user_id and e.kind = 'k1' group by 1, 2",
    "app.top_users": "select user_id, sum(cents) as cents from raw.events group by 1 order by 2 desc, 1 limit 10",
    "app.latest": "select user_id, at, cents from"
    " (select user_id, at, cents, row_number() over (partition by user_id order by at desc, id) as n from raw.events) t where n = 1",
    "app.running": "select id, user_id, sum(cents) over (partition by user_id order by at, id) as balance from raw.events",
}


def load(stele: Deployment, rows: int) -> None:
    """The events of 30 days. Their key is `id`, so that reading a user's events needs an index."""
    users = rows // EVENTS_PER_USER
    stele.load("raw.users", ["user_id"], f"select n as user_id, 'c' || n % 20 as country from range({users}) t(n)")
    stele.load(
        "raw.events",
        ["id"],
        f"select n as id, n % {users} as user_id, timestamp '2026-01-01' + to_seconds(n * 2592000 // {rows}) as at,"
        f" 'k' || n // {users} % 4 as kind, (hash(n) % 10000)::bigint as cents, (hash(n, 1) % 1000)::double / 7 as score"
        f" from range({rows}) t(n)",
    )


@dataclass
class Measured:
    builds: dict[str, Cost]
    # The repetitions of each kind of change.
    changes: dict[str, list[Change]]
    duckdb_seconds: dict[str, float]
    indexes: list[dict[str, Any]]

    def cases(self) -> list[tuple[str, str]]:
        """Each kind of change, with each table that reads the changed input."""
        return [(kind, table) for kind in self.changes for table, sql in QUERIES.items() if f"raw.{kind}s" in sql]

    def rows(self, kind: str, table: str) -> int:
        return max(change.tables[table].rows for change in self.changes[kind])

    def cpu_seconds(self, kind: str, table: str) -> float:
        return median(change.cpu_seconds(table) for change in self.changes[kind])


def measure(build: Build, parent: Path | None, rows: int, repeats: int) -> Measured:
    with started(build, parent, f"--run-memory-bytes={max(DEFAULT_RUN_BYTES, RUN_BYTES_PER_EVENT * rows)}") as stele:
        load(stele, rows)
        builds = {table: stele.deploy({table: sql}) for table, sql in QUERIES.items()}
        changes: dict[str, list[Change]] = {"event": [], "user": []}
        for n in range(repeats):
            report.progress(f"{rows:,} rows, change {n + 1}")
            # A purchase, which every table reads. It moves to another user, who becomes one of the top ten.
            event = f"id = {rows // EVENTS_PER_USER * 17 + 31 * n}"
            changes["event"].append(
                stele.change(partial(stele.update, "raw.events", "cents = cents + 200000, user_id = user_id + 1", event))
            )
            changes["user"].append(stele.change(partial(stele.update, "raw.users", "country = 'moved'", f"user_id = {7 + n}")))
        return Measured(builds, changes, {table: stele.check(table) for table in QUERIES} if repeats else {}, stele.indexes())


def show(rows: int, found: Measured) -> list[Target]:
    shares = {case: 100 * found.rows(*case) / found.builds[case[1]].rows for case in found.cases()}
    header = ["Table", "Changed", "Rows read", "% of a build", "CPU, ms", "Build, ms", "DuckDB's rebuild, ms", "Path"]
    lines = [
        [
            table,
            kind,
            found.rows(kind, table),
            f"{share:.4f}",
            *(f"{1000 * s:.0f}" for s in (found.cpu_seconds(kind, table), found.builds[table].cpu_seconds, found.duckdb_seconds[table])),
            Cost(0, [run for change in found.changes[kind] for run in change.tables[table].runs]).paths,
        ]
        for (kind, table), share in shares.items()
    ]
    report.table(f"One changed row among {rows:,}", header, lines)
    return [
        (f"{rows:,} rows: % of a build's rows read, geometric mean", mean(list(shares.values())), 0.1),
        (f"{rows:,} rows: % of a build's rows read, worst", max(shares.values()), 2),
    ]


def run(build: Build, baseline: Build, parent: Path | None, rows: int, factor: int, repeats: int) -> list[Target]:
    first = measure(build, parent, rows, repeats)
    targets = show(rows, first)
    before = measure(baseline, parent, rows, 0)
    lines = [
        [table, f"{cost.cpu_seconds:.2f}", f"{before.builds[table].cpu_seconds:.2f}", f"{cost.total('state_bytes'):,}"]
        for table, cost in first.builds.items()
    ]
    report.table("First builds", ["Table", "CPU, s", "Baseline, s", "State, bytes"], lines)
    show_indexes(first.indexes)
    now, then = (sum(cost.cpu_seconds for cost in found.builds.values()) for found in (first, before))
    targets.append(("First build of the nine tables ÷ baseline, CPU", now / then, 1.5))
    if factor > 1:
        second = measure(build, parent, rows * factor, repeats)
        targets += show(rows * factor, second)
        for what, value in ("rows read", Measured.rows), ("CPU", Measured.cpu_seconds):
            worst = max(value(second, *case) / value(first, *case) for case in first.cases())
            targets.append((f"{factor} times the data: growth of {what}, worst", worst, 2))
    return targets

"""Cluster backups: a project with rows that cannot be recomputed, and commands that back it up and restore it."""

import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from harness.rest import wait_for

from . import servers
from .programs import run
from .servers import Stele

USERS, EVENTS, HISTORY, DAYS = "raw.users", "raw.events", "app.history", "app.days"
DAY_SECONDS = 86_400
# The ages of the first events, in days. Those above `KEPT_DAYS` expire after their windows are computed.
AGES, KEPT_DAYS = (1, 2, 8, 9), 5


def _events(days: int) -> str:
    rule = f"{{gc: {{max_age_seconds: {days * DAY_SECONDS}}}}}"
    return f"{{name: {EVENTS}, key: [at: timestamp], columns: {{n: int64}}, time_column: at, families: {{data: {rule}, attrs: {rule}}}}}"


PROJECT = {
    "sources/users.yaml": "{name: raw.users, key: [id: int64], columns: {plan: string}, history: 1h}",
    "sources/events.yaml": _events(100),
    "derived/plans.yaml": """
name: app.plans
key: {unique: [plan]}
sql: select coalesce(plan, '') as plan, count(*) as n from raw.users group by 1
""",
    "derived/loud.yaml": "{name: app.loud, key: {unique: [id]}, sql: 'select id, upper(plan) as plan from raw.users'}",
    "derived/total.yaml": "{name: app.total, sql: 'select sum(n) as n from app.plans'}",
    "derived/history.yaml": """
name: app.history
strategy: {scd2: {key: [id], check: [plan], invalidate_deletes: true}}
sql: select id, plan from raw.users
""",
    "derived/days.yaml": """
name: app.days
window: {every: day}
time_column: day
key: {partition: [day], unique: [day]}
sql: select at::date as day, sum(n) as n from raw.events group by 1
""",
}
# What a derived table has, and its SQL on the raw tables.
DERIVED = {
    "select plan, n from app.plans order by 1": "select plan, count(*) from raw.users group by 1 order by 1",
    "select id, plan from app.loud order by 1": "select id, upper(plan) from raw.users order by 1",
    "select n from app.total": "select count(*) from raw.users",
    "select id, plan from app.history where valid_to is null order by 1": "select id, plan from raw.users order by 1",
}


def now() -> str:
    """A time that lies after every earlier request, and before every later one."""
    time.sleep(0.01)
    text = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
    time.sleep(0.01)
    return text


def rows(stele: Stele, query: str) -> list[list[Any]]:
    return list(wait_for(query, lambda: [stele.rest.sql(query)])[0])


def put(stele: Stele, ids: Iterable[int], plan: str) -> None:
    written = [{"id": i, "plan": plan} for i in ids]

    def ingest() -> bool:
        stele.rest.ingest(USERS, written)
        return True

    wait_for("an acknowledgement", ingest)


def settle(stele: Stele) -> None:
    stele.cli("derived", "status", "--wait")


def deploy(stele: Stele) -> None:
    """Applies `PROJECT`. `HISTORY` gets two versions of 100 users, and `DAYS` gets frozen windows."""
    stele.apply(PROJECT)
    stele.rest.ingest(EVENTS, [{"at": f"{datetime.now(UTC) - timedelta(days=age):%Y-%m-%dT%H:%M:%SZ}", "n": age} for age in AGES])
    for plan in ("free", "team"):
        put(stele, range(100), plan)
        settle(stele)
    wait_for("all days", lambda: len(stele.rest.sql(f"select * from {DAYS}")) == len(AGES))
    stele.apply({"sources/events.yaml": _events(KEPT_DAYS)})
    wait_for("old events to expire", lambda: stele.rest.sql(f"select max(n) from {EVENTS}")[0][0] < KEPT_DAYS)


def irreplaceable(stele: Stele) -> list[list[list[Any]]]:
    """The rows that no run can compute again."""
    return [rows(stele, f"select * from {HISTORY} order by id, valid_from"), rows(stele, f"select * from {DAYS} order by day")]


def expect_derived_equal_sql(stele: Stele) -> None:
    for stored, computed in DERIVED.items():
        wait_for(f"{stored} to equal its SQL", lambda: rows(stele, stored) == rows(stele, computed))  # noqa: B023
    settle(stele)


def expect_incremental_runs(stele: Stele, since: str) -> None:
    """Adds a user. No run of `app.loud` since then may have computed the whole table."""
    put(stele, [1_000_000], "new")
    expect_derived_equal_sql(stele)
    runs = f"select path, reason from system.runs where table_name = 'app.loud' and status = 'published' and started_at > '{since}'"
    found = wait_for("a run", lambda: stele.rest.sql(runs))
    assert all(path.startswith("by key") for path, _ in found), found


def status(stele: Stele) -> Any:
    return stele.rest.get("/v1/admin/backups")


def back_up(stele: Stele, *arguments: str) -> Any:
    """Takes a backup of the cluster, and returns its summary."""
    stele.cli("admin", "backup", "create", *arguments)
    return status(stele)["backups"][0]


def restore_command(binary: str, folder: Path, repository: str, *options: str) -> list[str | Path]:
    """It fills the data folder of a `stele up` in `folder`."""
    return [binary, "master", "restore", "--from", repository, "--data-dir", folder / "data/master", "--store", folder / "data/bucket", *options]


@contextmanager
def restored(binary: str, folder: Path, repository: str, *options: str, auth: bool = False, settings: Iterable[str] = ()) -> Iterator[Stele]:
    """`stele up` with `settings`, on a restore of the repository with `options`."""
    folder.mkdir()
    run(*restore_command(binary, folder, repository, *options))
    with servers.up(binary, folder, *settings, auth=auth) as stele:
        wait_for("the gateway to be ready", lambda: stele.rest.text("GET", "/readyz") is not None, 180)
        yield stele

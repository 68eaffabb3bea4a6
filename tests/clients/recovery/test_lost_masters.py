"""Derived tables continue by themselves after `stele master restore`."""

import random
import threading
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from harness.rest import RestError, wait_for
from recovery_support import (
    PROJECT,
    USERS,
    expect_derived_equal_sql,
    expect_gone,
    positions,
    put,
    restore_master,
    rows,
    small_cluster,
)
from support.servers import Stele

VERSIONS = "select id, plan, valid_from from app.history order by 1, 3"
EVENTS = {
    "sources/events.yaml": """
name: raw.events
key: [id: int64, at: timestamp]
columns: {n: int64}
time_column: at
append_only: true
families: {data: {gc: {max_age_seconds: 864000}}, attrs: {gc: {max_age_seconds: 864000}}}
""",
    "derived/daily.yaml": """
name: app.daily
window: {every: day}
time_column: day
key: {unique: [day]}
sql: select date_trunc('day', at) as day, count(*) as n from raw.events group by 1
""",
    "derived/first_count.yaml": """
name: app.first_seen
strategy: append
late: ignore
window: {every: day}
time_column: at
sql: select id, at from raw.events
""",
    "derived/archive.yaml": "{name: app.archive, strategy: append, sql: 'select id, at from raw.events'}",
}


def checkpoint(stele: Stele) -> None:
    """A new table is acknowledged only once the checkpoint has it."""
    stele.rest.post("/v1/tables", {"name": f"raw.t{random.getrandbits(32)}", "key": [{"id": "int64"}]})


def settle(stele: Stele) -> None:
    stele.cli("derived", "status", "--wait")


def test_runs_after_the_checkpoint_are_kept_and_corrected(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "object") as cluster:
        cluster.apply(PROJECT)
        put(cluster, range(10), "free")
        settle(cluster)
        cluster.cli("admin", "split", str(cluster.rest.tablets("app.history")[0]["id"]), "--at", "[5]")
        checkpoint(cluster)
        put(cluster, [1, 7], "pro")
        settle(cluster)
        history, old = rows(cluster, VERSIONS), positions(cluster)
        # Row 7 returns to its value at the checkpoint's cursor, so no change shows that the tables have another one.
        for table in ("app.plans", "app.history"):
            cluster.cli("derived", "pause", table)
        put(cluster, [7], "free")

        restore_master(cluster)
        put(cluster, [2], "pro")
        for table in ("app.plans", "app.history"):
            cluster.cli("derived", "resume", table)
        expect_derived_equal_sql(cluster)
        found = rows(cluster, VERSIONS)
        assert len(found) == 14 and all(version in found for version in history)
        expect_gone(cluster, old)


@pytest.mark.long
def test_finished_windows_and_results_of_expired_rows_are_not_recomputed(binary: str, tmp_path: Path) -> None:
    def event(number: int, days: int) -> None:
        at = (datetime.now(UTC) - timedelta(days=days)).isoformat()
        wait_for("an acknowledgement", lambda: cluster.rest.ingest("raw.events", [{"id": number, "at": at}]) or True)

    with small_cluster(binary, tmp_path, "object") as cluster:
        cluster.apply(EVENTS)
        event(1, 3)
        settle(cluster)
        checkpoint(cluster)
        event(2, 3)
        settle(cluster)
        restore_master(cluster)
        event(3, 2)
        wait_for("the windows", lambda: rows(cluster, "select n from app.daily order by day") == [[2], [1]])
        assert rows(cluster, "select id from app.first_seen") == [[1]]
        assert rows(cluster, "select id from app.archive order by 1") == [[1], [2]]
        cluster.cli("derived", "resume", "app.archive")
        settle(cluster)
        assert rows(cluster, "select id from app.archive order by 1") == [[1], [2], [3]]
        for table in ("app.daily", "app.first_seen", "app.archive"):
            assert "sound" in cluster.cli("derived", "verify", table)


@pytest.mark.long
@pytest.mark.parametrize("log", ["object", "disk"])
def test_restores_under_traffic_lose_no_history(binary: str, tmp_path: Path, log: str) -> None:
    stopped = threading.Event()

    def write() -> None:
        while not stopped.wait(0.02):
            with suppress(RestError, OSError):
                cluster.rest.ingest(USERS, [{"id": random.randrange(20), "plan": random.choice(["free", "team", "pro"])}])

    with small_cluster(binary, tmp_path, log, count=2) as cluster:
        cluster.apply(PROJECT)
        put(cluster, range(20), "free")
        settle(cluster)
        cluster.cli("admin", "split", str(cluster.rest.tablets("app.history")[0]["id"]), "--at", "[10]")
        writer = threading.Thread(target=write)
        writer.start()
        try:
            seen = rows(cluster, VERSIONS)
            for _ in range(3):
                wanted = len(seen) + 30
                seen = wait_for("more versions", lambda: len(found := rows(cluster, VERSIONS)) > wanted and found)  # noqa: B023
                restore_master(cluster)
                found = rows(cluster, VERSIONS)
                assert all(version in found for version in seen)
        finally:
            stopped.set()
            writer.join()
        expect_derived_equal_sql(cluster)

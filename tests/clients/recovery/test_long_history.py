"""A table keyed by user and time, with slices of months, days and hours, through kills, a split, a clone, a backup and an erasure."""

import json
import time
from contextlib import suppress
from pathlib import Path

import pytest
from harness.rest import wait_for
from recovery_support import rows, small_cluster

TABLE, CLONE, RESTORED = "raw.events", "raw.clone", "raw.restored"
SPEC = {
    "name": TABLE,
    "key": [{"user_id": "string"}, {"at": "timestamp"}],
    "columns": {"age": "int64"},
    "time_column": "at",
    "subject": {"column": "user_id"},
}
KEPT, ERASED = ("anna", "zoe"), "erased-7f3a9c"
DAYS = 520
# About 400 days stay apart.
MAX_SSTABLES = 420


def sstables_with(bucket: Path, marker: str) -> list[Path]:
    found = []
    for path in bucket.rglob("sst/*"):
        with suppress(FileNotFoundError):
            found += [path] if marker.encode() in path.read_bytes() else []
    return found


@pytest.mark.long
def test_months_keep_their_rows_and_lose_an_erased_user(binary: str, tmp_path: Path) -> None:
    now, ages, backup = time.time(), list[int](), (tmp_path / "backup").as_uri()
    with small_cluster(binary, tmp_path, "object") as cluster:
        [server] = cluster.roles.servers

        def write(hours: range) -> None:
            times = {age: time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(now - age * 3600)) for age in hours}
            cluster.rest.ingest(TABLE, [{"user_id": user, "at": at, "age": age} for age, at in times.items() for user in (*KEPT, ERASED)])
            ages.extend(hours)

        def crash() -> None:
            server.kill()
            cluster.roles.recover()

        def expect(table: str, *users: str) -> None:
            assert sorted(rows(cluster, f"select user_id, age from {table}")) == sorted([user, age] for user in users for age in ages)

        cluster.rest.post("/v1/tables", SPEC)
        write(range(0, DAYS * 24, 24))
        cluster.cli("admin", "flush", TABLE)
        crash()
        wait_for("the months", lambda: 0 < server.rest.metric("stele_sstables") < MAX_SSTABLES)
        write(range(1, DAYS * 24, 20 * 24))
        crash()
        [tablet] = cluster.rest.get(f"/v1/admin/tablets?table={TABLE}")["tablets"]
        cluster.cli("admin", "split", str(tablet["id"]), "--at", json.dumps(["m"]))
        cluster.cli("admin", "clone", TABLE, CLONE)
        cluster.cli("admin", "backup", TABLE, backup)
        for table in (TABLE, CLONE):
            expect(table, *KEPT, ERASED)
        assert sstables_with(tmp_path / "bucket", ERASED)

        cluster.rest.post("/v1/privacy/erasures", {"subjects": [ERASED]})
        wait_for("the deletes", lambda: not rows(cluster, f"select age from {TABLE} where user_id = '{ERASED}' limit 1"))
        crash()
        wait_for("the erasure", lambda: cluster.rest.get("/v1/privacy/erasures")["erasures"][0]["state"] == "done", 400)
        assert not sstables_with(tmp_path / "bucket", ERASED)
        cluster.cli("admin", "restore", backup, RESTORED)
        for table in (TABLE, CLONE, RESTORED):
            expect(table, *KEPT)

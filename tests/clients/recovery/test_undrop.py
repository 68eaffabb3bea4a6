"""Dropped tables, and restores that replace a table under its readers."""

import time
from pathlib import Path

import pytest
from harness.processes import wait_until_ready
from harness.rest import RestError, wait_for
from recovery_support import PROJECT, USERS, expect_derived_equal_sql, refusal
from support import servers
from support.metrics import Metrics
from support.servers import Stele
from undo_support import as_of, create, dropped, now, plans, write


def test_a_dropped_table_comes_back_with_its_rows_history_and_schedule(binary: str, tmp_path: Path) -> None:
    with servers.up(binary, tmp_path) as stele:
        create(stele, USERS)
        write(stele, USERS, range(5), "free")
        stele.cli("admin", "snapshot", "schedule", USERS, "--every=1h", "--keep=1")
        before = now()
        write(stele, USERS, range(2), "team")
        stele.cli("table", "delete", USERS)
        for path in "/v1/tables", "/v1/cluster", "/v1/admin/tablets":
            assert "users" not in stele.rest.text("GET", path), path
        assert "users" not in str(stele.rest.sql("select table_name from information_schema.tables"))
        with pytest.raises(RestError, match="404"):
            write(stele, USERS, range(1), "lost")
        stele.process.kill()
        stele.process.start()
        wait_until_ready(stele.process)
        assert USERS in stele.cli("admin", "dropped", "list")
        stele.cli("admin", "restore", USERS, "raw.earlier", "--at", before)
        stele.cli("admin", "undrop", USERS)
        assert plans(stele, USERS) == {"team": 2, "free": 3} and not dropped(stele, USERS)
        assert plans(stele, USERS, before) == {"free": 5} == plans(stele, "raw.earlier")
        assert USERS in str(stele.rest.get("/v1/admin/snapshots")["schedules"])
        wait_for("the audit log", lambda: stele.rest.sql("select 1 from system.changes where kind = 'undrop'"))


def test_dropped_tables_of_one_name_are_told_apart_and_purged(stele: Stele) -> None:
    name = "gone.users"
    for plan in "first", "second", "third":
        create(stele, name)
        write(stele, name, range(1), plan)
        stele.cli("admin", "flush", name)
        folder = next(stele.folder.glob(f"**/tablets/{stele.rest.tablets(name)[0]['id']}"))
        stele.cli("table", "delete", name)
    create(stele, name)
    assert "exists" in refusal(stele.binary, "admin", "undrop", name, variables=stele.env)
    stele.cli("admin", "undrop", name, "--as=gone.first", f"--id={dropped(stele, name)[-1]['id']}")
    assert plans(stele, "gone.first") == {"first": 1} and list(folder.glob("**/sst/*"))
    stele.cli("admin", "dropped", "purge", name)
    stele.cli("table", "delete", name, "--purge")
    assert "no dropped table" in refusal(stele.binary, "admin", "undrop", name, variables=stele.env)
    wait_for("the files to be deleted", lambda: not list(folder.glob("**/sst/*")))


def test_a_metrics_table_comes_back_with_its_rollup(stele: Stele) -> None:
    name = "gone.samples"
    metrics = Metrics.create(stele, name, retention={"raw": "30d", "hourly": "1y"})
    for hours in 1, 2:
        metrics.write([({"__name__": "load"}, [(int(time.time() - 7200 * hours) * 1000, 1.0)])])
        wait_for("the roll-up", lambda: stele.rest.sql(f"select count(*) from {name}_hourly") == [[hours]])  # noqa: B023
        stele.cli("table", "delete", name)
        assert name not in stele.rest.text("GET", "/v1/tables")
        wait_for("the runner's status", lambda: name not in stele.rest.text("GET", "/v1/derived"))
        assert "roll-up" in refusal(stele.binary, "admin", "undrop", name, "--as=gone.other", variables=stele.env)
        stele.cli("admin", "undrop", name)
        assert stele.rest.sql(f"select count(*) from {name}_hourly") == [[hours]]


def test_a_table_comes_back_with_its_policy_under_any_name(binary: str, tmp_path: Path) -> None:
    with servers.up(binary, tmp_path, auth=True) as stele:
        servers.load_policy_example(stele)
        access = tmp_path / "project/access/crm.yaml"
        stele.apply({"access/crm.yaml": access.read_text().replace("on: crm.users", "on: 'crm.*'")})
        analyst = stele.rest_as(stele.token("ada", "analyst"))
        visible = analyst.sql("select * from crm.users")
        assert len(visible) == 1 and "4111111111111111" not in str(visible)
        for name in "crm.users", "crm.back":
            stele.cli("table", "delete", "crm.users")
            stele.cli("admin", "undrop", "crm.users", f"--as={name}")
            assert analyst.sql(f"select * from {name}") == visible
        with pytest.raises(RestError, match="403"):
            analyst.get("/v1/admin/dropped-tables")


@pytest.mark.long
def test_a_restore_replaces_a_table_under_its_readers(binary: str, tmp_path: Path) -> None:
    source = "{name: raw.users, key: [id: int64], columns: {plan: string}, history: 1h}"
    with servers.up(binary, tmp_path) as stele:
        stele.apply(PROJECT | {"sources/users.yaml": source})
        write(stele, USERS, range(10), "team")
        stele.cli("admin", "backup", USERS, (tmp_path / "backup").as_uri())
        write(stele, USERS, range(2), "pro")
        for arguments, expected in ([USERS, "--at", now()], {"pro": 2, "team": 8}), ([(tmp_path / "backup").as_uri()], {"team": 10}):
            write(stele, USERS, range(15), "mistake")
            expect_derived_equal_sql(stele)
            cursor = stele.rest.post(f"/v1/tables/{USERS}/feed", {})["cursor"]
            stele.cli("admin", "restore", *arguments, USERS, "--replace")
            assert plans(stele, USERS) == expected
            expect_derived_equal_sql(stele)
            with pytest.raises(RestError) as failure:
                stele.rest.post(f"/v1/tables/{USERS}/feed", {"cursor": cursor})
            assert failure.value.status == 410
        assert plans(stele, "app.history")["mistake"] == 30, "earlier versions stay"
        stele.cli("admin", "undrop", USERS, "--as=raw.replaced")
        assert plans(stele, "raw.replaced") == {"mistake": 15}
        create(stele, "raw.other")
        assert "no copy" in refusal(binary, "admin", "replace", USERS, "raw.other", variables=stele.env)
        stele.cli("admin", "replace", USERS, "raw.replaced")
        assert plans(stele, USERS) == {"mistake": 15}
        expect_derived_equal_sql(stele)


@pytest.mark.long
def test_nothing_brings_an_erased_subject_back(binary: str, tmp_path: Path) -> None:
    marker = "f3a9c07d51e2b864"
    with servers.up(binary, tmp_path) as stele:
        for name in "raw.live", "raw.dropped":
            create(stele, name, subject={"column": "plan"})
            write(stele, name, range(2), "stays")
            write(stele, name, range(2, 4), marker)
            stele.cli("admin", "flush", name)
        before = now()
        stele.rest.call("DELETE", "/v1/tables/raw.live/rows?from=2")
        stele.cli("table", "delete", "raw.dropped")
        erasure = stele.rest.post("/v1/privacy/erasures", {"subjects": [marker]})["id"]
        for _ in "during", "after":
            with pytest.raises(RestError, match="history"):
                stele.rest.sql(f"select * from {as_of('raw.live', before)}")
            stele.cli("privacy", "receipt", str(erasure), "--wait")
        for name in "raw.live", "raw.dropped":
            assert "history" in refusal(binary, "admin", "restore", name, "raw.copy", "--at", before, variables=stele.env)
        assert not [path for path in tmp_path.glob("**/sst/*") if marker.encode() in path.read_bytes()]
        stele.cli("admin", "undrop", "raw.dropped")
        assert plans(stele, "raw.dropped") == {"stays": 2} == plans(stele, "raw.live", now())

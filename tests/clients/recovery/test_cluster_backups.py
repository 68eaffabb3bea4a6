"""Backups of a whole cluster in a folder, and restores from them. tests/connectors/test_disasters.py does the same on MinIO."""

import json
import random
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

import pytest
from harness.processes import wait_until_ready
from harness.rest import RestError, wait_for
from recovery_support import create_users, refusal
from support import backups, servers
from support.backups import (
    DAYS,
    EVENTS,
    HISTORY,
    USERS,
    back_up,
    put,
    restore_command,
    restored,
    rows,
    status,
)
from support.programs import run
from support.servers import Stele

PLANS = "select plan, count(*) from raw.users group by 1 order by 1"
USERS_WITH_HISTORY = {"name": USERS, "key": [{"id": "int64"}], "columns": {"plan": "string"}, "history": "1h"}


@contextmanager
def original(binary: str, tmp_path: Path, *options: str, auth: bool = False) -> Iterator[Stele]:
    (tmp_path / "old").mkdir()
    with servers.up(binary, tmp_path / "old", *options, auth=auth) as stele:
        yield stele


@pytest.fixture
def repository(tmp_path: Path) -> str:
    return (tmp_path / "backups").as_uri()


def refused(stele: Stele, *arguments: str) -> str:
    return refusal(stele.binary, *arguments, variables=stele.env)


def sstables(folder: Path) -> list[Path]:
    """The copies in a repository, the largest first."""
    return sorted((path for path in folder.glob("sst/*/*") if path.is_file()), key=lambda path: -path.stat().st_size)


def damage(path: Path) -> None:
    content = bytearray(path.read_bytes())
    content[len(content) // 3] ^= 1
    path.write_bytes(content)


def put_noise(stele: Stele, ids: range) -> None:
    """Writes rows that make the largest SSTable."""
    stele.rest.ingest(USERS, [{"id": i, "plan": random.randbytes(100).hex()} for i in ids])


@pytest.mark.long
def test_a_restored_cluster_has_everything_and_continues_incrementally(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        backups.deploy(old)
        old.cli("admin", "snapshot", "create", USERS, "--name=kept")
        before, runs = backups.irreplaceable(old), wait_for("logged runs", lambda: old.rest.sql("select run from system.runs"))
        backup = back_up(old, repository)
        put(old, range(100), "after the backup")
    shutil.rmtree(tmp_path / "old")
    assert backup["id"] in run(binary, "admin", "backup", "list", "--from", repository)
    run(binary, "admin", "backup", "verify", "--from", repository)

    since = backups.now()
    with restored(binary, tmp_path / "new", repository) as new:
        assert rows(new, PLANS) == [["team", 100]] and backups.irreplaceable(new) == before
        assert all(run_id in rows(new, "select run from system.runs") for run_id in runs)
        backups.expect_incremental_runs(new, since)
        new.cli("admin", "restore", f"{USERS}@kept", "raw.kept")
        assert rows(new, "select count(*) from raw.kept") == [[100]]
        assert status(new)["restored"]["backup"] == backup["id"]
    shutil.rmtree(tmp_path / "new/data/master")
    assert "belongs to cluster" in refusal(*restore_command(binary, tmp_path / "new", repository))


def test_backups_are_incremental_and_can_be_deleted_in_any_order(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        create_users(old)
        put_noise(old, range(5_000))
        first, idle = back_up(old, repository), back_up(old, repository)
        put_noise(old, range(5_000, 5_050))
        more = back_up(old, repository)
        assert idle["copied_sstables"] == 0 and 0 < more["copied_bytes"] <= first["bytes"] / 20
        old.cli("admin", "compact", USERS)
        last = back_up(old, repository)
        for backup in (idle, first, last):
            old.cli("admin", "backup", "delete", backup["id"])
            old.cli("admin", "backup", "verify")
        assert "last good one" in refused(old, "admin", "backup", "delete", more["id"])
        assert len(sstables(tmp_path / "backups")) == more["sstables"]


def test_no_restore_brings_back_an_erased_subject_or_a_revoked_token(binary: str, tmp_path: Path, repository: str) -> None:
    project = {
        "sources/people.yaml": "{name: crm.people, key: [id: string], columns: {city: string}, subject: {column: id}}",
        "derived/cities.yaml": "{name: app.cities, key: {unique: [id]}, sql: 'select id, upper(city) as city from crm.people'}",
    }
    with original(binary, tmp_path, auth=True) as old:
        old.apply(project)
        old.rest.ingest("crm.people", [{"id": name, "city": "rome"} for name in ("ann", "bob")])
        backups.settle(old)
        revoked = old.rest.post("/v1/auth/tokens", {"principal": "leaver", "roles": ["admin"]})
        back_up(old, repository)
        later = old.token("joiner", "admin")
        old.rest.call("DELETE", f"/v1/auth/tokens/{revoked['id']}")
        old.cli("privacy", "erase", "ann", "--no-wait")

    with restored(binary, tmp_path / "new", repository, auth=True) as new:
        for table in ("crm.people", "app.cities"):
            assert new.rest_as(later).sql(f"select id from {table}") == [["bob"]]
        with pytest.raises(RestError, match="401"):
            new.rest_as(revoked["token"]).get("/v1/tables")
        with pytest.raises(RestError, match="erase"):
            new.rest.ingest("crm.people", [{"id": "ann", "city": "rome"}])
        new.cli("admin", "restore", repository, "crm.again", "--table", "crm.people")
        assert rows(new, "select id from crm.again") == [["bob"]]


@pytest.mark.long
def test_a_receipt_names_the_backups(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        old.rest.post("/v1/tables", {"name": "crm.people", "key": [{"id": "string"}], "subject": {"column": "id"}})
        old.rest.ingest("crm.people", [{"id": "ann"}])
        backup = back_up(old, repository, "--keep=7d")
        old.cli("privacy", "erase", "ann")
        [receipt] = old.rest.get("/v1/privacy/erasures")["erasures"]
        [entry] = [entry for entry in receipt["remains"] if entry["kind"] == "cluster_backup"]
        assert backup["id"] in entry["detail"] and entry["until"] == backup["expires_at"]


@pytest.mark.long
def test_damage_is_found_in_both_stores_and_the_next_backup_repairs_the_repository(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        create_users(old)
        put_noise(old, range(5_000))
        back_up(old, repository)
        damage(sstables(tmp_path / "backups")[0])
        assert "damaged" in refusal(*restore_command(binary, tmp_path / "new", repository))
        assert "damaged" in refusal(binary, "admin", "backup", "verify", "--from", repository)
        assert "damaged" in refused(old, "admin", "backup", "verify")
        wait_for("the metric", lambda: old.rest.metric("stele_backup_damaged") == 1)
        old.cli("admin", "backup", "verify", back_up(old, repository)["id"])

        put_noise(old, range(5_000, 15_000))
        old.cli("admin", "flush", USERS)
        damage(max((tmp_path / "old/data/bucket/tablets").glob("**/sst/*"), key=lambda path: path.stat().st_size))
        assert "checksum" in refused(old, "admin", "backup", "create", repository)
        assert len(status(old)["backups"]) == 2 and status(old)["last_failure"]
        wait_for("the metric", lambda: old.rest.metric("stele_backup_failing") == 1)


@pytest.mark.long
def test_a_schedule_expires_backups_and_is_paused_until_the_new_cluster_takes_over(binary: str, tmp_path: Path, repository: str) -> None:
    def ids(stele: Stele) -> set[str]:
        return {backup["id"] for backup in status(stele)["backups"]}

    with original(binary, tmp_path, f"--backup-location={repository}", "--backup-every=2s", "--backup-keep=6s") as old:
        create_users(old)
        first = wait_for("a backup", lambda: ids(old))
        wait_for("its expiry", lambda: ids(old) and not ids(old) & first)
        assert old.rest.metric("stele_backup_interval_seconds") == 2 and old.rest.metric("stele_backup_age_seconds") < 30
        old.process.kill()
        with restored(binary, tmp_path / "new", repository, settings=[f"--backup-location={repository}"]) as new:
            assert status(new)["schedule"]["paused"] and not ids(new)
            assert "take-over" in refused(new, "admin", "backup", "create", repository)
            new.cli("admin", "resume", "--take-over")
            back_up(new, repository)
            old.process.start()
            wait_until_ready(old.process)
            wait_for("the old cluster to be fenced", lambda: status(old)["last_failure"] or status(old)["repositories"][0]["ledger_error"])
            run(binary, "admin", "backup", "verify", back_up(new, repository)["id"], "--from", repository)


@pytest.mark.long
def test_a_time_is_restored_for_the_cluster_and_for_one_table(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        too_early = backups.now()
        backups.deploy(old)
        back_up(old, repository)
        put(old, range(50), "right")
        time = backups.now()
        put(old, range(100), "wrong")
        backups.settle(old)
        back_up(old, repository)
        old.cli("admin", "restore", repository, "raw.then", "--table", USERS, "--at", time)
        assert rows(old, PLANS.replace(USERS, "raw.then")) == [["right", 50], ["team", 50]]
    assert "restorable times" in refusal(*restore_command(binary, tmp_path / "none", repository, "--at", too_early))
    with restored(binary, tmp_path / "new", repository, "--at", time) as new:
        assert rows(new, PLANS) == [["right", 50], ["team", 50]]
        backups.expect_derived_equal_sql(new)
        assert rows(new, f"select count(*) from {HISTORY} where plan = 'wrong'") == [[0]]


@pytest.mark.long
def test_derived_tables_are_restored_one_by_one_with_their_history(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        backups.deploy(old)
        before = backups.irreplaceable(old)
        back_up(old, repository)
    (tmp_path / "new").mkdir()
    with servers.up(binary, tmp_path / "new") as new:
        assert USERS in refused(new, "admin", "restore", repository, HISTORY, "--table", HISTORY)
        for table in (USERS, EVENTS, HISTORY, DAYS):
            new.cli("admin", "restore", repository, table, "--table", table)
        backups.settle(new)
        assert backups.irreplaceable(new) == before


@pytest.mark.long
def test_an_encrypted_repository_needs_its_key(binary: str, tmp_path: Path, repository: str) -> None:
    key, wrong = tmp_path / "key", tmp_path / "wrong"
    key.write_text("k" * 32)
    wrong.write_text("w" * 32)
    with original(binary, tmp_path, f"--backup-key-file={key}") as old:
        create_users(old)
        put(old, range(10), "free")
        back_up(old, repository)
    assert "backup_key_file" in refusal(*restore_command(binary, tmp_path / "none", repository))
    assert "another key" in refusal(*restore_command(binary, tmp_path / "none", repository, f"--backup-key-file={wrong}"))
    assert json.loads(run(binary, "admin", "backup", "list", "--json", "--from", repository, f"--backup-key-file={key}"))["backups"]
    with restored(binary, tmp_path / "new", repository, f"--backup-key-file={key}") as new:
        assert rows(new, PLANS) == [["free", 10]]


@pytest.mark.long
def test_a_rate_limited_backup_continues_after_a_crash(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        create_users(old)
        put_noise(old, range(5_000))
        procedure = old.rest.post("/v1/admin/backups", {"location": repository, "bytes_per_second": 100_000})["id"]
        wait_for("the cut", lambda: [p for p in old.rest.procedures() if p["id"] == procedure and "objects" in json.dumps(p)])
        assert not status(old)["backups"]
        old.process.kill()
        old.process.start()
        wait_until_ready(old.process)
        assert not old.rest.ended(procedure)["error"]
    with restored(binary, tmp_path / "new", repository) as new:
        assert rows(new, "select count(*) from raw.users") == [[5_000]]


def stored_sstables(stele: Stele, table: str) -> list[Path]:
    return sorted(stele.folder.glob(f"data/bucket/tablets/{stele.rest.tablets(table)[0]['id']}/sst/*"))


def create_other(stele: Stele) -> None:
    """`raw.other` has a row and a reader."""
    for statement in ("create table raw.other (id int primary key)", "create materialized view raw.copied as select id from raw.other"):
        stele.rest.post("/v1/sql", {"sql": statement, "write": True})
    stele.rest.ingest("raw.other", [{"id": 1}])


@pytest.mark.long
def test_a_purged_table_costs_no_other_its_restore_points(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        old.rest.post("/v1/tables", USERS_WITH_HISTORY)
        create_other(old)
        back_up(old, repository)
        put(old, range(5), "right")
        time = backups.now()
        put(old, range(5), "wrong")
        for statement in ("drop materialized view raw.copied", "drop table raw.other purge"):
            old.rest.post("/v1/sql", {"sql": statement, "write": True})
        back_up(old, repository)
        assert "lacks" in refused(old, "admin", "restore", repository, "raw.then", "--table=raw.other", "--at", time)
    report = run(*restore_command(binary, tmp_path / "new", repository, "--at", time))
    assert "raw.other, raw.copied" in report and "only the restored tables are complete" in report
    with servers.up(binary, tmp_path / "new") as new:
        assert rows(new, PLANS) == [["right", 5]]
        create_other(new)


@pytest.mark.long
def test_a_damaged_table_leaves_a_gap_after_its_replacement(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        old.rest.post("/v1/tables", USERS_WITH_HISTORY)
        old.rest.post("/v1/sql", {"sql": "create table raw.other (id int primary key)", "write": True})
        back_up(old, repository)
        old.rest.ingest("raw.other", [{"id": 1}])
        old.cli("admin", "flush", "raw.other")
        time = backups.now()
        stored_sstables(old, "raw.other")[0].unlink()
        old.cli("admin", "restore", repository, "raw.other", "--table=raw.other", "--replace")
        back_up(old, repository)
        listed = [[datetime.fromisoformat(times[end]) for end in ("from", "to")] for times in status(old)["restorable"]]
        assert not any(first <= datetime.fromisoformat(time) <= last for first, last in listed)
    assert "--partial" in refusal(*restore_command(binary, tmp_path / "refused", repository, "--at", time))
    report = run(*restore_command(binary, tmp_path / "partial", repository, "--at", time, "--partial"))
    assert "raw.other" in report and "only the restored tables are complete" in report
    assert "undo_dropped" not in run(*restore_command(binary, tmp_path / "newest", repository))


def test_a_table_from_a_repository_continues_its_sequence(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        old.cli("sql", "--write", "create table public.s (id serial primary key, x text)")
        old.cli("sql", "--write", "insert into public.s (x) values ('a'), ('b'), ('c')")
        old.cli("sql", "--write", "delete from public.s where id = 3")
        back_up(old, repository)
        old.cli("admin", "backup", "public.s", (tmp_path / "table").as_uri())
        old.cli("sql", "--write", "drop table public.s purge")
        old.cli("admin", "restore", repository, "public.s", "--table=public.s")
        old.cli("sql", "--write", "insert into public.s (x) values ('new')")
        assert rows(old, "select x from public.s where id > 3") == [["new"]]
        assert "a table backup has no sequences" in old.cli("admin", "restore", (tmp_path / "table").as_uri(), "public.copy", "--json")


@pytest.mark.long
def test_a_damaged_table_costs_no_other_its_backup(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        old.rest.post("/v1/tables", USERS_WITH_HISTORY)
        complete = back_up(old, repository)
        put(old, range(5), "earlier")
        time = backups.now()
        put(old, range(5), "later")
        create_other(old)
        backups.settle(old)
        old.cli("admin", "flush", "raw.other")
        stored_sstables(old, "raw.other")[0].unlink()
        assert "raw.other" in refused(old, "admin", "backup", "create", repository)
        assert [backup["omitted"] for backup in status(old)["incomplete_backups"]] == [["raw.other"]]
        assert old.rest.get("/v1/admin/overview")["restorable_until"] == complete["restorable"][-1]["to"]
        assert "last good one" in refused(old, "admin", "backup", "delete", complete["id"])
        for name, options in [("earlier", ["--at", time]), ("later", [])]:
            old.cli("admin", "restore", repository, f"raw.{name}", "--table", USERS, *options)
            assert rows(old, PLANS.replace(USERS, f"raw.{name}")) == [[name, 5]]

        closed = old.rest.tablets("raw.later")[0]["id"]
        old.process.stop()
        for manifest in tmp_path.glob(f"old/data/bucket/tablets/{closed}/manifest/*"):
            damage(manifest)
        old.process.start()
        wait_for("the tablet to fail", lambda: "manifest" in str(old.rest.tablets("raw.later")))
        assert "'raw.later' and 1 more" in refused(old, "admin", "backup", "create", repository)
    report = run(*restore_command(binary, tmp_path / "whole", repository))
    assert complete["id"] in report and "--partial" in report
    with restored(binary, tmp_path / "new", repository, "--partial") as new:
        assert rows(new, PLANS) == [["later", 5]]


@pytest.mark.long
def test_damaged_sstables_come_back_from_the_repository(binary: str, tmp_path: Path, repository: str) -> None:
    with original(binary, tmp_path) as old:
        create_users(old)
        for ids in (range(2_000), range(2_000, 2_100)):
            put_noise(old, ids)
            back_up(old, repository)
        intact = {path: path.read_bytes() for path in stored_sstables(old, USERS)}
        first, second = intact
        damage(first)
        second.unlink()
        refused(old, "admin", "scrub", USERS)
        wait_for("the repair", lambda: all(path.exists() and path.read_bytes() == content for path, content in intact.items()))
        old.cli("admin", "scrub", USERS)
        wait_for("the alarm to end", lambda: old.rest.metric("stele_damaged_objects") == 0)

"""A table backup carries the erasure ledger and the row policy. A restore that would lose protection needs a flag."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.rest import RestError
from support.servers import Stele, load_policy_example, up

ROLES = {"access/roles.yaml": "roles: {analyst: {grants: [{on: '*', rights: [read]}]}}"}


def execute(stele: Stele, *statements: str) -> None:
    for statement in statements:
        stele.rest.post("/v1/sql", {"query": statement, "write": True})


def expect_refusal(stele: Stele, backup: Path | str, reason: str, name: str = "crm.forced") -> None:
    with pytest.raises(AssertionError, match=f"{reason}.*--allow-unprotected"):
        stele.cli("admin", "restore", backup, name)
    assert reason in stele.cli("admin", "restore", backup, name, "--allow-unprotected")


@pytest.fixture(scope="module")
def old(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stele]:
    """The backup `users` has the row of the erased `eve`, because it is that of an earlier snapshot."""
    with up(binary, tmp_path_factory.mktemp("old"), auth=True) as stele:
        load_policy_example(stele)
        stele.rest.ingest("crm.users", [{"id": "eve", "region": "eu"}])
        stele.cli("admin", "snapshot", "create", "crm.users", "--name=early")
        stele.cli("privacy", "erase", "eve", "--no-wait")
        stele.cli("admin", "backup", "crm.users@early", stele.folder / "users")
        yield stele


@pytest.mark.parametrize("kind", ["table", pytest.param("cluster", marks=pytest.mark.long)])
def test_another_cluster_applies_the_ledger_and_the_row_policy(old: Stele, tmp_path: Path, kind: str) -> None:
    source = [str(old.folder / "users")]
    if kind == "cluster":
        source = [(old.folder / "repository").as_uri(), "--table=crm.users"]
        old.cli("admin", "backup", "create", source[0])
    with up(old.binary, tmp_path, auth=True) as new:
        output = new.cli("admin", "restore", *source, "crm.back")
        assert new.rest.sql("select id from crm.back order by id") == [["ann"], ["bob"]]
        assert "row policy of 'crm.users' applies" in output
        with pytest.raises(RestError, match="erased"):
            new.rest.ingest("crm.back", [{"id": "eve"}])
        new.apply(ROLES)
        analyst = new.rest_as(new.token("al", "analyst"))
        assert analyst.sql("select id, card from crm.back") == [["ann", None]]
        new.apply({"access/rows.yaml": "row_policies: {crm.back: {analyst: 'true'}}"})
        assert analyst.sql("select count(*) from crm.back") == [[2]]


def test_a_row_policy_that_conflicts_with_a_namesake_needs_the_flag(old: Stele, tmp_path: Path) -> None:
    with up(old.binary, tmp_path, auth=True) as new:
        new.apply(ROLES | {"sources/users.yaml": "{name: crm.users, key: [id: string]}"})
        expect_refusal(new, old.folder / "users", "has a row policy in the backup")


def test_a_backup_without_the_subject_column_needs_the_flag(old: Stele, tmp_path: Path) -> None:
    execute(old, "create table crm.notes (id int primary key)")
    old.cli("admin", "backup", "crm.notes", tmp_path / "backup")
    old.cli("admin", "snapshot", "create", "crm.notes", "--name=early")
    assert "warning" not in old.cli("admin", "restore", tmp_path / "backup", "crm.same")
    execute(old, "alter table crm.notes add who text", "alter table crm.notes set (subject = '{column: who}')")
    expect_refusal(old, tmp_path / "backup", "lacks the subject column 'who'")
    expect_refusal(old, "crm.notes@early", "lacks the subject column 'who'", "crm.earlier")


def test_a_ledger_is_encrypted_or_its_backup_warns(old: Stele, tmp_path: Path) -> None:
    assert "can test who was erased" in old.cli("admin", "backup", "crm.users", tmp_path / "plain")
    assert "ledger/key" in (tmp_path / "plain/backup.json").read_text()
    (tmp_path / "key").write_text("k" * 32)
    key, backup, folders = f"--backup-key-file={tmp_path}/key", tmp_path / "sealed", [tmp_path / "first", tmp_path / "second"]
    for folder in folders:
        folder.mkdir()
    with up(old.binary, folders[0], key) as first:
        first.rest.post("/v1/tables", {"name": "crm.people", "key": [{"id": "string"}], "subject": {"column": "id"}})
        first.cli("privacy", "erase", "zoe", "--no-wait")
        assert "warning" not in first.cli("admin", "backup", "crm.people", backup)
    assert "ledger/key" not in (backup / "backup.json").read_text()
    expect_refusal(old, backup, "need the backup_key_file", "crm.people")
    with up(old.binary, folders[1], key) as second:
        second.cli("admin", "restore", backup, "crm.people")
        with pytest.raises(RestError, match="erased"):
            second.rest.ingest("crm.people", [{"id": "zoe"}])


@pytest.mark.long
def test_a_table_backup_keeps_its_protection_through_any_number_of_drops(binary: str, tmp_path: Path) -> None:
    """A cluster backup has no edges of its own, so its table needs the flag by then."""
    repository = (tmp_path / "repository").as_uri()
    with up(binary, tmp_path) as stele:
        execute(stele, "create schema crm", *(f"create table crm.{name} (id text primary key, email text)" for name in ("gone", "other")))
        stele.rest.ingest("crm.gone", [{"id": "eve"}, {"id": "ann"}])
        stele.cli("admin", "backup", "crm.gone", tmp_path / "backup")
        stele.cli("admin", "backup", "create", repository)
        execute(stele, "alter table crm.gone rename to moved")
        for table in "crm.moved", "crm.other":
            execute(stele, f"alter table {table} set (subject = '{{column: id}}', column_tags = '{{email: [personal]}}')")
        stele.cli("privacy", "erase", "eve", "--no-wait")
        execute(stele, "drop table crm.moved purge", "drop table crm.other purge")
        for number in range(1_001):
            stele.rest.post("/v1/tables", {"name": f"crm.t{number}", "key": [{"id": "string"}], "subject": {"column": "id"}})
            stele.rest.call("DELETE", f"/v1/tables/crm.t{number}?purge=true")
        assert "warning" not in stele.cli("admin", "restore", tmp_path / "backup", "crm.back")
        assert stele.rest.sql("select id from crm.back") == [["ann"]]
        assert stele.rest.get("/v1/tables/crm.back")["spec"]["notes"]["email"]["tags"] == ["personal"]
        with pytest.raises(AssertionError, match="so long ago.*--allow-unprotected"):
            stele.cli("admin", "restore", repository, "--table=crm.other", "crm.other")

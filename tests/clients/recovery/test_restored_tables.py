"""Restores and erasures: whom the ledger of a repository reaches, and what a restore leaves behind."""

import itertools
import re
import threading
from functools import partial
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
from harness.rest import RestError, wait_for
from recovery_support import refusal
from support import servers
from support.backups import back_up, now, restored, rows, settle
from support.programs import run
from support.servers import Stele
from undo_support import as_of, create, plans, write

PEOPLE = {"name": "crm.people", "key": [{"id": "string"}], "subject": {"column": "id"}}
PROJECT = {
    "sources/people.yaml": "{name: crm.people, key: [id: string], columns: {city: string}, subject: {column: id}, history: 1h}",
    "derived/cities.yaml": "{name: app.cities, key: {unique: [id]}, history: 1h, sql: 'select id, upper(city) as city from crm.people'}",
    "derived/last.yaml": "{name: app.last, history: 1h, sql: 'select min(id) as id from app.cities'}",
}
HISTORIES = ["app.moved", "app.last", "app.cities", "crm.people"]


def up(binary: str, folder: Path, auth: bool = False) -> Any:
    folder.mkdir()
    return servers.up(binary, folder, auth=auth)


def put(stele: Stele, table: str, *people: str) -> None:
    stele.rest.ingest(table, [{"id": person} for person in people])


def ids(stele: Stele, table: str) -> list[str]:
    return [person for [person] in rows(stele, f"select id from {table} order by 1")]


def tables(stele: Stele) -> set[str]:
    return {table["name"] for table in stele.rest.get("/v1/tables")["tables"]}


def test_the_erasures_of_another_cluster_reach_only_the_restored_table_and_its_copies(binary: str, tmp_path: Path) -> None:
    repository = (tmp_path / "backups").as_uri()
    with up(binary, tmp_path / "old") as old, up(binary, tmp_path / "other") as other:
        old.rest.post("/v1/tables", PEOPLE)
        put(old, "crm.people", "ann", "bob", "cy")
        back_up(old, repository)
        old.cli("privacy", "erase", "ann", "--no-wait")

        other.rest.post("/v1/tables", PEOPLE)
        put(other, "crm.people", "ann")
        other.cli("admin", "restore", repository, "crm.first", "--table", "crm.people")
        other.rest.post("/v1/tables", PEOPLE | {"name": "crm.later"})
        other.cli("admin", "clone", "crm.first", "crm.clone")
        old.cli("privacy", "erase", "bob", "--no-wait")
        other.cli("admin", "restore", repository, "crm.second", "--table", "crm.people")
        assert ids(other, "crm.second") == ["cy"]
        other.cli("table", "delete", "crm.second", "--purge")

        for table in "crm.people", "crm.later":
            put(other, table, "ann", "bob")
            assert ids(other, table) == ["ann", "bob"]
        for table in "crm.first", "crm.clone":
            with pytest.raises(RestError, match="erased"):
                put(other, table, "ann")
            put(other, table, "bob")
            assert ids(other, table) == ["bob", "cy"], "a later import does not reach it"


@pytest.mark.long
def test_imported_erasures_are_purged_and_follow_their_table_into_a_third_cluster(binary: str, tmp_path: Path) -> None:
    first, second, marker = (tmp_path / "first").as_uri(), (tmp_path / "second").as_uri(), "f3a9c07d51e2b864"
    with up(binary, tmp_path / "a") as a:
        a.rest.post("/v1/tables", PEOPLE | {"columns": {"owner": "string"}})
        put(a, "crm.people", marker, "bob")
        back_up(a, first)
        a.cli("privacy", "erase", marker, "--no-wait")
    with up(binary, tmp_path / "b") as b:
        b.rest.post("/v1/tables", PEOPLE | {"columns": {"owner": "string"}, "subject": {"column": "owner"}})
        restore = ["admin", "restore", first, "crm.copy", "--table", "crm.people"]
        assert "'owner' in this cluster" in refusal(binary, *restore, variables=b.env)
        (tmp_path / "spec.yaml").write_text("{name: crm.people, key: [id: string], columns: {owner: string}, subject: {column: id}}")
        b.cli("table", "change", str(tmp_path / "spec.yaml"), "--yes")
        b.cli(*restore)
        [erasure] = b.rest.get("/v1/privacy/erasures")["erasures"]
        b.cli("privacy", "receipt", str(erasure["id"]), "--wait")
        assert not [path for path in (tmp_path / "b").glob("**/sst/*") if marker.encode() in path.read_bytes()]
        back_up(b, second)
    with up(binary, tmp_path / "c") as c, restored(binary, tmp_path / "d", second) as d:
        c.cli("admin", "restore", second, "crm.copy", "--table", "crm.copy")
        for stele in c, d:
            assert ids(stele, "crm.copy") == ["bob"]
            with pytest.raises(RestError, match="erased"):
                put(stele, "crm.copy", marker)
        put(d, "crm.people", marker)


def test_a_derived_table_that_is_restored_into_an_environment_leaves_no_other_tables(binary: str, tmp_path: Path) -> None:
    repository = (tmp_path / "backups").as_uri()
    with up(binary, tmp_path / "old") as stele:
        stele.apply(PROJECT)
        put(stele, "crm.people", "ann", "bob")
        settle(stele)
        back_up(stele, repository)
        stele.cli("privacy", "erase", "ann", "--no-wait")
        stele.cli("admin", "restore", repository, "app__r.cities", "--table", "app.cities")
        assert ids(stele, "app__r.cities") == ["bob"]
        wait_for("the environment's system tables", lambda: "system__r.runs" in tables(stele))
        assert not [name for name in tables(stele) if "loading" in name]


def test_a_replacement_is_refused_before_anything_is_copied(binary: str, tmp_path: Path) -> None:
    repository, backup = (tmp_path / "backups").as_uri(), (tmp_path / "backup").as_uri()
    with up(binary, tmp_path / "old", auth=True) as stele:
        for name in "raw.users", "raw.other":
            create(stele, name)
            write(stele, name, range(3), name)
        wait_for("the audit log", lambda: "system.audit" in tables(stele))
        back_up(stele, repository)
        stele.cli("admin", "backup", "raw.other", backup)
        before = tables(stele)
        for reason, arguments in [
            ("not a raw table", [repository, "system.audit", "--table=system.audit"]),
            ("'system.audit' is no copy", [repository, "raw.users", "--table=system.audit"]),
            ("'raw.other' is no copy", [backup, "raw.users"]),
            ("'raw.other' is no copy", ["raw.other", "raw.users", "--at", now()]),
        ]:
            output = refusal(binary, "admin", "restore", *arguments, "--replace", variables=stele.env)
            assert reason in output and "admin replace" not in output, output
        stele.cli("admin", "protect", "raw.other")
        assert "unprotect" in refusal(binary, "admin", "restore", backup, "raw.other", "--replace", variables=stele.env)
        assert not [procedure for procedure in stele.rest.procedures() if "restored_" in procedure["what"]]
        assert tables(stele) == before

        write(stele, "raw.users", range(5), "mistake")
        stele.cli("admin", "restore", repository, "raw.users", "--table=raw.users", "--replace")
        assert plans(stele, "raw.users") == {"raw.users": 3} and tables(stele) == before


def test_the_copy_is_deleted_if_the_swap_fails(stele: Stele) -> None:
    name = "swap.users"

    class Relay(BaseHTTPRequestHandler):
        """Protects the table between the restore and the swap."""

        def relay(self) -> None:
            if self.path.endswith("/replace"):
                stele.cli("admin", "protect", name)
            body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
            try:
                status, text = 200, stele.rest.text(self.command, self.path, body or None)
            except RestError as refused:
                status, text = refused.status, str(refused)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(text.encode())

        do_GET = do_POST = do_DELETE = relay

    create(stele, name)
    with HTTPServer(("127.0.0.1", 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        variables = stele.env | {"STELE_URL": f"http://127.0.0.1:{relay.server_port}"}
        try:
            output = refusal(stele.binary, "admin", "restore", name, name, "--at", now(), "--replace", variables=variables)
        finally:
            relay.shutdown()
    assert "copy is deleted" in output, output
    assert "swap.restored_" not in str(tables(stele)) + stele.rest.text("GET", "/v1/admin/dropped-tables")


def test_the_help_of_a_restore_names_its_urls(binary: str) -> None:
    assert "s3://" in run(binary, "admin", "restore", "--help") and "s3://" not in run(binary, "admin", "clone", "--help")


def deploy_histories(stele: Stele) -> str:
    """Returns a time at which all of `HISTORIES` have `ann`. Only an earlier definition of `app.moved` reads her table."""
    moved = "{name: app.moved, key: {unique: [id]}, history: 1h, sql: 'select lower(id) as id from %s where id is not null'}"
    stele.apply(PROJECT | {"sources/teams.yaml": "{name: crm.teams, key: [id: string]}", "derived/moved.yaml": moved % "crm.people"})
    put(stele, "crm.people", "ann", "bob")
    settle(stele)
    before = now()
    stele.apply({"derived/moved.yaml": moved % "crm.teams"})
    settle(stele)
    assert all("ann" in ids(stele, as_of(table, before)) for table in HISTORIES)
    return before


def shows_ann(stele: Stele, table: str, at: str) -> bool:
    answers, query, path = [], f"select * from {as_of(table, at)}", f"/v1/tables/{table}/rows?as_of={at}"
    for read in partial(stele.rest.sql, query), partial(stele.rest.get, path):
        try:
            answers.append(read())
        except RestError as refused:
            assert "history" in str(refused)
    return "ann" in str(answers)


@pytest.mark.long
def test_an_unfinished_erasure_hides_the_past_of_former_readers(binary: str, tmp_path: Path) -> None:
    with up(binary, tmp_path / "old") as stele:
        before = deploy_histories(stele)
        stele.cli("derived", "pause", "app.cities")
        stele.cli("privacy", "erase", "ann", "--no-wait")
        wait_for("the raw deletes", lambda: stele.rest.get("/v1/privacy/erasures")["erasures"][0]["state"] == "recomputing")
        assert not [table for table in HISTORIES if shows_ann(stele, table, before)]


@pytest.mark.long
def test_an_erasure_reaches_the_past_of_a_reader_whose_earlier_definition_is_forgotten(binary: str, tmp_path: Path) -> None:
    with up(binary, tmp_path / "old") as stele:
        before = deploy_histories(stele)
        # As the end of the rollback period does.
        stele.rest.call("DELETE", f"/v1/environments/{re.findall(r'undo[0-9]+', str(stele.rest.get('/v1/environments')))[-1]}")
        stele.cli("privacy", "erase", "ann")
        [receipt] = stele.rest.get("/v1/privacy/erasures")["erasures"]
        assert not shows_ann(stele, "app.moved", before)
        assert "app.moved" in str(receipt["tables"]) and "former_reader" not in str(receipt["remains"])


def test_an_erasure_hides_the_past_of_a_reader_whose_former_input_is_purged(binary: str, tmp_path: Path) -> None:
    moved = "{name: app.moved, key: {unique: [id]}, history: 1h, sql: 'select lower(id) as id from %s where id is not null'}"
    with up(binary, tmp_path / "old") as stele:
        for name, subject in ("gone", {"column": "id"}), ("people", {"column": "id"}), ("teams", None):
            stele.rest.post("/v1/tables", {"name": f"crm.{name}", "key": [{"id": "string"}], "subject": subject})
        stele.rest.ingest("crm.gone", [{"id": "ann"}])
        stele.apply({"derived/moved.yaml": moved % "crm.gone"})
        settle(stele)
        before = now()
        stele.apply({"derived/moved.yaml": moved % "crm.teams"})
        stele.rest.call("DELETE", "/v1/tables/crm.gone?purge=true")
        assert shows_ann(stele, "app.moved", before)
        stele.cli("privacy", "erase", "ann", "--no-wait")
        assert not shows_ann(stele, "app.moved", before)


@pytest.mark.parametrize("is_point_in_time", [False, pytest.param(True, marks=pytest.mark.long)])
def test_the_past_of_a_restored_cluster_never_shows_an_erased_subject(binary: str, tmp_path: Path, is_point_in_time: bool) -> None:
    repository = (tmp_path / "backups").as_uri()
    with up(binary, tmp_path / "old") as old:
        before = deploy_histories(old)
        back_up(old, repository)
        point = now()
        back_up(old, repository)
        old.cli("privacy", "erase", "ann", "--no-wait")

    lost = now()
    with restored(binary, tmp_path / "new", repository, *(["--at", point] if is_point_in_time else [])) as new:
        reads = list(itertools.product([before, point, lost, now()], HISTORIES))

        def is_purged() -> bool:
            [erasure] = [erasure for erasure in new.rest.get("/v1/privacy/erasures")["erasures"] if erasure["copies"]]
            assert not [(at, table) for at, table in reads if shows_ann(new, table, at)]
            return {table["table"] for table in erasure["tables"] if table["purged"]} == set(HISTORIES)

        wait_for("the purge", is_purged)
        assert ids(new, as_of("crm.people", now())) == ["bob"]

"""Dumps of Stele restore into PostgreSQL."""

import os
import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from support import ROOT, servers
from support.postgres import Postgres, postgres_program
from support.programs import run
from support.servers import Stele
from wire_tables import ROWS, Connection, Twins, connect, create, failure, psql

# Each view sorts before its input.
PROJECT = {
    "sources/odd.yaml": """{name: shop.order, description: "it's", key: [Region: string, user: int64], columns: {v: 'struct<a: int64>'}}""",
    "derived/b.yaml": "{name: shop.b, kind: view, sql: 'select id, name from shop.items where id < 3 -- few'}",
    "derived/a.yaml": "{name: shop.a, kind: view, sql: 'select name from shop.b'}",
}
ITEMS = "set timezone = 'UTC'; select * from shop.items order by id;\n\\d shop.items\n"
EVERYTHING = ITEMS + """select * from shop.a order by 1; select * from shop."order"; select obj_description('shop.order'::regclass);"""


@pytest.fixture(scope="module")
def source(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Postgres]:
    with servers.up(binary, tmp_path_factory.mktemp("dumped")) as server, connect(server.pg) as db:
        db.execute(f"insert into {create(server, name='shop.items')} values {ROWS}")
        server.apply(PROJECT)
        server.rest.ingest("shop.order", [{"Region": "eu", "user": 1, "v": {"a": 2}, "extra": [True]}])
        yield server.pg_as(None, "postgres")


@pytest.fixture
def target(postgres: Postgres) -> Iterator[Postgres]:
    with connect(postgres) as db:
        db.execute("create database restored")
        yield replace(postgres, database="restored")
        db.execute("drop database restored")


@pytest.fixture(scope="module", params=["system", pytest.param("18", marks=pytest.mark.long)])
def tools(request: pytest.FixtureRequest) -> Path:
    """The folder of `pg_dump`."""
    if request.param == "system":
        return postgres_program("pg_dump").parent
    if not shutil.which("micromamba"):
        pytest.skip("needs micromamba")
    script = 'source .ci/tools.sh && conda_packages "postgresql-$0" "postgresql=$0" && command -v pg_dump'
    return Path(run("bash", "-c", script, request.param, env=os.environ, cwd=ROOT).strip()).parent


def restore(tools: Path, target: Postgres, script: str) -> None:
    # Servers before version 17 lack this setting.
    run(tools / "psql", "-X", "-v", "ON_ERROR_STOP=1", target.url, stdin=script.replace("SET transaction_timeout = 0;", ""))


@pytest.mark.parametrize("passes", [[[]], [["--inserts"]], [["--schema-only"], ["--data-only"]]])
def test_a_whole_database(tools: Path, source: Postgres, target: Postgres, passes: list[list[str]]) -> None:
    for options in passes:
        script = run(tools / "pg_dump", source.url, *options)
        assert "ON SCHEMA public" not in script
        restore(tools, target, script)
    assert psql(target, EVERYTHING) == psql(source, EVERYTHING)


def test_an_archive(tools: Path, source: Postgres, target: Postgres, tmp_path: Path) -> None:
    run(tools / "pg_dump", source.url, "-Fc", "-f", tmp_path / "dump")
    restore(tools, target, run(tools / "pg_restore", "-f", "-", tmp_path / "dump"))
    assert psql(target, EVERYTHING) == psql(source, EVERYTHING)


def test_one_table(tools: Path, source: Postgres, target: Postgres) -> None:
    restore(tools, target, "create schema shop;\n" + run(tools / "pg_dump", source.url, "-t", "shop.items"))
    assert "(4 rows)" in psql(target, ITEMS) == psql(source, ITEMS)


def test_a_row_policy_never_shortens_a_dump_silently(secured: Stele) -> None:
    analyst = secured.pg_as(secured.token("dumper", "analyst"))
    with pytest.raises(AssertionError, match="row-level security"):
        run(postgres_program("pg_dump"), analyst.url)
    visible = run(postgres_program("pg_dump"), analyst.url, "--enable-row-security")
    assert ["ann\t" in visible, "bob\t" in visible, "4111111111111111" in visible] == [True, False, False]
    assert "bob\t" in run(postgres_program("pg_dump"), secured.pg.url, "-t", "crm.users")
    with connect(analyst) as db:
        db.execute("prepare lookup as select region from crm.users where id = 'bob'; set row_security = off")
        assert [failure(db, query) for query in ("execute lookup", "select (select count(*) from crm.users)")] == ["42501"] * 2


def test_only_a_readers_lock_is_granted(twins: Twins, db: Connection) -> None:
    locks = [f"{start} in access share mode nowait" for start in ("lock wire.items", "begin; lock table only wire.items", "lock wire.none")]
    twins.same_in_session(lambda connection: [failure(connection, lock) for lock in locks])
    assert failure(db, "begin; lock wire.items") == "0A000"


def test_an_identity_goes_on_after_a_restore(tools: Path, source: Postgres, target: Postgres) -> None:
    psql(source, 'create schema ids; create table ids."T" (a serial primary key, b bigint generated always as identity (start 5000))')
    psql(source, 'create table ids.unused (a smallserial); insert into ids."T" default values')
    script = run(tools / "pg_dump", source.url, "--schema=ids", "--no-owner", "--no-privileges")
    psql(source, "drop schema ids cascade")
    for server in target, source:
        restore(tools, server, script)
        with connect(server) as db:
            assert db.execute('insert into ids."T" default values returning a > 1, b > 5000').fetchall() == [(True, True)]
            assert db.execute("insert into ids.unused default values returning a").fetchall() == [(1,)]
            db.execute("drop schema ids cascade")


def test_a_check_keeps_its_zone_in_a_dump(tools: Path, source: Postgres, target: Postgres) -> None:
    psql(source, "set timezone = 'Asia/Tokyo'; create schema zoned; create table zoned.t (at timestamptz check (extract(hour from at) = 9))")
    script = run(tools / "pg_dump", source.url, "--schema=zoned", "--no-owner", "--no-privileges")
    psql(source, "drop schema zoned cascade")
    for server in target, source:
        restore(tools, server, script)
    with connect(source) as db:
        db.execute("insert into zoned.t values ('2026-01-01 00:00+00')")
        assert failure(db, "insert into zoned.t values ('2026-01-01 09:00+00')") == "23514"
    for server in target, source:
        psql(server, "drop schema zoned cascade")

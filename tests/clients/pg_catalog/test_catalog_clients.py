"""Real clients report the same metadata for Stele as for PostgreSQL."""

import asyncio
from pathlib import Path

import asyncpg
import psycopg
import pytest
from catalog_tools import newest_psql, old_jdbc_driver, superset_python
from catalog_twins import Twins
from psycopg.types import TypeInfo
from psycopg.types.composite import CompositeInfo
from reflect import reflect
from support import ROOT
from support.postgres import Postgres, postgres_program
from support.programs import java, run

EQUAL_COMMANDS = r"""
\l stele
\dn (shop|hr)
\dt shop.*
\dv shop.*
\di shop.*
\d shop.*
\d+ shop.order*
\df shop.*
\dT shop.*
\dD
\dy
\des+
\dRp
\dP+
\dX
\ddp
set search_path = hr, shop;
\d
\dt
\d staff
"""
# These list sizes, privileges or built-in objects, which differ.
OTHER_COMMANDS = """l+ dn+ dtS+ diS+ dvS+ dm+ ds+ dE+ du+ dp dx dfS+ daS dTS+ db+ dA+ dAc+ dAf+ dAo+ dAp+ dc+ dC+ dd det+ deu+ dew+
    dF dFd+ dFp dFt+ dl+ dLS+ do+ dOS+ dRs+ dconfig+"""


@pytest.fixture(params=["debian", pytest.param("newest", marks=pytest.mark.long)])
def psql(request: pytest.FixtureRequest) -> Path:
    return postgres_program("psql") if request.param == "debian" else newest_psql()


def run_script(psql: Path, server: Postgres, script: str) -> str:
    return run(psql, "-X", "-v", "ON_ERROR_STOP=1", server.url, stdin=script)


def test_psql_prints_the_same_descriptions(twins: Twins, psql: Path) -> None:
    output = twins.same(lambda server: run_script(psql, server, EQUAL_COMMANDS))
    assert '"orders_pkey" PRIMARY KEY, btree (region, id)' in output


def test_the_other_psql_commands_succeed(twins: Twins, psql: Path) -> None:
    commands = [*OTHER_COMMANDS.split(), "dt+ shop.*", "d+ shop.paid", "sv shop.paid", "d pg_class"]
    output = run_script(psql, twins.stele, "".join(f"\\{command}\n" for command in commands))
    assert "One row for each order" in output
    assert "CREATE OR REPLACE VIEW shop.paid" in output


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_sqlalchemy_2_reflects(twins: Twins, driver: str) -> None:
    facts = twins.same(lambda server: reflect(server.url.replace("postgresql:", f"postgresql+{driver}:")))
    assert "NUMERIC(precision=12, scale=2)" in "".join(facts)


@pytest.mark.long
def test_sqlalchemy_1_reflects(twins: Twins) -> None:
    assert "orders_pkey" in twins.same(lambda server: run(superset_python(), Path(__file__).with_name("reflect.py"), server.url))


@pytest.mark.long
@pytest.mark.parametrize("driver", ["current", "old"])
def test_jdbc_metadata(twins: Twins, driver: str) -> None:
    source = ROOT / "tests/clients/java/CatalogMetadata.java"

    def metadata(server: Postgres) -> str:
        return java(source, server.jdbc_url) if driver == "current" else run("java", "-cp", old_jdbc_driver(), source, server.jdbc_url)

    assert "COLUMN_NAME=id KEY_SEQ=2 PK_NAME=orders_pkey" in twins.same(metadata)


def test_psycopg_fetches_types(twins: Twins) -> None:
    def fetch(server: Postgres) -> list[object]:
        with psycopg.connect(server.url) as connection:
            types = [TypeInfo.fetch(connection, name) for name in ["hstore", "double precision", "jsonb"]]
            row_type = CompositeInfo.fetch(connection, "hr.staff")
            assert row_type
            return [*(info and (info.oid, info.array_oid, info.regtype) for info in types), row_type.field_names, row_type.field_types]

    assert twins.same(fetch)[0] is None


def test_asyncpg_introspects_array_types(twins: Twins) -> None:
    async def fetch(server: Postgres) -> list[object]:
        connection = await asyncpg.connect(server.url)
        await connection.set_type_codec("money", schema="pg_catalog", encoder=str, decoder=str)
        sql = "select conkey, $2::float8[], null::inet[] from pg_constraint where conname = any($1) order by conname limit $3"
        statement = await connection.prepare(sql)
        rows = await statement.fetch(["orders_pkey", "staff_pkey"], [1.5, None], 1)
        described = [statement.get_parameters(), statement.get_attributes()]
        await connection.close()
        return [*map(tuple, rows), *described]

    assert twins.same(lambda server: asyncio.run(fetch(server)))[0] == ([1, 2], [1.5, None], None)

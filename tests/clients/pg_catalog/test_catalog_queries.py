"""Catalog queries give PostgreSQL's column names, types, bytes and error codes."""

import re
from pathlib import Path

import psycopg
import pytest
from catalog_twins import Twins
from support.postgres import Postgres

QUERIES = dict(re.findall(r"^-- ([^\n]+)\n(.*?);$", Path(__file__).with_name("queries.sql").read_text(), re.MULTILINE | re.DOTALL))
MISTAKES = [
    "select * from pg_catalog.pg_missing",
    "select missing from pg_class",
    "select x.oid from pg_class",
    "select oid from pg_class, pg_type",
    "select missing(oid) from pg_class",
    "select oid from pg_class where",
    "select 1 from pg_class where count(*) > 1",
    "select 1 from pg_class where oid = 'orders'",
    "select 1 from pg_class where relname ~ '('",
    "select (select oid from pg_class)",
    "select 1 / relchecks from pg_class",
    "select 2147483647 + relnatts from pg_class",
    "select 'shop.missing'::regclass",
    "select 'missing'::regtype",
    "select current_setting('missing')",
]


def raw_result(server: Postgres, sql: str, binary: bool) -> list[list[object]]:
    """For each column: its name, its type, and the bytes of its values."""
    with psycopg.connect(server.url) as connection:
        result = connection.execute(sql.encode(), binary=binary).pgresult
        assert result and result.ntuples
        rows = range(result.ntuples)
        return [[result.fname(at), result.ftype(at), *(result.get_value(row, at) for row in rows)] for at in range(result.nfields)]


@pytest.mark.parametrize("name", QUERIES)
def test_results(twins: Twins, name: str) -> None:
    for binary in [False, True]:
        assert raw_result(twins.stele, QUERIES[name], binary) == raw_result(twins.postgres, QUERIES[name], binary)


@pytest.mark.parametrize("sql", MISTAKES)
def test_error_codes(twins: Twins, sql: str) -> None:
    def code(server: Postgres) -> str | None:
        with pytest.raises(psycopg.Error) as raised:
            raw_result(server, sql, binary=False)
        return raised.value.sqlstate

    assert code(twins.stele) == code(twins.postgres)


def test_every_catalog_relation_can_be_read(twins: Twins) -> None:
    with psycopg.connect(twins.stele.url) as ours, psycopg.connect(twins.postgres.url) as theirs:
        relations = ours.execute("select oid::regclass::text, relnatts from pg_class where oid < 16384").fetchall()
        assert len(relations) > 190
        for name, width in relations:
            sql = f"select * from {name} limit 0".encode()
            names = [[column.name for column in connection.execute(sql).description or []] for connection in (ours, theirs)]
            assert names[0] == names[1] and len(names[0]) == width, name

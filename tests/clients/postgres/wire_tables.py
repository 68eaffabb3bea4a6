"""The tables that Stele and PostgreSQL both hold, and helpers that compare the two."""

import itertools
from collections.abc import Callable
from dataclasses import dataclass
from difflib import unified_diff
from pprint import pformat
from typing import Any

import psycopg
from support import programs
from support.postgres import Postgres, postgres_program
from support.servers import Stele

Connection = psycopg.Connection[tuple[Any, ...]]

# Each column with its type in Stele and in PostgreSQL. The key is `id`.
TYPES = {
    "n": ("int64", "bigint"),
    "x": ("float64", "float8"),
    "name": ("string", "text"),
    "flag": ("bool", "boolean"),
    "at": ("timestamp", "timestamptz"),
    "day": ("date", "date"),
    "data": ("bytes", "bytea"),
    "doc": ("json", "jsonb"),
    "price": ("decimal(12,2)", "numeric(12,2)"),
    "uid": ("uuid", "uuid"),
    "span": ("interval", "interval"),
    "xs": ("list<float64>", "float8[]"),
    "tags": ("list<string>", "text[]"),
}
ROWS = r"""
(1, 42, 1.5, 'plain', true, '2026-03-08 03:30:00.25+00', '2026-01-31', '\x00ff5c', '{"bb":[1, 2.50],"a":null}', 19.99,
 '123e4567-e89b-12d3-a456-426614174000', '1 day 02:03:04.5', '{1.5,NULL,-3}', '{a,"b c","",NULL,"NULL","q\"\\"}'),
(2, -9223372036854775808, -1e-300, E'it''s "é",\t\\N\n😀', false, '1969-12-31 23:59:59+00', '1900-02-28', '', '"text"', -0.05,
 '00000000-0000-0000-0000-000000000000', '-3 days', '{}', '{}'),
(3, null, null, null, null, null, null, null, null, null, null, null, null, null),
(4, 7, 'Infinity', '', true, '2026-07-01 20:00:00+00', '2026-07-02', 'abc', '[]', 10000,
 'ffffffff-ffff-ffff-ffff-ffffffffffff', '0', '{1e20}', '{é}')
"""
SLOW_QUERY = "select count(*) from generate_series(1, 100000000000) g(n) where n % 7 = 3"
_numbers = itertools.count()


def connect(server: Postgres, **options: Any) -> Connection:
    return psycopg.connect(server.url, **{"autocommit": True, **options})


def psql(server: Postgres, script: str) -> str:
    return programs.run(postgres_program("psql"), "-X", server.url, stdin=script, env={"PGCLIENTENCODING": "UTF8"})


def failure(connection: Connection, query: str, *arguments: object) -> str | None:
    """The SQLSTATE of a statement, or None if it succeeds."""
    try:
        connection.execute(query, arguments or None)
    except psycopg.Error as error:
        return error.sqlstate or str(error)
    return None


def create(server: Stele, **spec: object) -> str:
    name = f"wire.t{next(_numbers)}"
    columns = {column: types[0] for column, types in TYPES.items()}
    server.rest.post("/v1/tables", {"name": name, "key": [{"id": "int64"}], "columns": columns, "undeclared": "none", **spec})
    return str(spec.get("name", name))


@dataclass
class Twins:
    stele: Stele
    postgres: Postgres

    def create(self, **spec: object) -> str:
        """An empty table with a column of each type, in both databases."""
        name = create(self.stele, **spec)
        columns = ", ".join(f"{column} {types[1]}" for column, types in TYPES.items())
        with connect(self.postgres) as connection:
            connection.execute("create schema if not exists wire")
            connection.execute(f"create table {name} (id bigint primary key, {columns})")
        return name

    def same(self, scenario: Callable[[Postgres], object]) -> None:
        """A scenario must have the same result on both, also in its Python types and time zones."""
        expected = scenario(self.postgres)
        assert expected, "the scenario has no result to compare"
        actual = scenario(self.stele.pg)
        lines = [(side if isinstance(side, str) else pformat(side, width=140)).splitlines() for side in (expected, actual)]
        assert lines[0] == lines[1], "\n".join(unified_diff(lines[0], lines[1], "PostgreSQL", "Stele", lineterm="", n=1))

    def same_in_session(self, scenario: Callable[[Connection], object], **options: Any) -> None:
        def run(server: Postgres) -> object:
            with connect(server, **options) as connection:
                return scenario(connection)

        self.same(run)


def outcome(connection: Connection, statement: str, *arguments: object) -> object:
    """The SQLSTATE of a statement, or its command tag, column names and sorted rows."""
    try:
        cursor = connection.execute(statement, arguments or None)
    except psycopg.Error as error:
        print(f"{statement}\n  {error.sqlstate} on port {connection.info.port}: {error}")
        return error.sqlstate
    rows = sorted(cursor.fetchall(), key=repr) if cursor.description else []
    return cursor.statusmessage, [column.name for column in cursor.description or []], rows

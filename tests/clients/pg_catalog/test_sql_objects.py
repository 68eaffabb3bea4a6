"""The catalogs describe the objects of one DDL script as PostgreSQL's do."""

from collections.abc import Iterator
from dataclasses import replace

import psycopg
import pytest
import sqlalchemy
from catalog_twins import Twins
from support.postgres import Postgres, postgres_program
from support.programs import run
from support.servers import Stele

DDL = """
create schema made;
create schema made_empty;
comment on schema made_empty is 'Nothing yet';
create table made.items (
    name varchar(20) not null, id bigint primary key, stock bigint default 5, note text default 'it''s new', added timestamptz default now());
create table made.log (item bigint not null, line text);
create index log_by_item on made.log (item, line);
insert into made.items (id, name) values (1, 'tea');
insert into made.log values (1, 'a'), (1, 'a');
set search_path = made;
create view stocked as select id, note from items where stock > 0;
create materialized view counts as select item, count(*) as lines from log group by item;
create view busy as select item from counts where lines > 1;
create index counts_by_lines on counts (lines);
comment on materialized view counts is 'Lines of each item';
comment on column counts.lines is 'With duplicates';
comment on column log.line is 'Free text';
"""
QUERIES = [
    "select nspname, obj_description(oid, 'pg_namespace') from pg_namespace where nspname ~ '^made'",
    "select relname, relkind, relhasindex, relhasrules, obj_description(oid) from pg_class where relnamespace = 'made'::regnamespace",
    "select matviewname, hasindexes, ispopulated from pg_matviews where schemaname = 'made'",
    "select tablename from pg_tables where schemaname = 'made'",
    "select indexdef from pg_indexes where schemaname = 'made'",
    "select view_name, table_name from information_schema.view_table_usage where view_name = 'stocked'",
    """select table_name, column_name, ordinal_position, data_type, is_nullable, column_default, character_maximum_length
       from information_schema.columns where table_schema = 'made' and table_name <> 'counts'""",
    """select distinct ev_class::regclass::text, refobjid::regclass::text, deptype from pg_rewrite r join pg_depend on objid = r.oid
       where classid = 'pg_rewrite'::regclass and ev_class::regclass::text ~ '^made' and (deptype = 'i' or refobjid <> ev_class)""",
]


def psql(server: Postgres, script: str) -> str:
    return run(postgres_program("psql"), "-X", "-v", "ON_ERROR_STOP=1", server.url, stdin=script)


def rows(server: Postgres, sql: str) -> list[tuple[object, ...]]:
    with psycopg.connect(server.url) as connection:
        return sorted(connection.execute(sql), key=repr)


def new_database(postgres: Postgres, name: str) -> Postgres:
    psql(postgres, f"create database {name}")
    return replace(postgres, database=name)


@pytest.fixture(scope="module")
def made(stele: Stele, postgres: Postgres) -> Iterator[Twins]:
    twins = Twins(stele.pg_as(None, postgres.user), new_database(postgres, "made"))
    for server in (twins.postgres, twins.stele):
        psql(server, DDL)
    yield twins
    psql(twins.stele, "drop schema made, made_empty cascade")


@pytest.mark.parametrize("sql", QUERIES, ids=range(len(QUERIES)))
def test_catalog_rows_are_equal(made: Twins, sql: str) -> None:
    assert made.same(lambda server: rows(server, sql))


def test_psql_prints_the_same_descriptions(made: Twins) -> None:
    commands = ["dn made*", "dt made.*", "dm made.*", "di made.*", "d made.*", "d+ made.log"]
    assert 'Materialized view "made.counts"' in made.same(lambda server: psql(server, "".join(f"\\{line}\n" for line in commands)))


def test_sqlalchemy_reflects_the_same(made: Twins) -> None:
    def reflect(server: Postgres) -> list[str]:
        inspector = sqlalchemy.inspect(sqlalchemy.create_engine(server.url, poolclass=sqlalchemy.pool.NullPool))
        names = sorted(inspector.get_table_names("made")) + inspector.get_materialized_view_names("made")
        details = [inspector.get_columns, inspector.get_pk_constraint, inspector.get_indexes, inspector.get_table_comment]
        return [f"{name}: {detail(name, 'made')}" for name in names for detail in details]

    assert "counts_by_lines" in "".join(made.same(reflect))


def test_postgres_restores_a_dump(made: Twins, postgres: Postgres) -> None:
    restored = new_database(postgres, "made_restored")
    psql(restored, run(postgres_program("pg_dump"), made.stele.url, "--schema=made*", "--no-owner", "--no-privileges"))
    for sql in [*QUERIES, "select * from made.busy"]:
        assert rows(restored, sql) == rows(made.postgres, sql)


def test_a_restricted_principal_sees_no_other_schema_and_no_hidden_sql(secured: Stele) -> None:
    psql(secured.pg, DDL)
    secured.apply({"access/made.yaml": "roles: {counter: {grants: [{on: made.counts, rights: [read]}]}}"})
    reader = secured.pg_as(secured.token("counter", "counter"))
    assert rows(reader, QUERIES[0]) == [("made", None)]
    assert rows(reader, "select tablename from pg_tables where schemaname = 'made'") == [("counts",)]
    assert rows(reader, "select indexname from pg_indexes where schemaname = 'made'") == [("counts_by_lines",)]
    assert rows(reader, "select definition from pg_matviews union all select adbin::text from pg_attrdef") == []
    psql(secured.pg, "drop schema made, made_empty cascade")

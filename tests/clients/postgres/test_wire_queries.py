"""Queries give the same names, types, values and error codes as on PostgreSQL."""

import asyncio
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from uuid import UUID

import asyncpg
import pandas as pd
import pytest
import sqlalchemy as sa
from support import programs
from support.docs import run_examples
from support.postgres import Postgres
from support.servers import Stele
from wire_tables import TYPES, Connection, Twins, failure, psql

QUERIES = [
    "select * from wire.items order by id",
    "select * from wire.items where id = 1",
    "select * from wire.items where id = 99",
    "select id, t.*, id from wire.items t where false",
    "select 1, 1, 'a', null, 1.50, 2::int2, 1.5::real, 3000000000, date '2026-01-01', time '12:30:00.5', interval '1 year 2 mons'",
    "select count(*), sum(id), min(at), max(price), sum(price), bool_or(flag), array_agg(id order by id) from wire.items",
    "select upper(name), length(name), n::text, case when flag then 1 end, doc -> 'bb', tags[1], uid::text from wire.items order by id",
    "select json_build_object('bb', 1, 'a', 2), '{\"bb\":1,\"a\":2}'::jsonb, '\\x01'::bytea, (select max(id) from wire.items)",
    "select id, row_number() over (order by id), pg_catalog.lower(name) from wire.items union all select 9, 9, 'z' order by 1",
    "select count, t.at from (select at::date, count(*) from wire.items group by at::date order by count) t order by 2",
    "with c as (select max(id), 1 from wire.items) select *, 1::pg_catalog.int4 from c",
    "select * from generate_series(1::bigint, 2)",
    "select id, flag = 't', data = '\\x616263', tags = '{é}', current_setting('DateStyle') from wire.items order by id",
    "select id = any('{1, 2}'), id = any('{}'), name = any('{\"\",plain}') from wire.items order by id",
    "values (1, 'a'), (2, null)",
]
ZONED = [
    "at, at::date, at::time, at::timestamp, at::text, day::timestamptz, at at time zone 'UTC', at at time zone 'Asia/Tokyo'",
    "date_trunc('day', at), date_trunc('month', day), extract(hour from at), date_part('epoch', at), to_char(at, 'DD HH24:MI')",
    "at + interval '1 day', at - interval '6 months', at - '2026-01-01', at > day, at between '2026-03-08' and '2026-07-01 17:00'",
    "timestamp '2026-01-01 12:00', timestamptz '2026-01-01 12:00', coalesce(at, '2000-01-01'), current_date = now()::date",
]
# asyncpg sends each value in the type that the server has inferred.
INFERRED: list[tuple[str, list[object]]] = [
    ("select name from wire.items where id = $1", [1]),
    ("select id from wire.items where id = any($1) and name <> all($2) order by id", [[1, 2, 4], ["", "x"]]),
    ("select id from wire.items where id = any($1::bigint[])", [[]]),
    ("select id from wire.items where name like $1 or x between $2 and $3 order by id limit $4 offset $5", ["it%", 1.0, 2.0, 5, 1]),
    ("select flag, count(*) from wire.items group by flag having count(*) > $1 order by max(id) * $2", [1, -1]),
    ("select id % $1, count(*) from wire.items group by id % $1 order by 1", [2]),
    ("select id from wire.items where id in ($1, $2) and $3 and not $4 order by id", [1, 4, True, False]),
    ("select coalesce(n, $1), case when flag then price else $2 end from wire.items order by id", [5, Decimal("1.25")]),
    ("select substr(name, $1, $2), round(price, $3), name || $4, doc ->> $5 from wire.items where id = 1", [2, 3, 1, "'; --", "bb"]),
    ("select date_trunc($1, at), at + $2, at - $3 * interval '1 day' from wire.items where id = 1", ["day", timedelta(hours=1), 2.0]),
    ("select a.id from wire.items a join wire.items b on a.id = b.id + $1 where exists (select 1 from wire.items where n = $2)", [3, 7]),
    ("select id from wire.items where $1 = any(tags) and doc @> $2", ["a", '{"a": null}']),
    ("select id from wire.items where ($1::text is null or name = $1) and at < $2", [None, datetime(2000, 1, 1, tzinfo=UTC)]),
    ("select $1::int8, $2::uuid, $3::time, $4::float8[], $5", [1 << 40, UUID(int=5), time(1, 2), [1.5, None], "$1"]),
    ("select lag(id, $1) over (order by id), x * $2, price * $3 from wire.items order by id", [2, 1.5, Decimal("1.5")]),
    ("select count(*) from generate_series(1, $1)", [5]),
]
ERRORS = [
    "selec 1",
    "select 'a",
    "select * from wire.missing",
    "select missing from wire.items",
    "select missing(1)",
    "select 1 / (id - 1) from wire.items",
    "select name::bigint from wire.items",
    "select 'a'::uuid",
    "select '{'::jsonb",
    "select 'a'::date",
    "select n - 1 from wire.items",
    "select id, count(*) from wire.items",
    "select id from wire.items a, wire.items b",
    "select (select id from wire.items)",
    "select flag + 1 from wire.items",
    "select $1",
    "set missing = 1",
    "set timezone = 'Mars/Base'",
    "set server_version = 1",
    "fetch missing",
    "execute missing",
    "savepoint a",
    "declare c cursor for select 1",
    "insert into wire.missing values (1)",
    "insert into wire.items (id, missing) values (9, 1)",
    "insert into wire.items (id, id) values (9, 9)",
    "insert into wire.items (id, n) values (9)",
    "insert into wire.items (n) values (1)",
    "insert into wire.items (id, n) values (9, 'a')",
    "insert into wire.items (id, flag) values (9, 1)",
    "insert into wire.items (id, price) values (9, 1e20)",
]


def result(connection: Connection, query: str, *arguments: object, binary: bool = False) -> object:
    cursor = connection.execute(query, arguments or None, binary=binary, prepare=binary)
    return ([(column.name, column.type_display) for column in cursor.description or []], cursor.fetchall(), cursor.statusmessage)


@pytest.mark.parametrize("query", QUERIES)
def test_results_in_both_formats(twins: Twins, query: str) -> None:
    twins.same_in_session(lambda connection: [result(connection, query, binary=binary) for binary in (False, True)])


@pytest.mark.parametrize("zone", ["UTC", "Asia/Kolkata", "America/New_York"])
def test_time_zones(twins: Twins, zone: str) -> None:
    queries = [f"select {items} from wire.items where id <> 2 order by id;" for items in ZONED]
    queries.append("select at::date, count(*) from wire.items where at >= '2026-03-08' group by 1 order by 1;")
    queries.append("select d from generate_series(date '2026-10-31', date '2026-11-02', interval '1 day') g(d);")
    twins.same(lambda server: psql(server, f"set time zone '{zone}'; {' '.join(queries)}"))
    query, local = ("select at, %t::timestamptz, %b from wire.items where at > %b order by id", datetime.fromisoformat("2026-03-08 05:00"))
    twins.same_in_session(lambda db: result(db, query, str(local), local, local, binary=True), options=f"-c timezone={zone}")


@pytest.mark.parametrize("column", [name for name in TYPES if name != "doc"])
def test_each_type_as_a_parameter(twins: Twins, column: str) -> None:
    def scenario(db: Connection) -> object:
        values = [value for (value,) in db.execute(f"select {column} from wire.items where id in (2, 4) order by id")]
        return [result(db, f"select id from wire.items where {column} = %t and {column} = %b", value, value) for value in values]

    twins.same_in_session(scenario)


@pytest.mark.parametrize(("query", "arguments"), INFERRED)
def test_parameter_types_are_inferred(twins: Twins, query: str, arguments: list[object]) -> None:
    async def scenario(server: Postgres) -> object:
        connection = await asyncpg.connect(server.url)
        statement = await connection.prepare(query)
        rows = await statement.fetch(*arguments)
        types = [parameter.name for parameter in statement.get_parameters()]
        await connection.close()
        return types, [list(row.items()) for row in rows]

    twins.same(lambda server: asyncio.run(scenario(server)))


def test_sqlstates(twins: Twins) -> None:
    twins.same_in_session(lambda connection: {query: failure(connection, query) for query in ERRORS})


def test_psql(twins: Twins) -> None:
    script = r"""
        table wire.items order by id;
        set search_path to missing, wire; show search_path; select name from items where id = 1; select count(*) from items;
        set statement_timeout = 90000; show statement_timeout; set app.tenant = 'a'; show app.tenant;
        begin isolation level repeatable read, read only; show transaction isolation level; set local time zone 'asia/tokyo';
        savepoint a; set application_name = 'lost'; select 1/0; select 1; rollback to a; release a; show application_name; show timezone;
        commit and chain; show transaction_read_only; show timezone; select missing; commit;
        prepare p (bigint) as select id, $2 || name from items where id < $1; execute p(1 + 1, 'x'); deallocate p;
        begin; declare c cursor with hold for select id from items order by id; fetch c; commit; move 1 in c; fetch all from c; close c;
        select count(*) from :DBNAME.wire.items;
        select 1 \; select 2;
        \set FETCH_COUNT 3
        select id from items order by id;
        discard all; show search_path; reset all;
    """
    twins.same(lambda server: psql(server, script))


def test_an_asyncpg_pool_with_cursors_and_writes(twins: Twins) -> None:
    copied, inserted = twins.create(), twins.create()

    async def scenario(server: Postgres) -> object:
        async with asyncpg.create_pool(server.url, min_size=1, max_size=1) as pool:
            async with pool.acquire() as connection, connection.transaction():
                rows = [tuple(row) async for row in connection.cursor("select * from wire.items order by id", prefetch=2)]
            tag = await pool.copy_records_to_table(copied.removeprefix("wire."), schema_name="wire", records=rows)
            await pool.executemany(f"insert into {inserted} values ({', '.join(f'${n + 1}' for n in range(len(rows[0])))})", rows)
            return tag, [tuple(row) for table in (copied, inserted) for row in await pool.fetch(f"select * from {table} order by id")]

    twins.same(lambda server: asyncio.run(scenario(server)))


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2"])
def test_sqlalchemy_and_pandas(twins: Twins, driver: str) -> None:
    target = twins.create().removeprefix("wire.")

    def scenario(server: Postgres) -> object:
        engine = sa.create_engine(server.url.replace(":", f"+{driver}:", 1), connect_args={"options": "-c stele.atomicity=row"})
        items = sa.Table("items", sa.MetaData(), schema="wire", autoload_with=engine)
        query = sa.select(items).where(items.c.day > date(2000, 1, 1), items.c.name.in_(["plain", ""])).order_by(items.c.id).limit(5)
        frame = pd.read_sql(query, engine)
        frame[["id", "x", "name", "flag", "at", "day", "price"]].to_sql(target, engine, schema="wire", if_exists="append", index=False)
        with engine.connect().execution_options(stream_results=True) as connection:
            chunks = list(pd.read_sql_query(f"select * from wire.{target} order by id", connection, chunksize=1))
        engine.dispose()
        return [(part.to_csv(), list(map(str, part.dtypes))) for part in [frame, *chunks]]

    twins.same(scenario)


@pytest.mark.long
def test_jdbc(twins: Twins) -> None:
    table = twins.create()
    twins.same(lambda server: programs.java("PostgresScenario.java", server.jdbc_url, table))


def test_docs_examples(stele: Stele) -> None:
    for heading in ["Connect with psql", "psycopg", "asyncpg", "SQLAlchemy and pandas", "Write rows", "Snapshots", "Copy tables with pg_dump"]:
        run_examples(stele, "guides/postgres-clients.md", heading)


@pytest.mark.long
def test_the_docs_example_for_jdbc(stele: Stele) -> None:
    for heading in ["Connect with psql", "JDBC"]:
        run_examples(stele, "guides/postgres-clients.md", heading, replace={"store": "jdbc_store"})

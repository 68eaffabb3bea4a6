"""UPDATE, DELETE, MERGE, ON CONFLICT and RETURNING, compared with PostgreSQL where they promise the same."""

import asyncio
from datetime import date
from decimal import Decimal

import asyncpg
import psycopg
import pytest
from support.docs import run_examples
from support.postgres import Postgres
from support.servers import Stele
from wire_tables import TYPES, Connection, Twins, create, failure, outcome

ALL = ", ".join(f"{column} = s.{column}" for column in TYPES)
CHANGES = f"""
update @ set {ALL} from wire.items s where @.id = 5 - s.id returning *
update @ set n = 2.5, price = price * 1.005, name = default, at = '2026-01-01 10:00', tags = array['a'] where id < 3 returning *
update @ t set (n, name) = (id, 'x'), (x, flag) = (select x, flag from wire.items i where i.id = t.id) returning n, name, x, flag
update @ t set n = 7 from wire.items s where s.id = t.id returning t.n + s.id as total, s.name, upper(t.name)
update @ t set n = t.n + 1 from wire.items s where s.id > 1 returning t.id, t.n
update @ set flag = name is distinct from 'x', doc = '{{"a": 1}}'::jsonb || '{{"b": 2}}', day = at, id = id returning flag, doc, day
update @ set at = day + time '01:00', data = '\\x01', span = span * 2, xs = xs || 1.5::float8, uid = uid where id in (select 1 union select 4)
with low as (select min(id) as id from @) update @ set n = (select count(*) from low) where id = (select id from low)
insert into @ as t select * from wire.items on conflict (id) do update set doc = excluded.doc, n = t.n + 1 where t.id > 1 returning *
insert into @ (id, n) values (1, 0), (7, 1), (7, 2) on conflict do nothing returning id, n, n * 2
with new as (select 8 as id) insert into @ (id) select id from new returning id as key
merge into @ t using wire.items s on s.id + 3 = t.id when matched and s.id > 0 then update set {ALL} when not matched then insert values (id + 3, n)
merge into @ t using wire.items a join wire.items b on a.id = b.id on false when not matched and a.id = 1 then insert (id) values (b.id + 20)
merge into @ t using (values (1, 0), (1, 5), (2, 0)) s (k, d) on t.id = k when matched and d > 0 then update set n = 10 / d
delete from @ where id = n + 100
delete from @ where id = any(select 21)
delete from @ t using wire.items s where t.id = s.id and s.flag returning t.*, s.day
delete from @ where (id, name) in (select id, 'x' from wire.items) returning id
delete from @
"""
MISTAKES = """
update @ set n = 1 / (id - 4)
update @ set n = 0 returning 1 / (id - 4)
update @ set n = 'x' where false
update @ set n = name where false
update @ set price = 1e12
update @ set n = 1, n = 2
update @ set missing = 1
update @ set n = sum(n)
update @ set n = 1 where n
update @ set n = 1 returning count(*)
update @ set n = (select id from wire.items)
update @ set n = 1 from wire.items where id = 1
update @ set (n, x) = (1, 2, 3)
update @ set n = 1 where
update @ set n = 1 limit 1
update @ set n = 1 wher id = 1
delete from @ where
delete from @ id = 1
delete from @ where id > 0 limit 1
delete from @ where id = 1) or (true
delete from @ returning missing
insert into @ values (1) on conflict (n) do nothing
insert into @ values (1) on conflict do update set n = 1
insert into @ values (9) on conflict (id) do update set n = n + 1
insert into @ values (9), (9) on conflict (id) do update set n = 1
insert into @ values (1), (1) on conflict (id) do update set n = 1
merge into @ t using wire.items s on true when matched then delete
merge into @ t using wire.items s on false when not matched then insert values (s.id + 3)
merge into @ t using wire.items s on true when matched then delete when matched then do nothing
merge into @ t using wire.items s on t.id = s.id when not matched then insert values (t.id)
"""


@pytest.mark.parametrize(("script", "in_block"), [(CHANGES, False), (CHANGES, True), (MISTAKES, False)], ids=["changes", "block", "mistakes"])
def test_statements_equal_those_of_postgres(twins: Twins, script: str, in_block: bool) -> None:
    table = twins.create()
    statements = script.replace("@", table).strip().splitlines()

    def scenario(db: Connection) -> object:
        db.execute("set timezone = 'Asia/Kolkata'; set stele.atomicity = 'row'")
        db.execute(f"insert into {table} select * from wire.items")
        return [(statement, outcome(db, statement), outcome(db, f"table {table}")) for statement in statements]

    twins.same_in_session(scenario, autocommit=not in_block)


def test_parameters_get_the_types_of_their_context(twins: Twins) -> None:
    t = twins.create()
    calls = [
        (f"insert into {t} as t (id, n) values ($1, $2) on conflict (id) do update set n = t.n + $3 returning n", 1, 2, 3),
        (f"update {t} set day = $1, price = $2, n = n + $3 where id = any($4) returning n * $5, day", date(2026, 1, 1), Decimal(1), 4, [1], 2),
        (f"merge into {t} t using (select $1::bigint k) s on id = k when not matched then insert (id, flag) values (k, $2)", 2, True),
        (f"delete from {t} where day < $1 or flag = $2 returning id, price", date(2026, 2, 1), True),
    ]

    async def scenario(server: Postgres) -> object:
        db, seen = await asyncpg.connect(server.url), []
        for sql, *arguments in calls:
            statement = await db.prepare(sql)
            rows = [[tuple(row) for row in await statement.fetch(*arguments)] for _ in range(2)]
            seen.append((statement.get_parameters(), statement.get_attributes(), rows, statement.get_statusmsg()))
        await db.close()
        return seen

    twins.same(lambda server: asyncio.run(scenario(server)))


def test_unsupported_forms_change_nothing(stele: Stele, db: Connection) -> None:
    t, log = create(stele), create(stele, append_only=True)
    db.execute(f"insert into {t} values (1, 1), (2, 2)")
    for statement in [
        f"update {t} set n = 0, id = 1",
        f"update {t} set tags[1] = 'a'",
        f"delete from {t} where id = (select min(id) from {t} for update skip locked)",
        f"explain analyze delete from {t}",
    ]:
        assert failure(db, statement) == "0A000", statement
    assert [failure(db, f"update {log} set n = 1"), failure(db, f"delete from {log} where id = 1")] == ["42809"] * 2
    assert db.execute(f"select id, n from {t} order by id").fetchall() == [(1, 1), (2, 2)]


def test_merge_can_delete_the_rows_that_its_source_lacks(stele: Stele, db: Connection) -> None:
    t = create(stele)
    db.execute(f"insert into {t} values (1), (2)")
    merge = f"merge into {t} t using (values (2), (3)) s (k) on id = k when not matched by source then delete"
    assert outcome(db, f"{merge} when not matched then insert values (k) returning t.id") == ("MERGE 2", ["id"], [(1,), (3,)])
    assert db.execute(f"select id from {t} order by id").fetchall() == [(2,), (3,)]


def test_attributes_families_and_odd_keys(stele: Stele, db: Connection) -> None:
    key = ["salt(id, 2)", {"id": "int64 desc"}, {"part": "string nullable"}, {"at": "timestamp"}]
    t = create(stele, key=key, columns={"point": "struct<x: int64>"}, undeclared="attrs", time_column="at")
    stele.rest.ingest(t, [{"id": 1, "at": "2026-01-01T00:00:00Z", "a": 1, "b": "2", "point": {"x": 1}}])
    raw = create(stele, key=[], columns={}, families={"cf": {}})
    db.execute(f"""insert into {raw} (row_key, cf) values ('\\xff', '{{"q": "v"}}')""")
    assert db.execute(f"update {t} set point = point, attrs = attrs returning point, attrs").fetchall() == [({"x": 1}, {"a": 1, "b": "2"})]
    for table, column in [(t, "attrs"), (raw, "cf")]:
        with db.transaction():
            assert db.execute(f"""update {table} set {column} = '{{"c": "3"}}'""").rowcount == 1
            assert db.execute(f"select {column} from {table}").fetchall() == [({"c": "3"},)]
        assert db.execute(f"delete from {table} returning {column}").fetchall() == [({"c": "3"},)]


def test_a_statement_that_fails_midway_changes_no_row(stele: Stele, db: Connection) -> None:
    t = create(stele)
    db.execute(f"insert into {t} (id) select generate_series(1, 400)")
    change = f"set name = '{'x' * 100_000}', price = case when id = 400 then 1e12 end"
    twice = f"merge into {t} using (select id k from {t} union all select 399) s on id = k when matched then update {change}"
    assert [failure(db, twice), failure(db, f"update {t} {change}")] == ["21000", "22003"]
    assert db.execute(f"select count(name) from {t}").fetchone() == (0,)


@pytest.mark.parametrize(("name", "ending"), [("a", ["rollback"]), ("b", ["rollback to a"]), ("c", ["select 1 / 0", "commit"])])
def test_applied_ddl_never_appears_rolled_back(db: Connection, name: str, ending: list[str]) -> None:
    db.execute(f"begin; savepoint a; create table stays_{name} (id int); insert into stays_{name} values (1), (2)")
    for statement in ending[:-1]:
        failure(db, statement)
    with pytest.raises(psycopg.NotSupportedError, match=r"(?s)cannot be rolled back.*1 DDL statement was applied"):
        db.execute(ending[-1])
    failure(db, "rollback")
    assert db.execute(f"select count(*) from stays_{name}").fetchone() == (0,)


def test_a_block_reads_its_writes_through_a_view(db: Connection) -> None:
    db.execute("create table own_rows (id int primary key); create view own_count as select count(*) as n from own_rows")
    db.execute("begin; create table if not exists own_rows (id int); insert into own_rows values (1), (2)")
    assert db.execute("select n from own_count").fetchone() == (2,)
    db.execute("rollback")
    assert db.execute("select n from own_count").fetchone() == (0,)


def test_a_prepared_statement_with_new_columns_fails_before_it_writes(db: Connection) -> None:
    db.execute("create table widened (n int); insert into widened values (0); prepare up as update widened set n = n + 1 returning *")
    assert db.execute("execute up").fetchall() == [(1,)]
    db.execute("alter table widened add column b text")
    assert failure(db, "execute up") == "0A000"
    assert db.execute("table widened").fetchall() == [(1, None)]


def test_the_examples_of_the_reference(stele: Stele) -> None:
    for heading in ["Statements", "Endpoints"]:
        run_examples(stele, "reference/sql-dml.md", heading)

"""DDL at a PostgreSQL source: it is followed if it changes rows, and copies nothing otherwise."""

import random
from contextlib import contextmanager, nullcontext

import pytest
from harness.rest import wait_for
from kit.sources import deploy, query
from kit.workload import SEED, repeating

KEY = [{"id": "int64"}]
TABLES = [{"from": "t", "key": KEY}, {"from": "p", "key": KEY}]
SCHEMA = """
    create type mood as enum ('sad'); create type address as (city text); create domain moods as mood[];
    create table t (id int primary key, n int, v varchar(10), m mood, a address, ms moods);
    insert into t values (1, -1, 'a', 'sad', row('Oslo'), '{sad}'), (2, 2, 'b', null, null, null);
    create table p (id int primary key, n int) partition by range (id);
    create table p0 partition of p for values from (0) to (10); create table p1 partition of p for values from (10) to (20);
    create table p2 partition of p for values from (20) to (30); insert into p values (1, 1), (2, 1), (11, 1), (12, 1)
"""
HARMLESS = [
    "alter table t alter n set default 5; alter table t alter n set statistics 500; grant select (n) on t to public",
    "vacuum full t",
    "alter table t add note text; alter table p add note text",
    "alter table t alter v type varchar(20); alter table t alter v type text; alter table t alter n set not null",
    "vacuum full p",
    "cluster p1 using p1_pkey",
    "alter type mood add value 'glad' before 'sad'",
    "update t set m = 'glad' where id = 2; alter type address rename attribute city to town",
    "create table p3 partition of p for values from (30) to (40); insert into p values (31, 1)",
    "create table p4 (like p including all); alter table p attach partition p4 for values from (40) to (50)",
    "drop table p2; alter table p0 rename to first; create index on p (n); comment on column t.n is 'a number'",
    "alter table p replica identity full; create table p5 partition of p for values from (50) to (60); insert into p values (51, 1)",
]
CHANGES = [
    "alter table t alter n type int using n * 100",
    "alter table t alter n type oid",
    "alter table t add r float8 default random(); commit; alter table t alter r drop default",
    "alter table p add r int default 7; commit; alter table p alter r drop default",
    "alter table t drop v; alter table t add v varchar(10)",
    "alter table t add r int; update t set r = 1; commit; alter table t drop r; alter table t add r int",
    "alter type address add attribute zip text",
    "alter type mood rename value 'sad' to 'blue'",
    "alter type mood add value 'x'; commit; update t set m = 'x' where id = 2; commit; alter type mood rename value 'x' to 'y'",
    "drop table p1",
    "truncate p1",
    "truncate p1; insert into p values (13, 1)",
    "insert into p values (21, 1); commit; truncate p2",
    "alter table p detach partition p1; delete from p1 where id = 11; alter table p attach partition p1 for values from (10) to (20)",
    "create table p3 (like p including all); insert into p3 values (31); alter table p attach partition p3 for values from (30) to (40)",
    "create table p3 partition of p for values from (30) to (40); insert into p values (31, 1); commit; drop table p3",
    "alter table p2 set unlogged; commit; insert into p values (21, 1); commit; alter table p2 set logged",
    (
        "create table q (like p including all) partition by hash (id); create table q0 partition of q for values with (modulus 1, remainder 0);"
        "insert into q values (31); alter table p attach partition q for values from (30) to (40)"
    ),
]


@pytest.fixture
def source(stele, db):
    db.sql(SCHEMA)
    deployed = deploy(stele, db.name, db.url, TABLES)
    deployed.catch_up()
    return deployed


@contextmanager
def paused(source):
    source.request("pause")
    source.wait_for_state("paused")
    yield
    source.request("resume")


def is_equal(source, db, table):
    expected = [row["r"] for row in db.sql(f"select to_jsonb(x) as r from {table} x order by id")]
    texts = db.sql("select id, a::text, n::int8 from t order by id") if table == "t" else []
    return source.rows(table) == [row | text for row, text in zip(expected, texts or [{}] * len(expected), strict=True)]


def run_harmless(source, db, statements, context=nullcontext):
    for statement in statements:
        with context():
            db.sql(statement)
        source.catch_up()
        # A commit of a table waits for the comparison with the catalog.
        db.sql("update t set n = n - 1 where id = 1; update p set n = n + 1 where id = 1")
        assert is_equal(source, db, "t") and is_equal(source, db, "p"), statement
        assert source.status()["snapshots"] == 1, statement


def test_common_ddl_copies_nothing(source, db):
    run_harmless(source, db, HARMLESS[:3])


@pytest.mark.long
@pytest.mark.parametrize("is_paused", [False, True])
def test_ddl_that_changes_no_value_copies_nothing(source, db, is_paused):
    run_harmless(source, db, HARMLESS, (lambda: paused(source)) if is_paused else nullcontext)


@pytest.mark.long
@pytest.mark.parametrize("statements", CHANGES)
def test_ddl_that_changes_rows_is_found_after_a_pause(source, db, statements):
    with paused(source):
        db.sql(statements)
    source.catch_up()
    wait_for("equal tables", lambda: is_equal(source, db, "t") and is_equal(source, db, "p"))


@pytest.mark.long
@pytest.mark.parametrize("is_paused", [False, True])
@pytest.mark.parametrize("writes", ["insert into p3 values (31)", "insert into p3 values (31); truncate p3"], ids=["filled", "emptied"])
def test_a_partition_that_was_written_before_it_was_attached_is_followed(source, db, writes, is_paused):
    """Before version 15, the replication session that has decoded those writes omits all later changes of the partition."""
    with paused(source) if is_paused else nullcontext():
        db.sql("create table p3 (like p including all)")
        db.sql(writes)
        db.sql("alter table p attach partition p3 for values from (30) to (40); update p set n = 2 where id = 1")
    source.catch_up()
    wait_for("equal tables", lambda: is_equal(source, db, "p"))
    snapshots = source.status()["snapshots"]
    db.sql("insert into p values (32, 1); update p set n = 3")
    assert is_equal(source, db, "p")
    assert source.status()["snapshots"] == snapshots


@pytest.mark.long
@pytest.mark.parametrize(("column", "value"), [("pair", "(1,{%s})"), ("mood[]", "{{sad},{%s}}"), ("mood[]", "[0:0]={%s}")])
def test_a_nested_label_that_was_added_used_and_renamed_is_found(stele, db, column, value):
    db.sql(f"create type mood as enum ('sad'); create type pair as (n int, ms mood[]); create table t (id int primary key, m mood, v {column})")
    source = deploy(stele, db.name, db.url, [TABLES[0] | {"columns": {"v": "string"}}])
    source.catch_up()
    with paused(source):
        db.sql("alter type mood add value 'x'")
        db.sql(f"insert into t values (1, 'sad', '{value % 'x'}'); alter type mood rename value 'x' to 'y'")
    wait_for("the new label", lambda: [row["v"] for row in source.rows("t")] == [value % "y"])


@pytest.mark.long
def test_an_undone_rename_among_added_and_dropped_columns_is_found(stele, db):
    db.sql("create table t (id int primary key, v int, w int)")
    source = deploy(stele, db.name, db.url, [TABLES[0] | {"exclude": ["v"]}])
    source.catch_up()
    with paused(source):
        db.sql("alter table t drop v; alter table t rename w to v; alter table t add w int; insert into t values (1, 2, 3)")
        db.sql("alter table t drop w; alter table t rename v to w")
    wait_for("the column's own value", lambda: source.rows("t") == [{"id": 1, "w": 2}])


@pytest.mark.long
def test_a_table_that_left_a_published_schema_and_returned_is_copied(stele, db):
    if int(db.sql("show server_version_num")[0]["server_version_num"]) < 150_000:
        pytest.skip("publications have schemas from version 15 on")
    db.sql(f"{SCHEMA}; create schema aside; create publication whole for tables in schema public with (publish_via_partition_root)")
    source = deploy(stele, db.name, f"{db.url}?publication=whole", TABLES)
    source.catch_up()
    run_harmless(source, db, HARMLESS[:3])
    db.sql("alter table t set schema aside; delete from aside.t where id = 2; alter table aside.t set schema public")
    wait_for("the copy", lambda: is_equal(source, db, "t"))


@pytest.mark.long
def test_a_grant_on_the_root_tells_a_vacuum_from_a_truncate(stele, db):
    user = f"{db.name}_reader"
    db.sql(f"{SCHEMA}; create user {user} replication password 'secret'; grant select on t, p to {user}")
    db.sql("create publication everything for all tables with (publish_via_partition_root)")
    (stele.folder / "secrets" / user).write_text("secret")
    source = deploy(stele, db.name, {"url": f"{db.url_as(user)}?publication=everything", "password": {"file": user}}, TABLES)
    source.catch_up()
    run_harmless(source, db, ["vacuum full p1", "vacuum full t", "truncate t; insert into t values (1, 1)"])
    db.sql("truncate p1")
    wait_for("the copy", lambda: is_equal(source, db, "p"))


@pytest.mark.long
@pytest.mark.parametrize(
    ("table", "change"),
    [("t", "alter table t alter n type int using n * 100; update t set n = 7 where id = 1"), ("p", "drop table p1; update p set n = 7")],
)
def test_no_reader_sees_new_changes_on_rows_from_before_the_ddl(stele, source, db, table, change):
    total, seen = f"select sum(n) as n from {{}}{table}", set()
    before = db.sql(total.format(""))[0]["n"]
    with repeating(lambda: seen.add(query(stele.rest, total.format(f"{db.name}."))[0]["n"])):
        db.sql(change)
        after = db.sql(total.format(""))[0]["n"]
        wait_for("the copy", lambda: after in seen)
    assert seen <= {before, after}


@pytest.mark.long
def test_an_unlogged_partition_stops_only_its_table(stele, source, db):
    db.sql("create unlogged table p3 partition of p for values from (30) to (40); insert into p values (31); delete from t")
    source.wait_until("the report", lambda status: "public.p3 is unlogged" in str(status["table_states"]))
    wait_for("the other table", lambda: query(stele.rest, f"select id from {db.name}.t") == [])
    db.sql("alter table p3 set logged")
    assert is_equal(source, db, "p")


@pytest.mark.long
def test_random_partition_maintenance(source, db):
    rng, attached, detached = random.Random(SEED), {0, 1, 2}, set()

    def statement():
        n = rng.randrange(5)
        bounds, insert = f"for values from ({10 * n}) to ({10 * n + 10})", f"values ({10 * n + rng.randrange(10)}) on conflict do nothing"
        if n in attached:
            leaves = {f"drop table p{n}": None, f"alter table p detach partition p{n}": detached}
            chosen = rng.choice([*[f"insert into p {insert}"] * 4, f"truncate p{n}", "truncate p", f"vacuum full p{n}", *leaves])
            if chosen in leaves:
                attached.remove(n)
                detached.update([n] if leaves[chosen] is detached else [])
            return chosen
        attached.add(n)
        if n not in detached:
            return f"create table p{n} partition of p {bounds}"
        detached.remove(n)
        return rng.choice([f"insert into p{n} {insert};", f"delete from p{n};", ""]) + f"alter table p attach partition p{n} {bounds}"

    for _ in range(15):
        with paused(source) if rng.random() < 0.5 else nullcontext():
            statements = [statement() for _ in range(rng.randint(1, 4))]
            for text in statements:
                db.sql(text)
        wait_for(str(statements), lambda: is_equal(source, db, "p"))

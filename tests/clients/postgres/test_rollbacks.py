"""Rollbacks between a definition and its readers, when only one of them is restored."""

import re
from collections.abc import Iterator

import pytest
from harness.rest import RestError, wait_for
from support import programs, servers
from support.servers import Stele
from wire_tables import Connection

# The kind of `m`, its earlier and later values, and the part of it that an error names.
CHANGES = {
    "new_column": ("materialized view", "a as other", "a as other, a as s", "column 's' of new_column.m"),
    "new_type": ("materialized view", "a / 4.0::float8 as s", "a as s", "column 's' of new_type.m"),
    "new_sql": ("view", "a as s", "a * 10 as s", "SQL of new_sql.m"),
}


@pytest.fixture
def stele(binary: str, tmp_path) -> Iterator[Stele]:
    """A server for each test, because the newest change must be its own."""
    with servers.up(binary, tmp_path) as server:
        yield server


def newest(stele: Stele) -> str:
    names = [environment["name"] for environment in stele.rest.get("/v1/environments")["environments"]]
    return max((name for name in names if name.startswith("undo")), key=lambda name: int(name.removeprefix("undo")))


def roll_back(stele: Stele, environment: str, partial: bool = False) -> None:
    stele.rest.post(f"/v1/environments/{environment}/promote?partial={str(partial).lower()}", {})


def warnings_of_a_rollback(stele: Stele) -> str:
    return programs.run("bash", "-c", '"$0" derived rollback 2>&1 >/dev/null', stele.binary, env=stele.env)


def create_table(db: Connection, schema: str) -> None:
    db.execute(f"create schema {schema}; set search_path = {schema}")
    db.execute("create table t (k text primary key, a bigint); insert into t values ('x', 1)")


def define(stele: Stele, db: Connection, kind: str, name: str, query: str) -> None:
    db.execute(f"create or replace {kind} {name} as {query}")
    wait_for("the rebuild", lambda: all(one["name"] != "next" for one in stele.rest.get("/v1/environments")["environments"]))


def assert_top_follows(db: Connection) -> None:
    db.execute("insert into t values ('y', 2)")
    db.execute("refresh materialized view top")
    assert db.execute("select s from top").fetchall() == db.execute("select max(s) from m").fetchall()


@pytest.mark.parametrize("reader", ["materialized view", "view"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_rollback_names_a_later_reader(stele: Stele, db: Connection, change: str, reader: str) -> None:
    kind, earlier, later, part = CHANGES[change]
    create_table(db, change)
    for values in earlier, later:
        define(stele, db, kind, "m", f"select k, {values} from t")
    replaced = newest(stele)
    define(stele, db, reader, "top", "select max(s) as s from m")
    before = db.execute("select * from m").fetchall()
    with pytest.raises(RestError, match=f"{change}.top, which .* {part}"):
        roll_back(stele, replaced)
    assert db.execute("select * from m").fetchall() == before

    assert f"remains: {change}.top" in stele.cli("derived", "rollback", "--partial", replaced)
    assert db.execute("select * from m").fetchall() != before
    if change != "new_column":
        define(stele, db, reader, "top", "select max(s) as s from m")
        assert db.execute("select s from top").fetchall() == db.execute("select max(s) from m").fetchall()


@pytest.mark.parametrize("change", ["new_type", "new_sql"])
def test_a_restored_reader_needs_the_input_that_it_had(stele: Stele, db: Connection, change: str) -> None:
    kind, earlier, later, part = CHANGES[change]
    create_table(db, change)
    define(stele, db, kind, "m", f"select k, {earlier} from t")
    define(stele, db, "materialized view", "top", "select max(s) as s from m")
    db.execute("drop materialized view top")
    dropped = newest(stele)
    define(stele, db, kind, "m", f"select k, {later} from t")
    with pytest.raises(RestError, match=f"the change of the {part}"):
        roll_back(stele, dropped)
    roll_back(stele, newest(stele))
    roll_back(stele, dropped)
    assert_top_follows(db)


@pytest.mark.parametrize("change", CHANGES)
def test_readers_that_fit_do_not_stop_a_rollback(stele: Stele, db: Connection, change: str) -> None:
    kind, earlier, later, _ = CHANGES[change]
    create_table(db, change)
    define(stele, db, kind, "m", f"select k, {earlier} from t")
    define(stele, db, "materialized view", "top", "select count(*) as n from m" if change == "new_column" else "select max(s) as s from m")
    define(stele, db, kind, "m", f"select k, {later} from t")
    replaced = newest(stele)
    if kind != "view":
        define(stele, db, "materialized view", "names", "select max(k) as k from m")
    roll_back(stele, replaced)
    if change != "new_column":
        assert_top_follows(db)
    if kind != "view":
        db.execute("insert into t values ('z', 0)")
        db.execute("refresh materialized view names")
        assert db.execute("select k from names").fetchall() == [("z",)]


@pytest.mark.parametrize("change", CHANGES)
def test_a_reader_is_named_again_after_a_rollback_of_a_rollback(stele: Stele, db: Connection, change: str) -> None:
    kind, earlier, later, part = CHANGES[change]
    create_table(db, change)
    for values in earlier, later:
        define(stele, db, kind, "m", f"select k, {values} from t")
    define(stele, db, "materialized view", "top", "select max(s) as s from m")
    roll_back(stele, newest(stele), partial=True)
    roll_back(stele, newest(stele), partial=change == "new_type")
    assert_top_follows(db)
    with pytest.raises(RestError, match=f"{change}.top, which .* {part}"):
        roll_back(stele, newest(stele))


def test_a_restored_reader_needs_its_views(stele: Stele, db: Connection) -> None:
    create_table(db, "gone")
    db.execute("create view inner_view as select k, a from t")
    db.execute("create view m as select k, a as s from inner_view where now() is not null")
    define(stele, db, "materialized view", "top", "select max(s) as s from m")
    steps = ["drop materialized view top", "create or replace view inner_view as select k, a + 1 as a from t", "drop view m"]
    changes = []
    for statement in steps:
        db.execute(statement)
        changes.append(newest(stele))
    with pytest.raises(RestError, match="the earlier gone.top"):
        roll_back(stele, changes[0])
    for change in reversed(changes):
        roll_back(stele, change)
    assert_top_follows(db)

    db.execute("drop materialized view top")
    dropped = newest(stele)
    db.execute("drop view m")
    with pytest.raises(RestError, match="the removal of the view gone.m"):
        roll_back(stele, dropped)


def test_a_rollback_names_a_project_reader_that_had_the_old_sql_of_a_view(stele: Stele, db: Connection) -> None:
    files = {"derived/top.yaml": "{name: other.top, kind: view, sql: select max(s) as s from other.m}"}
    create_table(db, "other")
    for values in "a as s", "a + 1 as s":
        define(stele, db, "view", "m", f"select k, {values} from t")
        stele.apply(files)
    with pytest.raises(RestError, match="the change of the SQL of other.m"):
        roll_back(stele, newest(stele))


def test_the_layout_of_a_view_does_not_stop_a_rollback(stele: Stele, db: Connection) -> None:
    create_table(db, "layout")
    for query in "select k, a as s from layout.t", "SELECT k,  a AS s FROM layout.t":
        stele.apply({"derived/m.yaml": f"{{name: layout.m, kind: view, sql: '{query}'}}"})
    define(stele, db, "materialized view", "top", "select max(s) as s from m")
    roll_back(stele, newest(stele))
    assert_top_follows(db)


def test_a_rollback_of_a_seed_names_a_later_reader(stele: Stele) -> None:
    stele.apply({"seeds/codes.csv": "code,label\n1,one\n", "derived/labels.yaml": "{name: out.labels, sql: select label from seeds.codes}"})
    stele.apply(
        {"seeds/codes.csv": "code,label,rank\n1,one,7\n", "derived/ranks.yaml": "{name: out.ranks, sql: select rank from seeds.codes}"}
    )
    wait_for("the reader", lambda: stele.rest.sql("select rank from out.ranks") == [[7]])
    with pytest.raises(RestError, match="out.ranks, which .* column 'rank' of seeds.codes"):
        roll_back(stele, newest(stele))


def test_a_rollback_refuses_sql_that_reads_a_lost_column(stele: Stele, db: Connection) -> None:
    db.execute("create schema lost; set search_path = lost; create table t (k text primary key, a bigint); insert into t values ('x', 1)")
    db.execute("create materialized view m as select k, sum(a) as s from t group by k")
    db.execute("create materialized view top as select max(s) as s from m")
    db.execute("alter table t rename column a to b")
    with pytest.raises(RestError, match="reads the column 'a' of 'lost.t'"):
        roll_back(stele, newest(stele), partial=True)
    db.execute("alter table t rename column b to a")
    db.execute("insert into t values ('y', 2)")
    db.execute("refresh materialized view top")
    assert db.execute("select s from top").fetchall() == [(2,)]

    db.execute("drop materialized view top")
    dropped = newest(stele)
    db.execute("create or replace materialized view m as select k, sum(a) as total from t group by k")
    db.execute("refresh materialized view m")
    with pytest.raises(RestError, match="reads the column 's' of 'lost.m'"):
        roll_back(stele, dropped, partial=True)
    roll_back(stele, newest(stele), partial=True)
    roll_back(stele, dropped, partial=True)
    assert db.execute("select s from top").fetchall() == [(2,)]


@pytest.mark.parametrize(
    ("kind", "later"),
    [("view", "comment on view m is 'tenfold'"), ("materialized view", "create index on m (s)"), ("materialized view", None)],
)
def test_a_rollback_warns_of_later_changes_that_it_undoes(stele: Stele, db: Connection, kind: str, later: str | None) -> None:
    create_table(db, "noted")
    for values in "a as s", "a * 10 as s":
        define(stele, db, kind, "m", f"select k, {values} from t")
    db.execute(later or "comment on table t is 'not restored'")
    additions = "select description from pg_description union all select indexname from pg_indexes where tablename = 'm' order by 1"
    before = db.execute(additions).fetchall()
    assert ("also undone any later change of noted.m" in warnings_of_a_rollback(stele)) == bool(later)
    assert (db.execute(additions).fetchall() != before) == bool(later)
    assert not warnings_of_a_rollback(stele)
    assert db.execute(additions).fetchall() == before


def test_changes_are_listed_in_their_order(stele: Stele, db: Connection) -> None:
    create_table(db, "listed")
    for number in range(12):
        db.execute(f"create or replace view m as select a + {number} as s from t")
    numbers = [int(number) for number in re.findall(r"undo(\d+)", stele.cli("derived", "env", "list"))]
    assert min(numbers) < 10 < max(numbers)
    assert numbers == sorted(numbers)

"""Ordinary values that do not fit their column: new types, nulls, rounding and epoch times."""

import json

import pytest
from harness.rest import RestError, wait_for
from kit.sources import deploy, query

TABLE = {"from": "t", "key": [{"id": "int64"}]}


def test_a_column_takes_a_new_type_by_a_new_copy(stele, db):
    db.sql("create table t (id int primary key, v timestamptz, n int); insert into t values (1, '2026-01-01', 1), (2, 'infinity', 2)")
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": {"v": "timestamp", "n": "int64"}}])
    assert source.rows("t", "id") == [{"id": 1}]

    source.request("pause")
    source.wait_for_state("paused")
    deploy(stele, db.name, db.url, [TABLE | {"columns": {"v": "string", "n": "int64"}}])
    assert query(stele.rest, f"select n from {db.name}.t") == [{"n": 1}]
    assert stele.rest.get(f"/v1/tables/{db.name}.t/row?id=1") == {"id": 1, "n": 1}
    stele.cli("admin", "compact", f"{db.name}.t")
    source.request("resume")
    assert query(stele.rest, f"select v from {db.name}.t where id = 2") == [{"v": "infinity"}]

    db.sql("alter table t alter n type numeric(12, 2); update t set n = 9.99")
    source.wait_for_state("paused", "declare 'n' as decimal(12")
    deploy(stele, db.name, db.url, [TABLE | {"columns": {"v": "string", "n": "decimal(12, 2)"}}])
    assert query(stele.rest, f"select sum(n) as n from {db.name}.t") == [{"n": 19.98}]


@pytest.mark.long
def test_a_query_fails_rather_than_read_a_column_that_awaits_its_copy(stele, db):
    db.sql("create table t (id int primary key, n int); insert into t values (1, 1)")
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": {"n": "int64"}}])
    source.catch_up()
    source.request("pause")
    source.wait_for_state("paused")
    deploy(stele, db.name, db.url, [TABLE | {"columns": {"n": "string"}}])
    with pytest.raises(RestError, match="has not copied the table again yet"):
        query(stele.rest, f"select n from {db.name}.t where id = 1")


@pytest.mark.long
def test_a_derived_table_follows_a_new_type_and_never_sees_its_nulls(stele, db, tmp_path):
    for folder in ("sources", "derived"):
        (tmp_path / folder).mkdir()
    db.sql("create table t (id int primary key, n int); insert into t values (1, 1), (2, 2)")
    name = f"{db.name}.total"
    sql = f"select 1 as id, sum(n) as n, count(n) as filled from {db.name}.t"

    def declare(kind):
        source = {"name": db.name, "connection": db.url, "tables": [TABLE | {"columns": {"n": kind}}]}
        definition = {"name": name, "strategy": "replace", "key": {"unique": ["id"]}, "sql": sql}
        (tmp_path / "sources/s.yaml").write_text(json.dumps(source))
        (tmp_path / "derived/total.yaml").write_text(json.dumps(definition))
        stele.cli("derived", "apply", "--yes", cwd=tmp_path)

    def total():
        rows = query(stele.rest, f"select n, filled from {name}")
        assert all(row["filled"] == 2 for row in rows)
        return [row["n"] for row in rows]

    declare("int64")
    wait_for("the sum", lambda: total() == [3])
    db.sql("alter table t alter n type float8; update t set n = n + 0.25")
    declare("float64")
    wait_for("the new sum", lambda: total() == [3.5])


@pytest.mark.parametrize(
    ("change", "message"),
    [({"key": [{"id": "string"}]}, "key cannot change"), ({"columns": {"who": "string"}}, "subject column 'who' cannot become string")],
)
def test_a_key_and_a_subject_keep_their_types(stele, db, change, message):
    table = TABLE | {"columns": {"who": "int64"}, "subject": {"column": "who", "kind": db.name}}
    deploy(stele, db.name, db.url, [table], runner="pod")
    with pytest.raises(RestError, match=message):
        deploy(stele, db.name, db.url, [table | change], runner="pod")


def test_values_become_null_are_rounded_or_count_from_1970(stele, db):
    db.sql("create table t (id int primary key, until date, price numeric, seconds float8, doc jsonb, strict text)")
    insert = """insert into t values ({0}1, 'infinity', 1.005, 1767225600.5, '{{"at": 1767225600000, "day": 20454}}', '1'),
        ({0}2, '2026-01-01', 'NaN', null, '{{"at": "2026-01-01T00:00:00Z"}}', '2'), ({0}3, 'infinity', 1, 1, '{{}}', 'x')"""
    db.sql(insert.format(1))
    columns = {
        "until": {"type": "date", "on_error": "set_null"},
        "price": {"type": "decimal(12, 2)", "round": True, "on_error": "set_null"},
        "seconds": {"type": "timestamp", "epoch_unit": "s"},
        "at": {"type": "timestamp", "from": "doc.at", "epoch_unit": "ms"},
        "day": {"type": "date", "from": "doc.day", "epoch_unit": "days"},
        "strict": "int64",
    }
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": columns, "time_column": "at"}])
    source.catch_up()
    db.sql(insert.format(2))
    midnight = "2026-01-01T00:00:00Z"
    expected = [[None, 1.01, "2026-01-01T00:00:00.500Z", midnight, "2026-01-01"], ["2026-01-01", None, None, midnight, None]]
    assert [list(row.values()) for row in source.rows("t", '"until", price, seconds, "at", "day"', "id")] == expected * 2
    assert source.status()["table_states"][0]["null_values"] == 4 and len(source.dead_letters()) == 2


@pytest.mark.long
def test_set_null_for_the_whole_source_brings_lost_rows_back_but_spares_keys(stele, db):
    db.sql("create table t (id text primary key, v date); insert into t values ('1', 'infinity'), ('x', null)")
    assert deploy(stele, db.name, db.url, [TABLE]).rows("t") == []
    source = deploy(stele, db.name, db.url, [TABLE], on_error="set_null")
    assert source.rows("t") == [{"id": 1, "v": None}]
    assert stele.rest.metric("stele_connector_null_values_total") == 1


def test_discovery_leaves_out_only_the_unsuitable_table(stele, db):
    db.sql("create table t (id int primary key); create table paths (id int[] primary key)")
    text = stele.cli("source", "discover", db.url, "--out", "-")
    assert "from: public.t" in text and "from: public.paths" not in text

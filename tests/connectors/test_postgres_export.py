"""The PostgreSQL target: delivery, types, ownership and recovery."""

import random
import signal
import time

import pytest
from harness.rest import wait_for
from kit.exports import (
    Changes,
    Exported,
    PostgresTarget,
    check_lifecycle,
    numbered,
    run_with_kills,
)
from kit.sources import Connector, apply, deploy, pod, query, secret
from kit.workload import SEED, repeating, wait_for_progress


@pytest.fixture
def export(stele, db, tmp_path):
    """An export that has delivered ten rows."""
    exported = Exported(stele, tmp_path, PostgresTarget(db), db.name)
    exported.put(numbered(range(10)))
    exported.settle()
    return exported


def test_the_target_follows_rows_columns_and_rebuilds(stele, db, tmp_path):
    check_lifecycle(stele, tmp_path, PostgresTarget(db), db.name)


@pytest.mark.long
def test_both_sides_are_equal_after_kills(cluster, db, tmp_path):
    run_with_kills(cluster, tmp_path, PostgresTarget(db), db.name)


@pytest.mark.long
@pytest.mark.parametrize("batch_rows", [4, 1000])
def test_shifting_all_keys_loses_no_row_when_every_batch_is_replayed(stele, db, tmp_path, batch_rows):
    name = db.name
    db.sql("create table t (id int primary key deferrable, n int); alter table t replica identity full")
    db.sql("insert into t select n, n from generate_series(1, 10) n")
    source = deploy(stele, name, db.url, [{"from": "t", "key": [{"id": "int64"}], "columns": {"n": "int64"}}])
    source.catch_up()
    export = Exported(stele, tmp_path, PostgresTarget(db), name, sql=f"select id, n from {name}.t", max_rows_per_second=batch_rows)
    export.settle()
    [before], sizes = db.sql("select checkpoint from _stele_exports"), set()
    with repeating(lambda: sizes.add(len(db.sql(f"table {name}")))):
        db.sql("update t set id = id + 1")
        source.catch_up()
        sent = export.settle()["rows"]
        db.sql(f"update _stele_exports set checkpoint = '{before['checkpoint']}'")
        status = export.connector.wait_until("the replay", lambda status: status["rows"] == sent + 11)
    assert db.sql(f"table {name} order by id") == db.sql("table t order by id")
    assert (sizes, status["snapshots"]) == ({10}, 1)


# The type in Stele, a value as JSON, and the same value in PostgreSQL.
VALUES = [
    ("int64", -(2**63), "-9223372036854775808"),
    ("float64", 5e-324, "'5e-324'::float8"),
    ("float64", "NaN", "'NaN'::float8"),
    ("float64", "-Infinity", "'-Infinity'::float8"),
    ("string", "a'\\\n😀", "'a''\\\n😀'::text"),
    ("bool", False, "false"),
    ("timestamp", "0001-02-03T04:05:06.000007Z", "'0001-02-03 04:05:06.000007Z'::timestamptz"),
    ("date", "9999-12-31", "'9999-12-31'::date"),
    ("bytes", "AP8=", r"'\x00ff'::bytea"),
    ("json", {"a": [1, None, "é"]}, """'{"a": [1, null, "é"]}'::jsonb"""),
    ("decimal(38, 2)", f"-{'9' * 36}.01", f"-{'9' * 36}.01"),
    ("uuid", "00000000-0000-0000-0000-0000000000ff", "'00000000-0000-0000-0000-0000000000ff'::uuid"),
    ("interval", "P-1M2DT-100H-1.000001S", "'P-1M2DT-100H-1.000001S'::interval"),
    ("list<string>", ["NULL", None, '"\\,{', ""], """array['NULL', null, '"\\,{', '']"""),
    ("list<bytes>", ["AP8="], r"array['\x00ff'::bytea]"),
    ("list<list<int64>>", [[1], []], "'[[1], []]'::jsonb"),
    ("struct<a: int64>", {"a": 1}, """'{"a": 1}'::jsonb"""),
]


def test_all_types_and_odd_names_arrive_by_snapshot_and_by_change(stele, db):
    name, columns = db.name, {f"C'{at} $1": value for at, value in enumerate(VALUES)}
    db.sql(f"alter database {name} set datestyle = 'ISO, DMY'; alter database {name} set timezone = 'America/Lima'")
    source = {"name": f"{name}.raw", "key": [{"id": "int64"}], "columns": {column: ty for column, (ty, _, _) in columns.items()}}
    table = {"name": f"{name}.t", "key": {"partition": ["salt(id, 4)"], "unique": ["id"]}, "sql": f"select * from {name}.raw"}
    table["exports"] = [{"connection": db.url, "to": 'My Schema.a";b'}]
    apply(stele, {"sources/raw.yaml": source | {"undeclared": "none"}, "derived/t.yaml": table})
    export = Connector(stele, f"{name}.t.postgres", "export")
    for key in (1, 2):
        stele.rest.ingest(f"{name}.raw", [{"id": key} | {column: value for column, (_, value, _) in columns.items()}])
        export.wait_until("the row", lambda status, key=key: status["rows"] == key)
    for column, (_, _, literal) in columns.items():
        found = db.sql(f'select "{column}"::text as v, pg_typeof("{column}") from "My Schema"."a"";b"')
        assert found == db.sql(f"select ({literal})::text as v, pg_typeof({literal})") * 2


@pytest.mark.long
def test_new_types_and_keys_keep_the_table_and_its_indexes(export, db):
    name = db.name
    db.sql(f"create index own on {name} (n); alter table {name} add extra int")
    export.deploy(f"select id, 'n' || n as n from {name}.input")
    export.wait_equal()
    export.definition["key"] = {"unique": ["note"]}
    export.deploy(f"select note, n, nullif(id, 1) as id from {name}.input")
    export.wait_equal()
    export.definition["key"] = {}
    export.deploy(f"select n % 2 as n from {name}.input")
    wait_for("duplicate rows", lambda: db.sql(f"select n from {name} order by n") == [{"n": 0}] * 5 + [{"n": 1}] * 5)
    assert set(db.sql(f"table {name}")[0]) == {"n", "extra", "_tie"}
    db.sql(f"reindex index own; update {name} set extra = 1")
    export.deploy(f"select n, 2 as extra from {name}.input")
    export.wait_state("paused", "values of someone else")


def test_the_data_of_others_is_replaced_only_on_request(stele, db, tmp_path):
    db.sql(f"create table {db.name} (id bigint primary key, n int); insert into {db.name} values (99, 1)")
    export = Exported(stele, tmp_path, PostgresTarget(db), db.name)
    export.put(numbered([1]))
    export.wait_state("paused", "overwrite: true")
    export.deploy(overwrite=True)
    export.wait_state("paused", "needs it as bigint")
    assert db.sql(f"table {db.name}") == [{"id": 99, "n": 1}]
    db.sql(f"alter table {db.name} alter n type bigint")
    export.connector.request("resume")
    export.wait_equal()


@pytest.mark.long
def test_two_exports_do_not_fight_over_a_table(export, stele, db, tmp_path):
    export.deploy(overwrite=True)
    other = Exported(stele, tmp_path, export.target, f"{db.name}_other", to=db.name)
    other.put(numbered([77]))
    other.wait_state("paused", f"belongs to the export {export.connector.name}")
    other.deploy(overwrite=True)
    export.wait_state("paused", "was taken over")
    other.wait_equal()


def test_the_late_clean_up_of_a_removed_export_does_not_pause_its_successor(stele, db, tmp_path):
    export = Exported(stele, tmp_path, PostgresTarget(db), db.name, overwrite=True)
    export.put(numbered([1]))
    export.wait_equal()
    assert db.sql("update _stele_exports set owner = 'gone.t.out@' || split_part(owner, '@', 2), checkpoint = null returning 1")
    export.put(numbered([2]))
    export.wait_equal()


@pytest.mark.long
def test_an_emptied_table_is_refilled_but_a_replaced_one_is_left_alone(export, db):
    for statement in ("truncate", "drop table"):
        db.sql(f"{statement} {db.name}")
        export.wait_equal()
    db.sql(f"drop table {db.name}; create table {db.name} as select 1 as id")
    export.wait_state("paused", "has not written")
    assert db.sql(f"table {db.name}") == [{"id": 1}]


@pytest.mark.long
def test_refused_rows_become_dead_letters_or_stop_the_export(export, db):
    export.put([{"id": 1, "note": "a\0"}])
    export.connector.wait_until("a letter", lambda status: status["dead_letters"])
    [letter] = export.connector.dead_letters()
    assert "column 'note'" in letter["reason"] and letter["payload"] == {"id": 1, "note": "a\0"}
    wait_for("the old row to go", lambda: len(export.delivered()) == 9)
    export.deploy(on_error="stop", max_rows_per_second=5)
    export.connector.catch_up()
    export.put([*numbered(range(9), 1), {"id": 9, "note": "\0"}])
    export.wait_state("paused", "U+0000")
    assert db.sql(f"select id from {db.name} where n <> id") == []
    export.put(numbered([9]))
    wait_for("the correction", lambda: query(export.stele.rest, f"select id from {db.name}.output where note = 'note 9'"))
    export.connector.request("resume")
    export.wait_equal()
    export.definition["key"] = {"unique": ["k"]}
    export.deploy(f"select repeat('k', 1500 * nullif(id, 1)) as k from {db.name}.input where id < 3", on_error="dead_letter")
    wait_for("the only valid key", lambda: db.sql(f"table {db.name}") == [{"k": ""}])
    assert all(reason in str(export.connector.dead_letters()) for reason in ("cannot be null", "a primary key holds"))


@pytest.mark.long
def test_a_rate_limited_snapshot_resumes_with_only_the_needed_grants(stele, db, tmp_path):
    name = db.name
    db.sql(f"create role {name} login password 'hunter2'; create schema serving; grant usage, create on schema serving to {name}")
    connection = {"url": db.url_as(name), "password": secret(stele, name, "hunter2")}
    export = Exported(stele, tmp_path, PostgresTarget(db), name, connection=connection, to="serving.t", max_rows_per_second=100)
    export.connector.catch_up()
    began = time.monotonic()
    export.put(numbered(range(700)))
    export.connector.wait_until("a part", lambda status: status["rows"] > 100 and status["detail"])
    db.server.kill()
    db.server.start()
    assert len(export.delivered()) == 0
    status = export.settle()
    assert time.monotonic() - began > 5 and status["rows"] <= 700 and status["snapshots"] == 1
    assert db.sql("select tablename from pg_tables where tablename ~ 'stage'") == []


@pytest.mark.long
def test_a_frozen_worker_is_replaced_and_changes_nothing_when_it_wakes(cluster, db, tmp_path):
    export = Exported(cluster, tmp_path, PostgresTarget(db), db.name, runner="pod")
    changes, rng = Changes(export), random.Random(SEED)
    with pod(cluster, "first") as first, repeating(lambda: changes.step(rng)) as quiet:
        wait_for_progress(export.connector)
        first.signal(signal.SIGSTOP)
        with pod(cluster, "second"):
            export.connector.wait_until("a takeover", lambda status: status["worker"] == "second")
            wait_for_progress(export.connector)
            with quiet:
                export.settle()
                first.signal(signal.SIGCONT)
                wait_for("the old worker to stop", lambda: "has ended" in first.output())
                assert export.delivered() == export.expected()


@pytest.mark.long
def test_a_higher_epoch_in_the_target_fences_the_writer(export, db):
    before = export.delivered()
    db.sql("update _stele_exports set epoch = epoch * 2")
    export.delete([1])
    export.connector.wait_until("retries", lambda status: status["failures"] > 2 and "another writer" in status["error"])
    assert export.delivered() == before

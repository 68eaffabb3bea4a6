"""A PostgreSQL source in operation: it does not harm its server, notices a restore, and keeps its tables apart."""

import os
import shutil
import subprocess
import time
from decimal import Decimal
from pathlib import Path

import pytest
from harness.rest import wait_for
from kit import postgres_server
from kit.sources import Connector, deploy, query

pytestmark = pytest.mark.long

KEY = [{"id": "int64"}]
TABLES = [{"from": "t", "key": KEY}, {"from": "other", "key": KEY}]
OTHER = "create table other (id int primary key)"
POSTS = "create table t (id int primary key, v text, g text generated always as (lower(v)) {}); alter table t replica identity full"


def wait_for_other(stele, db, key=1):
    db.sql(f"insert into other values ({key})")
    wait_for("the other table", lambda: query(stele.rest, f"select id from {db.name}.other where id = {key}"), 20)


def reports(source, text):
    return source.wait_until(text, lambda status: text in str(status))


@pytest.fixture(scope="module")
def version_18():
    with postgres_server.started(version="18") as server:
        yield server


@pytest.mark.parametrize("columns", [{}, {"g": "string"}])
def test_a_stored_generated_column_forbids_no_update_and_is_captured_on_request(stele, version_18, columns):
    db = version_18.create_database()
    db.sql(f"{POSTS.format('stored')}; insert into t values (1, 'A'), (2, 'B')")
    source = deploy(stele, db.name, db.url, [TABLES[0] | {"columns": columns}])
    source.catch_up()
    db.sql("update t set v = 'C' where id = 1; delete from t where id = 2")
    assert source.rows("t") == [{"id": 1, "v": "C"} | {name: "c" for name in columns}]


def test_a_virtual_column_under_a_full_identity_is_never_published(stele, version_18):
    db = version_18.create_database()
    db.sql(f"{POSTS.format('virtual')}; {OTHER}; insert into t values (1, 'A')")
    source = deploy(stele, db.name, db.url, TABLES)
    reports(source, "refuses updates of public.t")
    wait_for("the snapshot", lambda: db.sql("select from pg_publication_tables where tablename = 'other'"))
    db.sql("update t set v = 'B'; alter table t replica identity default")
    assert source.rows("t") == [{"id": 1, "v": "B"}]


def test_a_table_that_loses_its_identity_leaves_the_publication(stele, db):
    db.sql(f"create table t (id int primary key, n int); {OTHER}; insert into t values (1, 1)")
    source = deploy(stele, db.name, db.url, TABLES)
    source.catch_up()
    db.sql("alter table t drop constraint t_pkey")
    wait_for("the withdrawal", lambda: not db.sql("select from pg_publication_tables where tablename = 't'"))
    db.sql("update t set n = 2")
    reports(source, "add a primary key")
    wait_for_other(stele, db)
    db.sql("alter table t add primary key (id)")
    assert source.rows("t") == [{"id": 1, "n": 2}]


def test_stele_never_becomes_a_synchronous_standby(stele):
    with postgres_server.started("synchronous_standby_names=any 1 (replica, *)", "synchronous_commit=local") as server:
        db = server.create_database()
        db.sql(OTHER)
        reports(deploy(stele, db.name, db.url, TABLES[1:]), "commits would wait for Stele")
        assert db.sql("select from pg_replication_slots") == []


def test_an_idle_source_of_300_tables_costs_little(stele):
    def cpu_seconds():
        pids = [row["pid"] for row in db.sql("select pid from pg_stat_activity where application_name = 'stele'")]
        return sum(int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) for pid in pids) / 1e9

    with postgres_server.started() as server:
        db = server.create_database()
        columns = ", ".join(f"c{n} text" for n in range(10))
        db.sql(";".join(f"create table t{n} (id int primary key, {columns})" for n in range(300)))
        deploy(stele, db.name, db.url, [{"from": f"t{n}", "key": KEY} for n in range(300)]).catch_up(280)
        wait_for("the readers to end", lambda: len(db.sql("select from pg_stat_activity where application_name = 'stele'")) == 2)
        before, seconds = cpu_seconds(), 21
        time.sleep(seconds)
        share = (cpu_seconds() - before) / seconds
        print(f"an idle source uses {share:.2%} of a core")
        assert share < 0.01


@pytest.mark.parametrize(("lost", "new"), [([2], [3]), ([2], []), ([], [3])])
def test_a_restore_from_a_disk_snapshot_is_noticed(stele, lost, new):
    filler = "create table filler{} as select generate_series(1, 50000)"
    with postgres_server.started() as server:
        db, data, backup = server.create_database(), server.folder / "data", server.folder / "backup"
        db.sql(f"{OTHER}; insert into other values (1)")
        source = deploy(stele, db.name, db.url, TABLES[1:])
        source.catch_up()
        server.kill()
        subprocess.run(["cp", "-a", data, backup], check=True)
        server.start()
        db.sql(f"{filler.format(0)}; insert into other select unnest('{{{','.join(map(str, lost))}}}'::int[])")
        source.catch_up()
        source.request("pause")
        source.wait_for_state("paused")
        server.kill()
        shutil.rmtree(data)
        os.rename(backup, data)
        server.start()
        for statement in [*(f"insert into other values ({key})" for key in new), filler.format(1), filler.format(2)]:
            db.sql(statement)
        source.request("resume")
        assert source.rows("other") == [{"id": key} for key in [1, *new]]


def test_a_crash_that_moves_the_slot_back_needs_no_copy(stele):
    with postgres_server.started() as server:
        db = server.create_database()
        db.sql(OTHER)
        source = deploy(stele, db.name, db.url, TABLES[1:])
        source.catch_up()
        for key in range(3):
            db.sql(f"insert into other values ({key}); commit; create table filler{key} (n int)")
            assert source.rows("other") == [{"id": n} for n in range(key + 1)]
            server.kill()
            server.start()
        assert source.catch_up()["snapshots"] == 1


def test_a_locked_partition_stops_nothing_and_a_waiting_copy_names_the_transaction(stele, db):
    db.sql(f"create table t (id int primary key) partition by list (id); create table t1 partition of t for values in (1); {OTHER}")
    source = deploy(stele, db.name, db.url, TABLES)
    source.catch_up()
    with db.connect() as holder, holder.transaction():
        holder.execute("lock table t1")
        source.request("pause")
        source.wait_for_state("paused")
        source.request("resume")
        wait_for_other(stele, db)
        stele.cli("source", "resnapshot", db.name, "--table", f"{db.name}.t")
        reports(source, f"of process {holder.info.backend_pid} in database")
        wait_for_other(stele, db, 2)
    source.catch_up()


@pytest.mark.parametrize(("encoding", "text", "stored"), [("SQL_ASCII", "\\303\\251", "é"), ("WIN1253", "\\341\\201", "α\x81")])
def test_a_byte_that_is_no_character_costs_only_its_row(stele, upstream, db, encoding, text, stored):
    db.sql(f"create database {db.name}_old encoding '{encoding}' locale 'C' template template0")
    db = postgres_server.Database(upstream, f"{db.name}_old")
    rows = f"insert into t values ({{0}}, E'{text}', array[E'{text}']), ({{0}} + 1, E'\\252', null), ({{0}} + 2, '', array[E'\\252'])"
    db.sql(f"create table t (id int primary key, v text, a text[]); {rows.format(10)}")
    source = deploy(stele, db.name, db.url, TABLES[:1])
    source.catch_up()
    db.sql(rows.format(20))
    assert source.rows("t") == [{"id": key, "v": stored, "a": [stored]} for key in [10, 20]]
    assert len(source.dead_letters()) == 4


def test_the_time_limits_of_the_database_do_not_apply(stele, db):
    db.sql(f"{OTHER}; insert into other values (1)")
    limits = [row["name"] for row in db.sql("select name from pg_settings where name ~ '^(idle_.*session|transaction|lock)_timeout$'")]
    with db.connect() as writer:
        for limit in limits:
            writer.execute(f"alter database {db.name} set {limit} = '300ms'")
        with writer.transaction():
            writer.execute("insert into other values (2)")
            source = deploy(stele, db.name, db.url, TABLES[1:])
            reports(source, "waiting for transaction")
    assert source.rows("other") == [{"id": 1}, {"id": 2}]
    assert source.status()["failures"] == 0


def test_discovery_makes_an_unbounded_numeric_summable(stele, db, tmp_path):
    db.sql("create table t (id numeric primary key, price numeric, ratio numeric, odd numeric)")
    db.sql("insert into t values (1.0, 9.99, 1 / 3.0, 'NaN')")
    stele.cli("source", "discover", db.url, cwd=tmp_path)
    stele.cli("derived", "apply", cwd=tmp_path)
    source = Connector(stele, db.name)
    source.catch_up()
    db.sql("insert into t values (2, 2 / 3.0, 1, 1e60)")
    assert source.rows("t", "id, odd") == [{"id": "1.0", "odd": "NaN"}, {"id": "2", "odd": "1" + "0" * 60}]
    [sums] = source.rows("t", "sum(price)::text as price, sum(ratio)::text as ratio")
    assert [Decimal(text) for text in sums.values()] == [Decimal("10.656666667"), Decimal("1.33333333333333333333")]

"""A commit applies all or nothing: across tablets, tables and gateways, and while processes die."""

import itertools
import os
import random
import signal
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext

import psycopg
import pytest
from harness import processes
from harness.link import behind_links
from harness.rest import wait_for
from harness.server import environment
from harness.transfers import Subscriber
from psycopg import errors

pytestmark = pytest.mark.skipif("STELE" not in os.environ, reason="needs the path of a stele binary in STELE")
FAULT_SECONDS = int(os.environ.get("STELE_CUT_FAULT_SECONDS", "0"))
TOTAL = "select (select sum(cents) from checking) + (select sum(cents) from savings) as cents"
# More than the write buffer holds.
LARGE = "select g, repeat('x', 20000) from generate_series(1, 2500) g"


def connect(gateway, warnings=None):
    connection = psycopg.connect(host="127.0.0.1", port=gateway.pg_port, user="stele", autocommit=True, prepare_threshold=None)
    if warnings is not None:
        connection.add_notice_handler(lambda notice: warnings.append(notice.message_primary))
    return connection


def value(sql, query):
    return sql.execute(query).fetchone()[0]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    binary, folder = os.environ["STELE"], tmp_path_factory.mktemp("transactions")
    options = [*processes.FREE_PG_PORT, "--pod-runners=true"]
    with processes.cluster(binary, folder, gateway_options=options, master_count=1) as started:
        command = [binary, "gateway", "--masters", started.masters[0].address, *options]
        with (
            behind_links(started) if FAULT_SECONDS else nullcontext() as started.links,
            processes.Process(command, folder / "second.log") as started.second,
        ):
            processes.wait_until_ready(started.second)
            yield started


@pytest.fixture
def warnings():
    return []


@pytest.fixture
def sql(cluster, warnings):
    with connect(cluster.gateway, warnings) as connection:
        connection.execute("drop table if exists t, u cascade")
        connection.execute("create table t (id serial primary key, note text not null); insert into t (note) values ('a'), ('b')")
        warnings.clear()
        yield connection


@pytest.fixture
def other(cluster, sql):
    with connect(cluster.gateway) as connection:
        yield connection


def notes(sql):
    return value(sql, "select string_agg(id || left(note, 3), ' ' order by id) from t where id < 4")


def test_a_query_string_is_one_transaction_and_only_needed_ddl_commits_it(sql, warnings):
    with pytest.raises(errors.NotNullViolation):
        sql.execute("update t set note = 'c' where id = 1; select * from t; update t set note = null where id = 2")
    sql.execute("create materialized view rows as select count(*) as n from t")
    idle = "refresh materialized view rows; analyze t; create table if not exists t (id int); drop table if exists u"
    sql.execute(f"begin; delete from t where id = 1; {idle}; alter table t add if not exists note text; rollback")
    with pytest.raises(errors.UndefinedColumn):
        sql.execute("delete from t; create table u (id int); alter table u add t int; alter table t drop nope")
    assert notes(sql) == "1a 2b"
    sql.execute("begin; delete from t where id = 1; refresh materialized view rows; commit")
    assert value(sql, "select n from rows") == 1
    sql.execute("begin; delete from t; alter table t add column extra int; commit")
    assert ["are committed" in warning for warning in warnings[-2:]] == [False, True]


def test_a_write_cannot_name_another_database(sql):
    for statement in ("delete from", "truncate", "drop table"):
        with pytest.raises(errors.FeatureNotSupported, match="staging"):
            sql.execute(f"{statement} staging.public.t")
    sql.execute("delete from stele.public.t where id = 1")
    assert notes(sql) == "2b"


def test_the_catalogs_do_not_show_what_an_undo_keeps(cluster, sql):
    sql.execute("create view gone as select 1 as n; create or replace view gone as select 2 as n; drop view gone")
    assert value(sql, "select count(*) from pg_namespace where nspname like '%undo%'") == 0
    assert cluster.rest.sql("select count(*) from information_schema.tables where table_name = 'gone'") == [[0]]


def test_truncate_waits_for_the_commit(sql, other):
    sql.execute("begin; update t set note = 'c' where id = 1; savepoint s; truncate t restart identity; insert into t (note) values ('d')")
    sql.execute("update t set note = note || 'e'")
    assert (notes(sql), notes(other)) == ("1de", "1a 2b")
    sql.execute("rollback to s; commit")
    assert notes(other) == "1c 2b"
    sql.execute("truncate t restart identity; insert into t (note) values ('f')")
    sql.execute("insert into t (note) values ('g')")
    assert notes(other) == "1f 2g"


@pytest.mark.parametrize("gateway", ["gateway", "second"])
def test_a_restart_fails_the_transactions_that_hold_its_numbers(cluster, sql, gateway):
    sql.execute("create table u (note text primary key, n serial)")
    with connect(getattr(cluster, gateway)) as holder:
        holder.execute("begin; insert into u values ('held')")
        sql.execute("truncate u restart identity; insert into u values ('a')")
        with pytest.raises(errors.SerializationFailure, match="restarted the sequences"):
            holder.execute("commit")
        holder.execute("insert into u values ('b')")
    assert sql.execute("table u order by n").fetchall() == [("a", 1), ("b", 2)]


def test_drawn_numbers_survive_what_is_no_restart_by_another_transaction(sql, other, warnings):
    for statement in "truncate t", "select setval('t_id_seq', 5000)", "begin; truncate t restart identity; rollback":
        sql.execute("begin; insert into t (note) values ('c')")
        other.execute(statement)
        sql.execute("commit")
    assert value(sql, "select count(*) from t") == 3
    sql.execute("begin; insert into t (note) values ('d'); truncate t restart identity; insert into t (note) values ('e'); commit")
    assert (notes(other), warnings) == ("1e", [])


def test_a_swap_by_renames_waits_for_the_commit(sql, other):
    sql.execute("create table loaded (id bigint primary key, note text)")
    swap = ["insert into loaded values (1, 'new')", "alter table t rename to x", "alter table loaded rename to t", "alter table x rename to loaded"]
    for end, expected in ("rollback", "1a 2b"), ("commit", "1new"):
        for statement in ["begin", *swap]:
            sql.execute(statement)
            assert notes(other) == "1a 2b"
        sql.execute(end)
        assert notes(other) == expected
    with pytest.raises(errors.UndefinedTable):
        sql.execute("begin; alter table t rename to x; alter table missing rename to t")
    sql.execute("rollback")
    sql.execute("begin; " + "; ".join(swap[1:]))
    assert (notes(other), notes(sql)) == ("1new", "1a 2b")
    sql.execute("drop table loaded; commit")


@pytest.mark.parametrize("meanwhile", ["drop table u", "create table x (id int)", "alter table u rename to x; create table u (id int)"])
def test_a_waiting_rename_fails_its_commit_if_a_name_has_changed(sql, other, meanwhile):
    sql.execute("create table u (id int)")
    sql.execute(f"begin; truncate t; alter table u rename to {'y' if 'rename' in meanwhile else 'x'}")
    other.execute(meanwhile)
    with pytest.raises((errors.UndefinedTable, errors.DuplicateTable, errors.SerializationFailure)):
        sql.execute("commit")
    assert notes(other) == "1a 2b"
    sql.execute("drop table if exists x")


def test_a_transaction_cannot_overwrite_its_own_row_of_an_append_only_table(sql):
    sql.execute("create table u (id int primary key, v int) with (append_only = true)")
    for statements in ["insert into u values (3, 1); insert into u values (3, 2)", "insert into u values (3, 1), (3, 2)"]:
        with pytest.raises(errors.UniqueViolation):
            sql.execute(statements)
    sql.execute("insert into u values (3, 1); insert into u values (3, 1)")
    assert sql.execute("select * from u").fetchall() == [(3, 1)]


def test_a_late_isolation_level_warns_and_a_rollback_closes_later_cursors(sql, warnings):
    sql.execute("begin; declare early cursor for select 1; savepoint a; insert into t (note) values ('c'); declare late cursor for select * from t")
    sql.execute("set transaction isolation level serializable")
    assert "READ COMMITTED" in str(warnings)
    sql.execute("rollback to a")
    assert value(sql, "fetch early") == 1
    with pytest.raises(errors.InvalidCursorName):
        sql.execute("fetch late")
    sql.execute("rollback")


def test_a_large_transaction_stages_its_rows(sql, other):
    with pytest.raises(errors.UniqueViolation):
        sql.execute(f"truncate t; insert into t {LARGE}; insert into t values (1, 'again')")
    sql.execute(f"begin; truncate t; insert into t {LARGE}; insert into t values (1, 'y') on conflict (id) do update set note = 'y' || t.note")
    assert notes(other) == "1a 2b"
    sql.execute("commit")
    assert (notes(other), value(other, "select count(*) from t")) == ("1yxx 2xxx 3xxx", 2500)
    sql.execute("begin; delete from t; insert into t values (2, 'z'); commit")
    assert notes(other) == "2z"


def test_a_change_by_key_equals_the_same_change_by_a_query(sql):
    def outcome(statement):
        try:
            with sql.transaction(force_rollback=True):
                counts = [sql.execute(statement).rowcount for _ in range(2)]
                looked_up = [row for key in (1, 2, 3, 9) for row in sql.execute(f"select id, note from u where id = {key}")]
                assert looked_up == sql.execute("select id, note from u order by id").fetchall()
                return counts, sql.execute("select * from u order by id").fetchall()
        except psycopg.Error as error:
            return error.sqlstate

    sql.execute(f"create table u (id bigint primary key, n bigint, note text); insert into u values (1, 5, 'a'), (2, null, null), (3, {2**63 - 1}, 'c')")
    changes = ["n = n + 2", "n = u.n - -3, note = 'x'", "n = n - 1 - 1", "n = n + 0.6", "n = t.n + 1", "note = null", "id = 9"]
    for start in ["delete from u", *(f"update u set {change}" for change in changes)]:
        for condition in ["id = 1", "u.id = 2", "id = 3", "id = 4", "t.id = 1"]:
            assert outcome(f"{start} where {condition}") == outcome(f"{start} where {condition} and 1 < 2"), (start, condition)


def test_for_update_locks_its_rows(sql, other, warnings):
    lock = "select note from t where id = {} for update"

    def append(connection, first):
        try:
            connection.execute(f"update t set note = '{value(connection, lock.format(first))}+' where id = {first}")
            connection.execute("commit")
        except errors.DeadlockDetected:
            connection.execute("rollback")

    with ThreadPoolExecutor() as pool:
        sql.execute(f"begin; {lock.format(1)}")
        other.execute("begin")
        waiting = pool.submit(append, other, 1)
        time.sleep(1)
        append(sql, 1)
        waiting.result()
        assert (notes(sql), warnings) == ("1a++ 2b", [])
        sql.execute(f"begin; {lock.format(1)}")
        other.execute(f"begin; {lock.format(2)}")
        list(pool.map(append, [sql, other], [2, 1]))
        assert value(sql, "select sum(length(note)) from t") == 5
    sql.execute(f"begin; {lock.format(1)} skip locked")
    other.execute("update t set note = 'c'")
    with pytest.raises(errors.SerializationFailure):
        sql.execute("commit")
    sql.execute("begin isolation level serializable; delete from t; rollback")
    assert "SKIP LOCKED" in warnings[0] and "READ COMMITTED" in warnings[1]


def test_locks_hold_in_a_query_string_and_end_at_an_error(sql, other, warnings):
    with ThreadPoolExecutor() as pool:
        sql.execute("begin; select * from t for update; update t set note = 'c' where id = 1")
        waiting = pool.submit(other.execute, "select * from t for update; update t set note = (select max(note) from t) where id = 2")
        time.sleep(1)
        sql.execute("commit")
        waiting.result()
    with pytest.raises(errors.DivisionByZero):
        sql.execute("begin; select * from t for update; insert into t select id + 9, note from t for update; select 1 / 0")
    other.execute("set statement_timeout = '20s'")
    other.execute("delete from t where id = 1")
    assert notes(other) == "2c" and "locks nothing" in warnings[0]


def test_the_rows_of_a_dead_gateway_become_free(cluster, sql):
    doomed = connect(cluster.second)
    doomed.execute(f"begin; delete from t; insert into t {LARGE}")
    cluster.second.kill()
    doomed.close()
    sql.execute("insert into t values (-1, 'c')")
    sql.execute("update t set note = 'd' where id = 1")
    assert notes(sql) == "-1c 1d 2b"
    cluster.second.start()


def test_reads_of_the_past_warn_if_they_may_split_a_commit(cluster, sql, warnings):
    sql.execute("alter table t set (history = '1h'); create table u (id bigint primary key) with (history = '1h')")
    before = value(sql, "select now()::text")
    sql.execute("insert into t (note) values ('c'); insert into u values (1)")
    both = "select (select count(*) from t for system_time as of '{0}') + (select count(*) from u for system_time as of '{0}')"
    warnings.clear()
    assert value(sql, both.format(value(sql, "select now()::text"))) == 4
    assert value(sql, f"select count(*) from t for system_time as of '{before}'") == 2
    assert not warnings
    assert value(sql, both.format(before)) == 2
    assert "only in part" in warnings.pop()


def while_rows_change_together(sql, second, read):
    """Each commit gives one note to row 1 of `t` and row 2 of `second`. `read` must return equal notes."""
    sql.execute("create table u (id bigint primary key, note text); insert into u values (2, 'a'); update t set note = 'a'")
    sql.execute("create view of_u as select * from u")
    updates = [f"update t set note = '{n}' where id = 1; update {second} set note = '{n}' where id = 2" for n in range(10)]
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(list, map(sql.execute, updates))
        while not writer.done():
            assert len(set(read())) == 1
        writer.result()


@pytest.mark.parametrize("second", "tu")
def test_a_batch_get_has_whole_commits(cluster, sql, second):
    # More entries than are read at once.
    batch = {"reads": [{"table": "public.t", "keys": [{"id": 1}]}, {"table": f"public.{second}", "keys": [{"id": 2}]}] * 40}
    while_rows_change_together(sql, second, lambda: [t["rows"][0]["note"] for t in cluster.rest.post("/v1/rows:batchGet", batch)["tables"]])


@pytest.mark.parametrize("source", ["u", "of_u"])
def test_a_query_after_a_blind_write_has_whole_commits(sql, other, source):
    def read():
        with other.transaction(force_rollback=True):
            other.execute("insert into t values (9, 'z') on conflict (id) do update set note = excluded.note")
            return other.execute(f"select t.note, s.note from t, {source} s where t.id = 1").fetchone()

    while_rows_change_together(sql, "u", read)


@contextmanager
def paused_servers(cluster):
    try:
        for server in cluster.servers:
            server.signal(signal.SIGSTOP)
        yield
    finally:
        for server in cluster.servers:
            server.signal(signal.SIGCONT)
    cluster.recover()


def test_a_table_that_misses_a_snapshot_fails_its_later_read(cluster, sql, other):
    sql.execute("begin read only")
    with paused_servers(cluster):
        sql.execute("select * from generate_series(1, 2)")
    other.execute("update t set note = 'c'")
    with pytest.raises(errors.SerializationFailure, match="did not answer"):
        notes(sql)
    sql.execute("rollback")


def test_the_first_query_of_a_snapshot_waits_for_its_tables(cluster, sql, warnings):
    sql.execute("begin read only")
    with ThreadPoolExecutor() as pool, paused_servers(cluster):
        first = pool.submit(notes, sql)
        # Longer than a snapshot waits.
        time.sleep(2)
    assert first.result() == notes(sql) == "1a 2b" and not warnings
    sql.execute("rollback")


def test_for_update_protects_its_rows_across_a_move(cluster, sql, other):
    sql.execute("begin; select note from t where id = 1 for update")
    move(cluster, "public.t")
    other.execute("update t set note = 'c' where id = 1")
    with pytest.raises(errors.SerializationFailure):
        sql.execute("update t set note = 'd' where id = 2; commit")
    assert notes(other) == "1c 2b"


def test_a_clone_has_no_history_before_its_creation(cluster, sql):
    sql.execute("alter table t set (history = '1h')")
    before = value(sql, "select now()::text")
    sql.execute("insert into t (note) values ('c')")
    admin(cluster, "clone", "public.t", "public.u")
    with pytest.raises(psycopg.Error, match="outside the history"):
        sql.execute(f"select * from u for system_time as of '{before}'")


def admin(cluster, *arguments):
    command = [os.environ["STELE"], "admin", *arguments, "--url", f"http://{cluster.gateway.address}"]
    subprocess.run(command, env=environment(), check=True)


def move(cluster, table):
    order = {"procedure": "move", "tablet": random.choice(cluster.rest.tablets(table))["id"]}
    assert cluster.rest.ended(cluster.rest.post("/v1/admin/procedures", order)["id"])["step"] == "done"


def disturb(cluster, victim):
    """Cuts a link or ends a process, for some seconds."""
    if victim in cluster.links:
        with victim.cut():
            time.sleep(random.choice([0.2, 2, 7]))
    else:
        random.choice([victim.kill, victim.kill, victim.stop])()
        time.sleep(random.uniform(0, 4))
        victim.start()
    cluster.recover()


def reshape(cluster):
    first, *others = (tablet["id"] for tablet in cluster.rest.tablets("public.checking"))
    order = {"procedure": "merge", "lower": first, "upper": others[0]} if others else {"procedure": "split", "tablet": first}
    assert cluster.rest.ended(cluster.rest.post("/v1/admin/procedures", order)["id"])["step"] == "done"


@contextmanager
def transfers(gateways):
    """Runs writers and readers. Yields the acknowledged transfers and the totals that were read."""
    stop, acknowledged, totals, numbers = threading.Event(), [], [], itertools.count()

    def write(sql):
        (first, second), number = random.sample(range(0, 5000, 250), 2), next(numbers)
        statements = f"""update checking set cents = cents - 1 where id in ({first}, {second});
                         update savings set cents = cents + 2 where id = {first}; insert into receipts values ({number})"""
        sql.execute(random.choice([statements, f"begin; {statements}; commit"]))
        acknowledged.append(number)

    def read(sql):
        totals.append(value(sql, TOTAL))
        totals.append(value(sql, "select sum(cents) % 2 from checking"))
        sql.execute("begin read only")
        totals.append(value(sql, "select sum(cents) from checking") + 2 * value(sql, "select count(*) from receipts"))

    def client(work, gateway):
        while not stop.is_set():
            try:
                with connect(gateway) as sql:
                    work(sql)
            except psycopg.OperationalError:
                time.sleep(0.05)

    with ThreadPoolExecutor(6) as pool:
        clients = [pool.submit(client, work, gateway) for work in (write, write, read) for gateway in gateways]
        try:
            yield acknowledged, totals
        finally:
            stop.set()
        for finished in clients:
            finished.result()


@pytest.mark.long
def test_the_sum_holds_in_every_read_view_version_and_backup(cluster, sql, tmp_path):
    def check_backup():
        location, dataset = (tmp_path / "backups").as_uri(), f"restored{len(faults)}"
        admin(cluster, "backup", "create", location)
        for table in ("checking", "savings"):
            admin(cluster, "restore", location, f"{dataset}.{table}", "--table", f"public.{table}")
        with connect(cluster.gateway) as last:
            assert value(last, TOTAL.replace("from ", f"from {dataset}.")) == 0 < value(last, f"select sum(cents) from {dataset}.savings")
            last.execute(f"drop table {dataset}.checking, {dataset}.savings")

    def advance():
        now, goal = time.time(), (len(acknowledged) + 10, len(totals) + 6)
        wait_for("commits, reads and versions", lambda: len(acknowledged) > goal[0] and len(totals) > goal[1] and view.time() > now, 180)

    for table in ("checking", "savings"):
        sql.execute(f"create table {table} (id bigint primary key, cents bigint, filler text)")
        sql.execute(f"insert into {table} select g, 0, md5(g::text) from generate_series(0, 5000) g")
    sql.execute(f"create table receipts (id bigint primary key); create materialized view total as {TOTAL}")
    gateways, faults = [cluster.gateway, cluster.second], []
    # An updater that reads one of the tables proposes cuts for both.
    sql.execute("create materialized view saved as select sum(cents) as cents from savings")
    updater = [os.environ["STELE"], "updater", "--watch", "--table=public.saved", "--masters", cluster.masters[0].address]
    with (
        processes.Process(updater, tmp_path / "updater.log"),
        Subscriber([gateway.rest for gateway in gateways], "public.total") as view,
        transfers(gateways) as (acknowledged, totals),
    ):
        sql.execute("alter materialized view saved set (runner = pod)")
        reshape(cluster)
        advance()
        check_backup()
        end = time.monotonic() + FAULT_SECONDS
        while time.monotonic() < end:
            for victims in (cluster.links, gateways, cluster.servers, [*cluster.servers, *cluster.masters]):
                faults.append(random.choice(victims))
                disturb(cluster, faults[-1])
                advance()
                reshape(cluster)
                move(cluster, random.choice(["public.checking", "public.savings", "system.commits"]))
            check_backup()
    assert set(totals) == {int(row["cents"]) for _, _, rows in view.marks for row in rows} == {0}
    with connect(cluster.gateway) as last:
        assert set(acknowledged) <= {number for (number,) in last.execute("select id from receipts")}
    print(f"{len(acknowledged)} commits, {len(totals)} reads, {len(view.marks)} versions, {len(faults)} faults")

"""The binlog stream: DDL, compression, savepoints, XA, GTIDs, lost history, and events that stop the source."""

import struct
import time
import zlib
from contextlib import contextmanager

import pytest
from harness.rest import wait_for
from kit.mysql_server import execute
from kit.sources import deploy, seconds_of

long = pytest.mark.long


@contextmanager
def paused(source):
    source.request("pause")
    source.wait_for_state("paused")
    yield
    source.request("resume")
    source.wait_until("the resume", lambda status: status["state"] != "paused" or status["error"])


def recover(source, verify, error):
    source.wait_until(error, lambda status: status["state"] in ("paused", "failing") and error in status["error"])
    source.request("resnapshot")
    source.wait_for_state("streaming")
    verify(copied=True)


def last_log(db):
    return db.sql("show binary logs")[-1]["Log_name"]


def logged_events(db):
    return " ".join(f"{event['Event_type']} {event['Info']}" for event in db.sql(f"show binlog events in '{last_log(db)}'"))


def purge(db):
    db.sql("flush binary logs")
    wait_for("the purge", lambda: len(db.sql(f"purge binary logs to '{last_log(db)}'; show binary logs")) == 1)


def test_changes_truncates_and_added_columns(db, verify):
    db.sql("update t set v = repeat('x', 100000); update t set n = 5; update t set id = id + 1 order by id desc")
    db.sql("update t set v = null where id = 2; replace into t values (4, 4, 'd'), (4, 5, 'e'), (5, 5, ''); delete from t where id = 5")
    verify()
    db.sql(f"use mysql; /* comment */ truncate `{db.name}`.t; use {db.name}; insert into t values (9, 9, 'z')")
    db.sql("create table other as select * from t; truncate other; create index i on t (n); optimize table t; flush binary logs")
    db.sql("alter table t add c int after id, add index (c); insert into t values (10, 1, 2, 'y')")
    verify()


@long
def test_ddl_that_changes_rows_copies_the_table_again(db, source, verify):
    for ddl in [
        "alter table t add constant int default 7",
        "alter table t add volatile timestamp(6) default now(6); alter table t modify volatile text",
        "alter table t add hidden int default 3; alter table t alter hidden set default null",
        "alter table t drop n; alter table t add n int",
        "create table copy like t; insert into copy (id) values (5), (6), (7); rename table t to previous, copy to t",
        "alter table t partition by hash (id) partitions 2; alter table t truncate partition p0",
    ]:
        with paused(source):
            db.sql(f"update t set n = id; {ddl}; update t set v = 'after' limit 1")
        verify(copied=True)
    db.sql("update t set id = id + 11")
    verify()
    db.sql("drop table t")
    source.wait_for_state("paused", "does not exist")
    assert len(source.stele.rest.sql(f"select id from {db.name}.t")) == 2


@long
def test_compression_and_checksums(db, verify, set_global):
    for checksum in ["NONE", "CRC32"]:
        set_global(binlog_checksum=checksum, **{"log_bin_compress" if db.server.is_mariadb else "binlog_transaction_compression": 1})
        db.sql(f"truncate /* {'x' * 500} */ t; begin; insert into t values (1, 1, repeat('a', 9000)), (2, 2, repeat('b', 9000)); commit")
        db.sql("update t set n = 7; delete from t where id = 1")
        assert "compress" in logged_events(db)
        verify()


def test_savepoints_and_rollbacks(db, verify):
    db.sql("create table plain (n int) engine = MyISAM")
    db.sql("""begin; insert into plain values (1); update t set n = 3; savepoint a; insert into t values (3, 3, 'kept');
        savepoint b; delete from t; savepoint c; insert into t values (4, 4, 'undone'); rollback to B; update t set n = n + 1; commit""")
    # MySQL removes these undone rows before it logs the transaction.
    assert ("ROLLBACK TO" if db.server.is_mariadb else "SAVEPOINT") in logged_events(db)
    db.sql("begin; insert into plain values (2); delete from t; rollback")
    verify()


@long
def test_xa_transactions_appear_at_their_commit(db, source, verify):
    with db.connect() as first, db.connect() as second:
        execute(first, "xa start 'a'; update t set n = 10 where id = 1; xa end 'a'; xa prepare 'a'")
        execute(second, "xa start 'b', 'c', 7; delete from t where id = 2; xa end 'b', 'c', 7; xa prepare 'b', 'c', 7")
        db.sql("xa start 'd'; insert into t values (3, 3, 'c'); xa end 'd'; xa commit 'd' one phase; flush binary logs")
        verify()
        with paused(source):
            execute(first, "xa commit 'a'")
            execute(second, "xa rollback 'b', 'c', 7")
        verify()
        assert "restart=" not in source.status()["position"]

        execute(first, "xa start 'old'; update t set n = 11; xa end 'old'; xa prepare 'old'")
        source.request("resnapshot")
        source.wait_until("a snapshot", lambda status: status["snapshots"] == 2)
        verify(copied=True)
        execute(first, "xa commit 'old'")
        verify(copied=True)


@long
def test_an_xa_transaction_above_the_memory_limit_copies_the_table_again(db, verify):
    changes = "update t set v = repeat('x', 3000000); " + "update t set n = n + 1; " * 6 + "update t set v = 'small'"
    db.sql(f"xa start 'large'; {changes}; xa end 'large'; xa prepare 'large'; xa commit 'large'")
    verify(copied=True)


@long
def test_gtid_domains_tags_and_gaps(db, source, verify):
    if not db.server.is_mariadb and db.server.version < (8, 3):
        pytest.skip("tagged GTIDs need MySQL 8.3")
    for n in [9, 3]:
        mysql = ["gtid_next = 'automatic:tagged'", f"gtid_next = 'aaaaaaaa-0000-0000-0000-000000000000:{n}'"]
        with paused(source):
            for setting in [f"gtid_domain_id = {n}", f"server_id = {n}"] if db.server.is_mariadb else mysql:
                db.sql(f"set {setting}; update t set id = id + 10")
        verify()
    assert ("9-1-1" if db.server.is_mariadb else ":tagged:1-2") in source.status()["position"]


@long
def test_a_session_clock_does_not_move_the_watermark(db, source, verify):
    db.sql(f"set timestamp = {int(time.time()) + 86400}; update t set n = 0")
    verify()
    assert seconds_of(source.status()["complete_until"]) <= time.time()


@long
def test_an_idle_source_survives_a_purge_and_lost_history_takes_a_snapshot(db, source, verify):
    db.sql("create table other (n int); insert into other values (1)")
    source.catch_up()
    with paused(source):
        purge(db)
    verify()
    with paused(source):
        db.sql("delete from t where id = 1")
        purge(db)
    verify(copied=True)
    # After the second reset, the server again has every GTID of the position.
    for transactions in [1, 5]:
        with paused(source):
            db.sql("do sleep(1); " + ("reset master" if db.server.is_mariadb or db.server.version < (8, 2) else "reset binary logs and gtids"))
            db.sql("update t set id = id + 1;" * transactions)
        verify(copied=True)


@long
def test_incomplete_events_stop_the_source(db, source, verify, set_global):
    for name, value in [("binlog_format", "statement"), ("binlog_row_image", "minimal"), ("binlog_row_image", "noblob")]:
        db.sql(f"set {name} = {value}; update t set n = n + 1")
        recover(source, verify, name)
    set_global(binlog_row_metadata="MINIMAL")
    db.sql("update t set n = 0")
    set_global(binlog_row_metadata="FULL")
    recover(source, verify, "binlog_row_metadata")


@long
@pytest.mark.parametrize("damage", ["type 120", "wrong checksum"])
def test_an_unknown_or_damaged_event_stops_the_source(db, source, verify, damage):
    with paused(source):
        db.sql("flush binary logs; insert into t values (3, 3, 'c')")
        file = db.server.folder / "data" / last_log(db)
        events = db.sql(f"flush binary logs; show binlog events in '{file.name}'")
        ((start, end),) = [(event["Pos"], event["End_log_pos"]) for event in events if event["Event_type"].startswith("Write_rows")]
        log = bytearray(file.read_bytes())
        if damage == "type 120":
            log[start + 4] = 120
            log[end - 4 : end] = struct.pack("<I", zlib.crc32(log[start : end - 4]))
        else:
            log[end - 5] ^= 1
        file.write_bytes(log)
    recover(source, verify, damage)


def test_a_url_with_another_database_copies_the_table_again(stele, server, db, source):
    other = server.create_database()
    other.sql("create table t (id int primary key, n int, v longtext); insert into t values (1, 7, 'x'), (3, 8, 'y')")
    deploy(stele, db.name, other.url, [{"from": "t", "key": [{"id": "int64"}]}])
    wait_for("the other rows", lambda: source.rows("t") == other.sql("select * from t order by id"))

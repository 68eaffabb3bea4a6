"""The tables of a source are independent, and its status says which of them advance."""

import random
from contextlib import contextmanager

import pytest
from harness.rest import wait_for
from kit import postgres_server
from kit.sources import apply, deploy, pod, query
from kit.workload import SEED, repeating

TABLES = [{"from": name, "key": [{"id": "int64"}], "columns": {"n": "int64"}} for name in "ab"]
CREATE = "".join(f"create table {name} (id int primary key, n int); insert into {name} values (1, 1);" for name in "ab")


def scan(source, table):
    return query(source.stele.rest, f"select id, n from {source.name}.{table} order by id")


def expect_b_to_advance(source, db):
    db.sql("update b set n = n + 1")
    wait_for("the other table", lambda: scan(source, "b") == db.sql("select id, n from b order by id"))


def attention(stele):
    return {item["kind"]: item for item in stele.rest.get("/v1/admin/overview")["attention"]}


@contextmanager
def locked(db, table):
    """A lock that lets no copy read. It takes a transaction id, so a new snapshot waits for it too."""
    with db.connect() as holder, holder.transaction():
        holder.execute(f"lock table {table} in access exclusive mode")
        yield


def test_a_dropped_column_stops_only_its_table(stele, db):
    db.sql(CREATE)
    source = deploy(stele, db.name, db.url, TABLES)
    source.catch_up()
    db.sql("alter table a drop n; insert into a values (2); insert into b values (2, 2)")
    source.wait_for_table("a", "stopped", "remove 'n' from the source file")
    expect_b_to_advance(source, db)
    status = source.wait_for_state("failing", "visible only in part")
    assert status["table_states"][1]["lag_ms"] < status["table_states"][0]["lag_ms"] == status["lag_ms"]
    assert scan(source, "a") == [{"id": 1, "n": 1}]
    assert "stopped" in stele.cli("source", "list", db.name)
    assert wait_for("the overview", lambda: attention(stele).get("stopped_table"))["table"] == f"{db.name}.a"
    assert query(stele.rest, "select table_state from system.connectors order by table_name")[0] == {"table_state": "stopped"}

    deploy(stele, db.name, db.url, [TABLES[0] | {"columns": {}}, TABLES[1]])
    assert source.rows("a", "id") == [{"id": 1}, {"id": 2}]
    assert source.status()["failures"] == 0


@pytest.mark.long
def test_a_drop_that_is_streamed_before_it_is_visible_changes_no_row(stele):
    with postgres_server.started("synchronous_standby_names=absent", "synchronous_commit=local") as server:
        db = server.create_database()
        db.sql(CREATE)
        source = deploy(stele, db.name, db.url, TABLES)
        source.catch_up()
        with db.connect() as waiting:
            waiting.pgconn.send_query(b"set synchronous_commit = on; alter table a drop n; update a set id = 1; insert into a values (2)")
            source.wait_until("the transaction", lambda status: "long transaction" in str(status["detail"]))
            db.sql(f"select pg_terminate_backend({waiting.info.backend_pid})")
            waiting.close()
        source.wait_for_table("a", "stopped", "remove 'n' from the source file")
        expect_b_to_advance(source, db)
        assert scan(source, "a") == [{"id": 1, "n": 1}]


@pytest.mark.long
def test_a_table_serves_its_old_rows_while_its_copy_waits(stele, db):
    db.sql(CREATE)
    source = deploy(stele, db.name, db.url, TABLES)
    source.catch_up()
    with locked(db, "a"):
        source.request(f"resnapshot?table={db.name}.a")
        source.wait_until("the copy", lambda status: status["state"] == "snapshotting" and f"copying {db.name}.a" in str(status["detail"]))
        expect_b_to_advance(source, db)
        assert scan(source, "a") == [{"id": 1, "n": 1}]
    db.sql("update a set n = 5; update b set n = n + 1")
    assert (source.rows("a"), source.rows("b")) == (db.sql("table a"), db.sql("table b"))


@pytest.mark.long
def test_lookups_never_miss_during_a_copy(stele, db):
    db.sql(f"{CREATE} insert into a select n, n from generate_series(2, 100000) n")
    source = deploy(stele, db.name, db.url, TABLES)
    source.catch_up()
    source.request(f"resnapshot?table={db.name}.a")
    lookups = 0
    while (status := source.status())["snapshots"] < 2 or status["state"] != "streaming":
        assert stele.rest.get(f"/v1/tables/{db.name}.a/row?id=99999")["n"] == 99999
        assert query(stele.rest, f"select n from {db.name}.a where id = 100000") == [{"n": 100000}]
        lookups += 1
    assert lookups > 1


@pytest.mark.long
def test_a_missing_table_returns_by_itself_and_is_erased_meanwhile(stele, db):
    db.sql(f"{CREATE} insert into a values (2, 2)")
    source = deploy(stele, db.name, db.url, [TABLES[0] | {"subject": {"column": "n", "kind": db.name}}, TABLES[1]])
    source.catch_up()
    db.sql("alter table a rename to away")
    source.wait_for_table("a", "stopped", "does not exist")
    expect_b_to_advance(source, db)
    erasure = stele.rest.post("/v1/privacy/erasures", {"subjects": ["1"], "kind": db.name})["id"]
    wait_for("the purge", lambda: stele.rest.get(f"/v1/privacy/erasures/{erasure}")["state"] in ("purging", "done"))
    assert scan(source, "a") == [{"id": 2, "n": 2}]
    db.sql("insert into away values (3, 3); alter table away rename to a")
    source.wait_for_table("a", "following")
    assert source.rows("a", "id") == [{"id": 2}, {"id": 3}]


@pytest.mark.long
def test_a_stopped_table_holds_its_windows_open_and_no_log(stele, db):
    db.sql(CREATE)
    source = deploy(stele, db.name, db.url, TABLES)
    source.catch_up()
    db.sql("alter table a drop n")
    frozen = source.wait_for_table("a", "stopped")["complete_until"]
    expect_b_to_advance(source, db)
    [end] = db.sql("select pg_current_wal_lsn() as lsn")
    advanced = f"select 1 from pg_replication_slots where database = current_database() and confirmed_flush_lsn >= '{end['lsn']}'"
    wait_for("the slot to advance", lambda: db.sql(advanced))
    assert source.status()["complete_until"] == frozen


@pytest.mark.long
def test_new_columns_pause_keeps_all_tables_together(stele, db):
    db.sql(CREATE)
    source = deploy(stele, db.name, db.url, TABLES, new_columns="pause")
    source.catch_up()
    db.sql("alter table a add v text; update a set n = 2; update b set n = 2")
    source.wait_for_state("paused", "undeclared column 'v'")
    assert scan(source, "b") == [{"id": 1, "n": 1}]
    deploy(stele, db.name, db.url, [TABLES[0] | {"exclude": ["v"]}, TABLES[1]], new_columns="pause")
    assert source.rows("b") == [{"id": 1, "n": 2}] and source.status()["snapshots"] == 1


@pytest.mark.long
def test_tables_join_exactly_under_writes_and_kills(cluster, db):
    """Key changes with values that the log omits go wrong if any change is applied twice."""
    rng = random.Random(SEED)
    for name in "ab":
        db.sql(f"""create table {name} (id int primary key, n int, big text); alter table {name} alter big set storage external;
            insert into {name} select n, 0, repeat(md5(n::text), 100) from generate_series(1, 40) n""")
    source = deploy(cluster, db.name, db.url, TABLES, runner="pod")

    def change():
        (x, y), name = rng.sample(range(1, 41), 2), rng.choice("ab")
        swap = ";".join(f"update {name} set id = {new} where id = {old}" for old, new in ((x, 0), (y, x), (0, y)))
        db.sql(f"{swap}; update a set n = n + 1 where id = {x}; update b set n = n - 1 where id = {y}")

    total = f"select (select sum(n) from {db.name}.a) + (select sum(n) from {db.name}.b) as n"
    with pod(cluster) as worker:
        source.catch_up()
        with repeating(change):
            for turn in range(6):
                source.request(f"resnapshot?table={db.name}.{'ab'[turn % 2]}")
                if turn % 3 == 2:
                    source.wait_until("the copy", lambda status: status["state"] != "starting")
                    worker.kill()
                    worker.start()
                source.catch_up()
                assert query(cluster.rest, total) == [{"n": 0}]
        for name in "ab":
            assert source.rows(name, "id, n, md5(big) as big") == db.sql(f"select id, n, md5(big) as big from {name} order by id")


@pytest.mark.long
def test_a_source_that_fails_at_one_change_stays_failing(stele, db):
    """Each attempt connects, and loses its connection inside the same transaction."""
    db.sql(CREATE)
    source = deploy(stele, db.name, db.url, TABLES)
    source.catch_up()
    with db.connect() as killer:
        kill = "select pg_terminate_backend(active_pid) from pg_replication_slots where database = current_database() and active"
        db.sql("insert into a select n, n from generate_series(2, 1000000) n")
        with repeating(lambda: killer.execute(kill)):
            first = source.wait_until("a lasting error", lambda status: (status["failing_ms"] or 0) > 3000)
            later = source.wait_until("more attempts", lambda status: status["failures"] > first["failures"] + 1)
    assert later["state"] == "failing" and later["failing_ms"] > first["failing_ms"]
    source.catch_up(600)


@pytest.mark.long
def test_the_retained_log_is_shown_and_bounded_while_the_source_is_paused(stele, db):
    db.sql(CREATE)
    source = deploy(stele, db.name, db.url, TABLES, max_retained_log="64MiB")
    source.catch_up()
    source.request("pause")
    source.wait_for_state("paused")

    def write_log(mebibytes):
        db.sql(f"select pg_logical_emit_message(true, 'filler', repeat('x', 1 << 20)) from generate_series(1, {mebibytes})")

    write_log(36)
    source.wait_until("the warning", lambda status: "MiB of log" in str(status["warnings"]))
    assert stele.rest.metric("stele_connector_retained_log_bytes") > 32 << 20
    wait_for("the overview", lambda: "retained_log" in attention(stele))
    write_log(36)
    wait_for("the slot to go", lambda: not db.sql("select 1 from pg_replication_slots where database = current_database()"))
    wait_for("the note", lambda: "slot was dropped for max_retained_log" in stele.cli("source", "list"))
    wait_for("the pending copy", lambda: "keep their old rows" in str(attention(stele)["released_log"]))
    db.sql("update a set n = 2")
    source.request("resume")
    assert source.rows("a") == [{"id": 1, "n": 2}]
    assert "keep their old rows" not in str(attention(stele).get("released_log"))
    assert source.wait_until("a measurement", lambda status: status.get("retained_log"))["retained_log"]["releases"] == 1


@pytest.mark.long
def test_waiting_for_a_derived_table_ignores_a_stopped_neighbour(stele, db):
    db.sql(CREATE)
    source, name = deploy(stele, db.name, db.url, TABLES), f"{db.name}.total"
    source.catch_up()
    sql = f"select 1 as id, sum(n) as n from {db.name}.b"
    apply(stele, {"derived/total.yaml": {"name": name, "strategy": "replace", "key": {"unique": ["id"]}, "sql": sql}})
    db.sql("alter table a drop n")
    source.wait_for_table("a", "stopped")
    db.sql("update b set n = 9")
    stele.cli("derived", "status", "--wait", name)
    assert query(stele.rest, f"select n from {name}") == [{"n": 9}]

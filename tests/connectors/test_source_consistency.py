"""Exactly-once delivery, whole transactions, watermarks and fencing."""

import random
import re
import signal
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path

import pytest
from harness import processes
from harness.rest import RestError, wait_for
from kit.sources import apply, deploy, pod, query, seconds_of
from kit.workload import SEED, repeating, run_with_kills, wait_for_progress
from support.servers import Cluster

TABLE = {"from": "t", "key": [{"id": "int64"}]}


class Bank:
    """Transfers between two tables, and key changes of rows with values that the log omits."""

    QUERY = "select id, balance, md5(note) as note from {0}a union all select -id, balance, md5(note) from {0}b order by 1"

    def __init__(self, db):
        self.db, self.kill, self.start = db, db.server.kill, db.server.start
        for table in "ab":
            db.sql(f"""create table {table} (id int primary key, n int, balance int, note text);
                alter table {table} alter note set storage external;
                insert into {table} select n, n, 100, repeat(md5(n::text), 100) from generate_series(1, 50) n""")

    def deploy(self, stele):
        tables = [TABLE | {"from": table, "columns": {"balance": "int64"}, "split_at": [[25]]} for table in "ab"]
        return deploy(stele, self.db.name, self.db.url, tables, runner="pod")

    def derive_total(self, stele, **settings):
        """Deploys the sum of all balances, and returns its SQL."""
        name = self.db.name
        sql = f"select 1 as id, sum(balance) as total from (select balance from {name}.a union all select balance from {name}.b)"
        definition = {"name": f"{name}.total", "strategy": "replace", "key": {"unique": ["id"]}, "sql": sql}
        apply(stele, {"derived/total.yaml": definition | settings})
        return sql

    def step(self, rng):
        (x, y), amount = rng.sample(range(1, 51), 2), rng.randrange(100)
        swap = f"update a set id = 0 where id = {x}; update a set id = {x} where id = {y}; update a set id = {y} where id = 0"
        reload = "create temp table old as table b; truncate b; insert into b table old"
        [between] = rng.choices([swap, reload], [20, 1])
        self.db.sql(f"""update a set balance = balance - {amount} where n = {x}; {between};
            update b set balance = balance + {amount} where n = {y}""")

    def rows(self):
        return self.db.sql(self.QUERY.format(""))


@pytest.mark.long
def test_a_sum_over_transfers_is_constant_in_every_version_through_kills(cluster, db):
    bank, name = Bank(db), db.name
    source = bank.deploy(cluster)
    total, seen = bank.derive_total(cluster), set()

    def observe():
        with suppress(RestError, HTTPException):
            if published := query(cluster.rest, f"select total from {name}.total"):
                seen.update(row["total"] for row in published + query(cluster.rest, total))

    with repeating(observe):
        run_with_kills(cluster, source, bank, lambda: query(cluster.rest, bank.QUERY.format(f"{name}.")))
    assert seen == {10_000}
    # A run that had computed any other sum would have written the row again.
    [runs] = query(cluster.rest, f"select count(*) as n, sum(rows_changed) as written from system.runs where table_name = '{name}.total'")
    assert runs["n"] > 3 and runs["written"] == 1


@pytest.mark.long
def test_a_frozen_instance_is_replaced_and_changes_nothing_when_it_wakes(cluster, db):
    bank, rng = Bank(db), random.Random(SEED)
    source = bank.deploy(cluster)
    with pod(cluster, "first") as first:
        source.catch_up()
        with pod(cluster, "second"):
            with repeating(lambda: bank.step(rng)):
                wait_for_progress(source)
                first.signal(signal.SIGSTOP)
                source.wait_until("the takeover", lambda status: status["worker"] == "second")
                source.catch_up()
                first.signal(signal.SIGCONT)
                wait_for("the first instance to notice", lambda: "has ended" in first.output())
            assert source.catch_up()["snapshots"] == 1
    assert query(cluster.rest, bank.QUERY.format(f"{db.name}.")) == bank.rows()


@pytest.mark.long
def test_an_updater_reads_checkpoints_while_tablets_split(binary, db, tmp_path):
    bank, rng, name = Bank(db), random.Random(SEED), db.name
    with processes.cluster(binary, tmp_path, gateway_options=["--pod-runners", "true"]) as roles:
        cluster = Cluster(binary, tmp_path, roles)
        source = bank.deploy(cluster)
        bank.derive_total(cluster, runner="pod")
        update = ["updater", "--masters", roles.leader().address, "--table", f"{name}.total"]
        assert "awaits its snapshot" in cluster.cli(*update)
        with pod(cluster) as worker:
            snapshots = source.catch_up()["snapshots"]
            with repeating(lambda: bank.step(rng)):
                for key in (20, 10):
                    wait_for_progress(source)
                    worker.kill()
                    cluster.cli("admin", "split", str(cluster.rest.tablets(f"{name}.a")[0]["id"]), "--at", f"[{key}]")
                    cluster.cli(*update)
                    assert cluster.rest.sql(f"select total from {name}.total") == [[10_000]]
                    worker.start()
            assert source.catch_up()["snapshots"] == snapshots
        assert query(cluster.rest, bank.QUERY.format(f"{name}.")) == bank.rows()


def test_a_partial_transaction_is_invisible_and_is_rolled_back(stele, db):
    db.sql("create table t (id int primary key, n text); insert into t values (0, '0'), (-1, '0')")
    source = deploy(stele, db.name, db.url, [TABLE | {"columns": {"n": "int64"}}], on_error="stop")
    before = source.rows("t")
    db.sql("truncate t; insert into t select n, '1' from generate_series(0, 50000) n; insert into t values (-2, 'bad')")
    source.wait_for_state("paused")
    assert query(stele.rest, f"select * from {db.name}.t order by id") == before
    wait_for("the rollback", lambda: stele.rest.get(f"/v1/tables/{db.name}.t/row?id=-1"))
    assert query(stele.rest, f"select * from {db.name}.t order by id") == before


@pytest.mark.long
def test_lost_history_leads_to_a_snapshot_without_the_vanished_rows(stele, db):
    db.sql("create table t (id int primary key); insert into t values (1), (2)")
    source = deploy(stele, db.name, db.url, [TABLE])
    source.catch_up()
    source.request("pause")
    source.wait_for_state("paused")
    db.sql("update t set id = 3 where id = 1")
    drop = "select pg_drop_replication_slot(slot_name) from pg_replication_slots where database = current_database() and not active"
    wait_for("the slot to be free", lambda: db.sql(drop))
    source.request("resume")
    assert source.rows("t") == [{"id": 2}, {"id": 3}]


@pytest.mark.long
def test_a_window_closes_by_the_commit_time_of_an_idle_source(stele, db):
    db.sql("create table t (id int primary key, at timestamptz); insert into t values (1, now() - interval '1 hour')")
    [clock] = db.sql("select extract(epoch from now())::int as now")
    # The lateness makes the current window of the watermark end in a few seconds.
    closes = clock["now"] + 15
    table = TABLE | {"columns": {"at": "timestamp"}, "time_column": "at", "lateness": f"{closes % 3600}s"}
    source, end, name = deploy(stele, db.name, db.url, [table]), closes - closes % 3600, f"{db.name}.hourly"
    source.catch_up()
    source.request("pause")
    if seconds_of(source.wait_for_state("paused")["complete_until"]) >= closes:
        pytest.skip("the source took too long to start")
    sql = f"select date_trunc('hour', at) as hour, count(*) as n from {db.name}.t group by 1"
    definition = {"name": name, "strategy": "replace", "window": {"every": "hour"}, "time_column": "hour", "key": {"unique": ["hour"]}}
    apply(stele, {"derived/hourly.yaml": definition | {"sql": sql}})
    db.sql(f"insert into t values (2, to_timestamp({end - 1})); select pg_sleep_until(to_timestamp({closes + 2}))")
    assert query(stele.rest, f"select * from {name}") == []
    source.request("resume")
    wait_for("the window", lambda: query(stele.rest, f"select n from {name}") == [{"n": 2}])


@pytest.mark.long
def test_an_interrupted_snapshot_resumes_under_writes(cluster, db):
    rows, rng = 200_000, random.Random(SEED)
    # Chunks are cut by the table's size on disk.
    db.sql("create table t (id int primary key, n int) with (fillfactor = 10)")
    db.sql(f"insert into t select n, n from generate_series(1, {rows}) n; analyze t")
    source = deploy(cluster, db.name, db.url, [TABLE], runner="pod", snapshot_parallelism=1)
    changes = ["update t set n = null", "update t set id = -id", "delete from t"]
    with pod(cluster) as worker:
        with repeating(lambda: db.sql(f"{rng.choice(changes)} where id = {rng.randrange(rows)}")):
            source.wait_until("a chunk", lambda status: status["rows"])
            worker.kill()
            worker.start()
            assert source.catch_up(600)["snapshots"] == 1
        assert "taking a snapshot" in worker.output() and source.status()["rows"] < 1.2 * rows
        sums = "count(*) as c, sum(id) as i, sum(n) as n"
        assert source.rows("t", sums) == db.sql(f"select {sums} from t")


@pytest.mark.long
def test_memory_is_bounded_with_a_transaction_of_five_million_rows(cluster, db):
    db.sql("create table t (id int primary key, v text)")
    source = deploy(cluster, db.name, db.url, [TABLE], runner="pod")
    with pod(cluster) as worker:
        source.catch_up()
        db.sql("insert into t select n, md5(n::text) from generate_series(1, 5000000) n")
        source.catch_up(1800)
        peak = int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{worker.pid}/status").read_text())[0])
        print(f"peak memory of the connector: {peak >> 10} MiB")
        assert peak < 200 << 10
        assert source.rows("t", "count(*) as n") == [{"n": 5_000_000}]

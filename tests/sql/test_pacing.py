"""The cost of views follows the load: paced rounds, target lags, and gateways that share the tables."""

import os
import time

import psycopg
import pytest
from harness import processes
from harness.rest import wait_for
from harness.transfers import DIAMOND, Bank, execute

pytestmark = pytest.mark.skipif("STELE" not in os.environ, reason="needs the path of a stele binary in STELE")


@pytest.fixture
def server(tmp_path):
    with processes.up(os.environ["STELE"], tmp_path, *processes.FREE_PG_PORT) as process:
        yield process


def test_a_table_and_its_ancestors_rest_until_someone_needs_them(server):
    with psycopg.connect(host="127.0.0.1", port=server.pg_port, user="stele", autocommit=True) as sql:

        def total(view):
            return sql.execute(f"select sum(n) from {view}").fetchone()[0]

        def write():
            sql.execute("insert into events (n) values (1)")
            sql.execute("refresh materialized view eager")

        sql.execute("create table events (id bigserial primary key, n bigint); insert into events (n) values (1)")
        sql.execute("create materialized view eager as select sum(n) as n from events")
        sql.execute("create materialized view middle as select id % 2 as k, sum(n) as n from events group by 1")
        sql.execute("create materialized view lazy with (target_lag = '1 hour') as select sum(n) as n from middle")
        write()
        time.sleep(1)
        assert [total(view) for view in ("eager", "middle", "lazy")] == [2, 1, 1]
        sql.execute("refresh materialized view lazy")
        assert total("lazy") == 2
        write()
        sql.execute("set stele.cut = fresh")
        assert total("lazy") == 3
        sql.execute("reset stele.cut")
        sql.execute("create materialized view reader as select sum(n) as n from middle")
        write()
        wait_for("the strict reader", lambda: total("reader") == 4, 60)
        assert total("lazy") == 3
        sql.execute("alter materialized view lazy set (target_lag = '2s')")
        write()
        wait_for("the shorter lag", lambda: total("lazy") == 5, 60)


def test_a_stream_gets_fewer_rounds_than_it_has_writes(server):
    bank, began = Bank(server.rest, [DIAMOND]), time.monotonic()
    with bank.streaming(200):
        time.sleep(6)
    runs = server.rest.sql("select count(*) from system.runs where table_name = 'public.credits'")[0][0]
    assert runs <= 10 + 3 * (time.monotonic() - began)


def test_a_new_gateway_takes_over_busy_tables(tmp_path):
    binary = os.environ["STELE"]
    with processes.cluster(binary, tmp_path, master_count=1) as cluster:
        bank, masters = Bank(cluster.rest, [DIAMOND]), ",".join(master.address for master in cluster.masters)
        # On a busy machine, the pacer stretches a round to many seconds. A gateway may get only one run of each round.
        busy = "select runner from system.runs where status in ('published', 'unchanged') group by 1 having count(*) > 4"
        with bank.streaming(40):
            wait_for("a busy gateway", lambda: cluster.rest.sql(busy))
            with processes.Process([binary, "gateway", "--masters", masters], tmp_path / "second.log"):
                wait_for("two busy gateways", lambda: len(cluster.rest.sql(busy)) == 2)
        execute(cluster.rest, "refresh materialized view total")
        assert cluster.rest.sql("select cents::bigint from public.total") == [[0]]

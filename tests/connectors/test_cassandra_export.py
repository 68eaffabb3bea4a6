"""The target for ScyllaDB and Cassandra, against Cassandra."""

import re
from datetime import date, datetime
from decimal import Decimal
from uuid import UUID

import pytest
from harness.rest import wait_for
from kit import cassandra_server
from kit import target_checks as checks
from kit.daemon import certificates
from kit.exports import Exported, check_lifecycle, numbered, run_with_kills
from kit.sources import secret

pytestmark = pytest.mark.long
PASSWORD = "dummy-secret"


@pytest.fixture(scope="module")
def cassandra(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("cassandra")
    with cassandra_server.started(folder, certificates(binary, folder)) as server:
        server.cql(f"create role stele with login = true and password = '{PASSWORD}'")
        yield server


def login(stele, server, **settings):
    return checks.Login(server, url=server.url.replace("//", "//stele@"), password=secret(stele, "cassandra", PASSWORD), **settings)


@pytest.fixture
def target(stele, cassandra):
    return login(stele, cassandra)


@pytest.mark.short
def test_all_types_arrive(stele, cassandra, target):
    checks.export_samples(stele, "ctypes", target.connection())
    native = {"endless": float("-inf"), "at": -1, "day": date(1, 2, 3), "raw": b"\0\xff"}
    native |= {"money": Decimal(checks.VALUES["money"]), "uid": UUID(checks.VALUES["uid"])}
    for key in (1, 2):
        assert cassandra.cql("select * from ctypes where id = %s", key) == [checks.VALUES | checks.AS_JSON | native | {"id": key}]


@pytest.mark.parametrize("check", [check_lifecycle, checks.check_takeover])
def test_delivery(stele, target, tmp_path, check):
    check(stele, tmp_path, target, f"c{check.__name__}")


def test_replayed_batches_lose_no_row(stele, cassandra, target, tmp_path):
    def save_marker():
        [saved] = cassandra.cql("select checkpoint from stele_exports where name = 'creplay'")
        return lambda: cassandra.cql("update stele_exports set checkpoint = %s where name = 'creplay' if exists", saved["checkpoint"])

    checks.check_replay(Exported(stele, tmp_path, target, "creplay"), save_marker)


def test_only_a_cleared_column_gets_a_tombstone(stele, cassandra, target, tmp_path):
    def tombstones(key):
        trace = cassandra.session.execute(f"select * from cnulls where id = {key}", trace=True).get_query_trace(60)
        return re.findall(r"(\d+) tombstone cells", " ".join(event.description for event in trace.events))

    export = Exported(stele, tmp_path, target, "cnulls")
    export.put([{"id": 1, "n": 1}, {"id": 2, "n": 2, "note": "cleared"}])
    export.settle()
    written = cassandra.cql("select writetime(n) from cnulls where id = 2")
    export.put([{"id": 1, "n": 10}, {"id": 2, "n": 2}, {"id": 3}])
    export.settle()
    assert cassandra.cql("select writetime(n) from cnulls where id = 2") == written
    assert [wait_for("the trace", lambda key=key: tombstones(key)) for key in (1, 2, 3)] == [["0"], ["1"], ["0"]]


def test_options_choose_the_keyspace_the_partition_key_and_native_types(stele, cassandra, target):
    options = {"replication_factor": 1, "partition_columns": 2, "timestamps": "native", "lists": "native", "datacenter": "datacenter1"}
    connection = target.connection() | {"url": f"scylla://stele@127.0.0.1:{cassandra.port}/fresh", "options": options}
    prices = ["0.00", "1.27", "1.28", "-1.28", "-1.29"]
    sql = f"""select cast(p as decimal(9, 2)) as price, '' as shop, timestamp '2020-01-02 03:04:05.678' as t, [1, 2] as items
        from (values {", ".join(f"('{price}')" for price in prices)}) v(p)"""
    checks.wait_for_rows(checks.export_query(stele, "cnative", connection, sql, ["price", "shop", "t"]), len(prices))
    for price in prices:
        found = cassandra.cql(f"select t, items from fresh.cnative where price = {price} and shop = ''")
        assert found == [{"t": datetime.fromisoformat("2020-01-02T03:04:05.678"), "items": [1, 2]}]


def test_refused_rows_become_dead_letters_and_return_whole(stele, cassandra, tmp_path):
    target = login(stele, cassandra, options={"lists": "native"})
    export = Exported(stele, tmp_path, target, "crefused", sql="select note as id, [n] as items, 7 as fixed from crefused.input")
    export.put([{"id": 1, "n": 1, "note": "a"}, {"id": 2, "n": 1, "note": ""}, {"id": 3, "n": 1}])
    whole = [{"id": "a", "items": [1], "fixed": 7}]
    for n, rows in [(1, whole), (None, []), (1, whole)]:
        export.put([{"id": 1, "n": n, "note": "a"}])
        export.connector.wait_until(f"{rows}", lambda _, rows=rows: cassandra.rows("crefused") == rows)
    reasons = " ".join(letter["reason"] for letter in export.connector.dead_letters())
    assert all(reason in reasons for reason in ("cannot be empty", "cannot be null", "null element")), reasons


def test_existing_and_dropped_tables(stele, cassandra, target, tmp_path):
    cassandra.cql("create table cdropped (id bigint primary key, n int)")
    cassandra.cql("insert into cdropped (id) values (99)")
    export = Exported(stele, tmp_path, target, "cdropped")
    export.put(numbered(range(3)))
    export.wait_state("paused", "has data")
    export.deploy(overwrite=True)
    export.wait_state("paused", "the column n as int, but the export needs bigint")
    assert cassandra.rows("cdropped") == [{"id": 99, "n": None}]
    cassandra.cql("drop table cdropped")
    export.connector.request("resume")
    export.wait_state("streaming")
    export.settle()
    cassandra.cql("drop table cdropped")
    export.wait_equal()
    export.deploy("select id, n from cdropped.input")
    export.wait_equal()


def test_passwords_and_tls(stele, cassandra, tmp_path):
    checks.check_login(stele, tmp_path, login(stele, cassandra, tls=checks.mutual_tls(stele, cassandra.folder)), "clogin", "incorrect")


def test_invalid_settings_are_refused(stele, cassandra):
    checks.check_refused(stele, cassandra.url.removesuffix("serving"), "a", "needs a keyspace")
    checks.check_refused(stele, cassandra.url, "stele_exports", "cannot name the table")
    checks.check_refused(stele, f"{cassandra.url}?concurrency=0", "a", "from 1 to 1024")


@pytest.mark.parametrize("check", [run_with_kills, checks.check_frozen_writer])
def test_faults(cluster, cassandra, tmp_path, check):
    check(cluster, tmp_path, login(cluster, cassandra), f"c{check.__name__}")

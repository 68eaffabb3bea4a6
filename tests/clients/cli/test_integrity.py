"""Damaged objects fail on every protocol and show in the status. Orphaned SSTables go, and nothing that is in use does."""

import json
import os
import subprocess
import time

import grpc
import psycopg
import pytest
from adbc_driver_flightsql import dbapi
from google.cloud.bigtable_v2.types import ReadRowsRequest
from harness.rest import RestError, wait_for
from support import servers
from support.metrics import V1_HEADERS, Metrics, encode_query, snappy

TABLE = "raw.files"
ROWS = 200


@pytest.fixture
def server(binary, tmp_path):
    with servers.up(binary, tmp_path) as started:
        yield started


def load(server, table=TABLE, rows=ROWS, **spec):
    if table not in [known["name"] for known in server.rest.get("/v1/tables")["tables"]]:
        server.rest.post("/v1/tables", {"name": table, "key": [{"id": "int64"}], "columns": {"body": "string"}, **spec})
    server.rest.ingest(table, ({"id": n, "body": os.urandom(500).hex()} for n in range(rows)))
    server.cli("admin", "compact", table)


def sstables(server, tablet):
    return {path for path in (server.folder / f"data/bucket/tablets/{tablet}/sst").glob("*") if "#" not in path.name}


def only_sstable(server, table=TABLE):
    tablet = server.rest.tablets(table)[0]["id"]
    wait_for("the deletion of replaced SSTables", lambda: len(sstables(server, tablet)) == 1)
    return sstables(server, tablet).pop()


def restart(server, while_stopped=lambda: None):
    assert server.process.stop() == 0
    while_stopped()
    server.process.start()
    server.rest.wait_for_tablets()


def flip(path):
    content = bytearray(path.read_bytes())
    content[len(content) // 2] ^= 1
    path.write_bytes(content)


def admin(server, *words):
    done = subprocess.run([server.binary, "admin", *words, "--url", server.url], capture_output=True, text=True, timeout=120, check=False)
    return done.returncode, done.stdout + done.stderr


def damage(server):
    return [item for item in server.rest.get("/v1/admin/overview")["attention"] if item["kind"] == "damaged_table"]


def checksum(server, table):
    return server.rest.sql(f"select count(*), md5(string_agg(body, '' order by id)) from {table}")


@pytest.mark.parametrize("harm", [os.remove, pytest.param(lambda path: os.truncate(path, 100), marks=pytest.mark.long)], ids=["lost", "cut"])
def test_a_lost_sstable_is_a_server_error_on_every_protocol(server, harm):
    load(server)
    path = only_sstable(server)
    content = path.read_bytes()
    restart(server, lambda: harm(path))
    for method, route, body in [
        ("GET", f"/v1/tables/{TABLE}/row?id=5", None),
        ("GET", f"/v1/tables/{TABLE}/rows", None),
        ("POST", "/v1/rows:batchGet", {"reads": [{"table": TABLE, "keys": [{"id": 5}]}]}),
        ("POST", "/v1/sql", {"sql": f"select max(body) from {TABLE}"}),
        ("POST", "/v1/sql", {"sql": f"select body from {TABLE} where id = 5"}),
    ]:
        with pytest.raises(RestError, match="corrupt") as failure:
            server.rest.call(method, route, body)
        assert failure.value.status == 500, route
    with pytest.raises(psycopg.errors.DataCorrupted), psycopg.connect(f"postgresql://stele@127.0.0.1:{server.process.pg_port}/stele") as pg:
        pg.execute(f"select max(body) from {TABLE}")
    flight = dbapi.connect(f"grpc://{server.address}", autocommit=True)
    with flight, flight.cursor() as cursor, pytest.raises(dbapi.Error, match="DataLoss"):
        cursor.execute(f"select max(body) from {TABLE}")
        cursor.fetchall()
    with grpc.insecure_channel(server.address) as channel, pytest.raises(grpc.RpcError) as failure:
        read = channel.unary_stream("/google.bigtable.v2.Bigtable/ReadRows", ReadRowsRequest.serialize)
        list(read(ReadRowsRequest(table_name=f"projects/p/instances/i/tables/{TABLE}")))
    assert failure.value.code() == grpc.StatusCode.DATA_LOSS

    (item,) = wait_for("the damage in the status", lambda: damage(server))
    assert item["severity"] == "critical" and path.name in item["message"]
    assert admin(server, "status")[0] == 2 and server.rest.metric("stele_damaged_objects") == 1
    path.write_bytes(content)
    assert admin(server, "scrub", TABLE)[0] == 0
    wait_for("a calm status", lambda: admin(server, "status")[0] == 0)
    assert server.rest.sql(f"select count(body) from {TABLE}") == [[ROWS]]


@pytest.mark.long
def test_a_lost_sstable_is_a_server_error_for_prometheus(server):
    client, now = Metrics.create(server, "raw.samples"), int(time.time()) * 1000
    client.write([({"__name__": "load"}, [(now, 1.0)])])
    server.cli("admin", "compact", client.table)
    restart(server, only_sstable(server, client.table).unlink)
    for response in [
        client.request("GET", "/api/v1/query?query=load"),
        client.request("POST", "/api/v1/read", snappy(encode_query([("__name__", "=", "load")], 0, now)), V1_HEADERS),
    ]:
        assert response.status == 500 and "is missing" in response.text


@pytest.mark.long
def test_a_scrub_finds_what_the_cache_hides_and_a_restart_does_not_forget_it(server):
    load(server, rows=12_000)
    load(server, "raw.intact")
    assert admin(server, "scrub")[0] == 0
    assert server.rest.metric("stele_scrub_bytes_total") >= only_sstable(server).stat().st_size
    flip(only_sstable(server))
    code, output = admin(server, "scrub")
    assert code == 1 and only_sstable(server).name in output and f"were not verified: {TABLE}\n" in output
    restart(server)
    assert [item["table"] for item in wait_for("the damage in the status", lambda: damage(server))] == [TABLE]
    wait_for("the log entry", lambda: "stored data is damaged" in server.process.output())


@pytest.mark.long
def test_the_background_scrub_finds_damage_without_any_read(binary, tmp_path):
    with servers.up(binary, tmp_path, "--scrub-interval-seconds=1") as server:
        load(server)
        wait_for("a scrub", lambda: server.rest.tablets(TABLE)[0]["storage"]["scrubbed_at"])
        flip(only_sstable(server))
        assert "corrupt" in wait_for("the damage in the status", lambda: damage(server))[0]["message"]


@pytest.mark.long
def test_orphans_go_after_a_restart_and_everything_in_use_stays(server):
    expected = {}
    for name, keep in [("raw.of_snapshot", ("snapshot", "create", TABLE, "--name", "s")), ("raw.clone", ("clone", TABLE, "raw.clone"))]:
        load(server)
        expected[name] = checksum(server, TABLE)
        server.cli("admin", *keep)
    for table in (TABLE, "raw.dropped"):
        load(server, table, change_stream={"retention": "1d"})
        expected[table] = checksum(server, table)
    tablets = [server.rest.tablets(table)[0]["id"] for table in (TABLE, "raw.dropped")]
    server.rest.call("DELETE", "/v1/tables/raw.dropped")
    orphans = [server.folder / f"data/bucket/tablets/{tablet}/sst/{1:010}-{999:020}" for tablet in tablets]
    restart(server, lambda: [orphan.write_bytes(b"x" * 1000) for orphan in orphans])
    wait_for("the deletion of the orphans", lambda: not any(orphan.exists() for orphan in orphans))
    wait_for("the metric", lambda: server.rest.metric("stele_pinned_sstable_bytes") > 0)
    assert server.rest.metric("stele_deleted_sstable_bytes_total") >= 2000 and server.rest.metric("stele_orphaned_sstable_bytes") == 0

    server.cli("admin", "clone", f"{TABLE}@s", "raw.of_snapshot")
    server.cli("admin", "undrop", "raw.dropped")
    assert {table: checksum(server, table) for table in expected} == expected
    assert admin(server, "scrub")[0] == 0


@pytest.mark.long
def test_a_split_tablet_keeps_only_the_sstables_that_are_still_used(server):
    load(server)
    parent, of_snapshot = server.rest.tablets(TABLE)[0]["id"], only_sstable(server)
    expected = checksum(server, TABLE)
    server.cli("admin", "snapshot", "create", TABLE, "--name", "s")
    load(server)
    server.cli("admin", "split", str(parent), "--at", json.dumps([ROWS // 2]))
    assert len(sstables(server, parent)) > 1
    server.cli("admin", "compact", TABLE)
    wait_for("the deletion of the parent's other SSTables", lambda: sstables(server, parent) == {of_snapshot}, 90)
    server.cli("admin", "clone", f"{TABLE}@s", "raw.old")
    assert checksum(server, "raw.old") == expected

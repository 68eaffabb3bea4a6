"""Read replicas and consistency levels, with real processes."""

import json
import signal
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import psycopg
import pytest
from harness import processes
from harness.read_replicas import request, wait_for_replicas
from harness.replicated import lose_volumes, owner, wait_until_whole
from harness.rest import Rest, RestError, wait_for
from support import servers

MEMORY_BYTES = 2 << 20


@contextmanager
def three_servers(binary: str, folder: Path, log: str) -> Iterator[servers.Cluster]:
    options = ["--stage-worker=false", f"--replica-memtable-bytes={MEMORY_BYTES}"]
    with processes.cluster(binary, folder, 3, log, servers.FREE_PG_PORT, master_count=1, server_options=options, workers=0) as roles:
        wait_until_whole(roles)
        yield servers.Cluster(binary, folder, roles)


@pytest.fixture(scope="module")
def cluster(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Cluster]:
    """With a WAL on disk, the tablets of a dead server get no other owner, so only replicas can answer."""
    with three_servers(binary, tmp_path_factory.mktemp("read-replicas"), "disk") as started:
        yield started


def create(rest: Rest, table: str, replicas: int = 1, **options: object) -> str:
    rest.post("/v1/tables", {"name": table, "key": [{"id": "int64"}], "columns": {"v": "string"}, "read_replicas": replicas, **options})
    wait_for_replicas(rest, table, replicas)
    return f"/v1/tables/{table}"


def replica_rows(rest: Rest, table: str) -> Any:
    """The rows on a replica that has every write before this call."""
    began = time.monotonic()

    def read() -> list[Any]:
        answer = request(rest, "GET", f"/v1/tables/{table}/rows?limit=50000", staleness=f"{time.monotonic() - began:.6f}")
        return [answer.body["rows"]] if answer.staleness else []

    return wait_for(f"a replica of {table} to answer", read)[0]


def test_every_kind_of_read_goes_on_without_the_owner(cluster: servers.Cluster) -> None:
    rest, table, rows = cluster.rest, "raw.served", [{"id": 1, "v": "flushed"}, {"id": 2, "v": "in memory"}]
    path = create(rest, table, 2)
    rest.ingest(table, rows[:1])
    cluster.cli("admin", "flush", table)
    token = request(rest, "POST", f"{path}/ingest", rows[1], token="new").token
    cluster.apply({"derived/copy.yaml": f"{{name: app.copy, key: {{unique: [id]}}, read_replicas: 2, sql: 'select id, v from {table}'}}"})
    cluster.cli("derived", "status", "--wait")
    for name in table, "app.copy":
        wait_for_replicas(rest, name, 2)
    assert replica_rows(rest, table) == replica_rows(rest, "app.copy") == rows
    for position in {owner(cluster.roles, name) for name in (table, "app.copy")}:
        cluster.roles.servers[position].kill()
    try:
        for name in table, "app.copy":
            expect_all_reads(cluster, name, rows)
        assert request(rest, "GET", f"{path}/row?id=2", token=token).body == rows[1]
        for level in (), (("stele-max-staleness", "1ms"),), (("stele-version-token", "strong"),):
            with pytest.raises(RestError, match="504"):
                replace(rest, headers=(("stele-timeout", "0.2"), *level)).get(f"{path}/row?id=1")
    finally:
        cluster.roles.recover()


def expect_all_reads(cluster: servers.Cluster, table: str, rows: list[Any]) -> None:
    def stale(path: str, body: object = None) -> Any:
        answer = request(cluster.rest, "POST" if body else "GET", path, body, staleness="1h")
        assert answer.staleness, (path, body)
        return answer.body

    page = stale(f"/v1/tables/{table}/rows?limit=1")
    following = request(cluster.rest, "GET", f"/v1/tables/{table}/rows?limit=1&page_token={page['next_page_token']}", staleness="1h")
    assert page["rows"] + following.body["rows"] == rows
    assert stale(f"/v1/tables/{table}/row?id=2") == rows[1]
    assert stale("/v1/rows:batchGet", {"reads": [{"table": table, "keys": [{"id": 1}, {"id": 3}]}]})["tables"][0]["rows"] == [rows[0], None]
    queries = f"select id from {table} where id = 2", f"select count(*) from {table} a join {table} b using (v)"
    with psycopg.connect(cluster.pg.url, options="-c stele.max_staleness=1h") as session:
        for query in queries:
            assert stale("/v1/sql", {"query": query})["rows"] == [[2]]
            assert session.execute(query).fetchall() == [(2,)]
    assert cluster.cli("sql", "--max-staleness=1h", "--format=csv", queries[0]).split()[:2] == ["id", "2"]


def test_a_token_covers_every_kind_of_write(cluster: servers.Cluster) -> None:
    rest, table, key = cluster.rest, "raw.tokens", {"id": 1}
    path, token, by_replica = create(rest, table, 2), "new", 0
    writes = [
        ("POST", f"{path}/ingest", key | {"v": "a"}, ["a"]),
        ("POST", f"{path}/rows", {"rows": [{"key": key, "set": {"v": "b"}}]}, ["b"]),
        ("POST", f"{path}/row/check", {"key": key, "if": {"v": "b"}, "then": {"set": {"v": "c"}}}, ["c"]),
        ("POST", "/v1/sql", {"query": f"update {table} set v = v || 'd' where id = 1", "write": True}, ["cd"]),
        ("DELETE", f"{path}/rows?from=0&to=9", None, []),
    ]
    for method, route, body, expected in writes * 10:
        earlier, token = token, str(request(rest, method, route, body, token=token, staleness="1h").token)
        answer = request(rest, "GET", f"{path}/rows", token=token)
        assert token != earlier and [row["v"] for row in answer.body["rows"]] == expected, route
        by_replica += answer.staleness is not None
    assert by_replica


def test_a_session_reads_its_writes_and_hands_them_on(cluster: servers.Cluster) -> None:
    with psycopg.connect(cluster.pg.url, autocommit=True) as writer, psycopg.connect(cluster.pg.url, autocommit=True) as reader:
        # The queries of a session are strong for a while after its DDL.
        with psycopg.connect(cluster.pg.url, autocommit=True) as creator:
            creator.execute("create table counters (id bigint primary key, n bigint) with (read_replicas = 1)")
        wait_for_replicas(cluster.rest, "public.counters", 1)
        writer.execute("insert into counters values (1, 0)")
        writer.execute("set stele.max_staleness = '1h'")
        for n in range(1, 30):
            writer.execute("update counters set n = n + 1 where id = 1")
            [(token,)] = writer.execute("show stele.version_token")
            reader.execute(f"set stele.version_token = '{token}'")
            assert (reader if n % 2 else writer).execute("select n from counters where id = 1").fetchall() == [(n,)]
        writer.execute("alter table counters rename column n to total")
        assert writer.execute("select sum(total) from counters").fetchall() == [(29,)]
        writer.execute("truncate counters")
        assert writer.execute("select total from counters").fetchall() == []
        writer.execute("alter table counters reset (read_replicas)")
        wait_for_replicas(cluster.rest, "public.counters", 0)


def test_a_locking_query_uses_no_replica_and_a_session_sees_its_refresh(cluster: servers.Cluster) -> None:
    def by_replicas(query: str) -> float:
        before = sum(server.rest.metric("stele_replica_reads_total") for server in cluster.roles.servers)
        assert session.execute(query).fetchall() == [(1,)]
        return sum(server.rest.metric("stele_replica_reads_total") for server in cluster.roles.servers) - before

    create(cluster.rest, "raw.locked")
    cluster.rest.ingest("raw.locked", [{"id": 1}])
    with psycopg.connect(cluster.pg.url, autocommit=True, options="-c stele.max_staleness=1h") as session:
        assert by_replicas("select id from raw.locked for update") == 0
        wait_for("a read by the replica", lambda: by_replicas("select 1 + 0 * count(v) from raw.locked"))
        session.execute("create materialized view sizes with (read_replicas = 2) as select count(*) as n from raw.locked")
        for size in range(2, 6):
            cluster.rest.ingest("raw.locked", [{"id": size}])
            session.execute("refresh materialized view sizes")
            assert session.execute("select n from sizes").fetchall() == [(size,)]


def test_replicas_equal_the_owner_through_maintenance(binary: str, tmp_path: Path) -> None:
    with three_servers(binary, tmp_path, "replicated") as cluster:
        maintain(cluster)


def maintain(cluster: servers.Cluster) -> None:
    rest, table, random = cluster.rest, "raw.maintained", Random(1)
    path, file = create(rest, table), cluster.folder / "load.csv"
    # So many rows skip the WAL and the memtable.
    file.write_text("id,v\n" + "".join(f"{n},loaded\n" for n in range(300)) * 300)
    steps = ["admin flush {table}", "admin split {0} --at [150]", "ingest {table} {file} --batch=90000", "admin move {0}", "admin merge {0} {1}"]
    for step in [*steps, "admin compact {table}"]:
        rest.ingest(table, [{"id": key, "v": step} for key in random.sample(range(300), 100)])
        start = random.randrange(280)
        token = request(rest, "DELETE", f"{path}/rows?from={start}&to={start + 20}", token="new").token
        cluster.cli(*step.format(*(tablet["id"] for tablet in rest.tablets(table)), table=table, file=file).split())
        wait_for_replicas(rest, table, 1)
        assert replica_rows(rest, table) == request(rest, "GET", f"{path}/rows", token=token).body["rows"] == rest.get(f"{path}/rows")["rows"]
    cluster.cli("table", "delete", table)
    with pytest.raises(RestError, match="404"):
        request(rest, "GET", f"{path}/rows", staleness="1h")
    cluster.cli("admin", "undrop", table)
    assert replica_rows(rest, table) == rest.get(f"{path}/rows")["rows"]


def test_a_full_replica_has_its_owner_flush_and_releases_old_files(cluster: servers.Cluster) -> None:
    rest, table, random = cluster.rest, "raw.large", Random(2)
    create(rest, table, 0)
    rows = [{"id": n, "v": random.randbytes(10_000).hex()} for n in range(400)]
    for start in range(0, len(rows), 20):
        rest.ingest(table, rows[start : start + 20])
    rest.call("PUT", f"/v1/tables/{table}", rest.get(f"/v1/tables/{table}")["spec"] | {"read_replicas": 1})
    assert replica_rows(rest, table) == rows
    wait_for("a flush", lambda: all(server.rest.metric("stele_replica_memtable_bytes") < MEMORY_BYTES for server in cluster.roles.servers))
    files = list(cluster.folder.glob(f"bucket/tablets/{rest.tablets(table)[0]['id']}/sst/*"))
    rest.ingest(table, rows[:1])
    cluster.cli("admin", "compact", table)
    wait_for("the compacted files to go", lambda: files and not any(file.exists() for file in files))


def test_bad_levels_and_settings_are_refused(cluster: servers.Cluster) -> None:
    rest, path = cluster.rest, create(cluster.rest, "raw.refusals", 0)
    for staleness, token in ("soon", None), ("-1", None), ("2h", None), ("NaN", None), (None, "U1RWVA"):
        with pytest.raises(RestError, match="400.*header stele-"):
            request(rest, "POST", f"{path}/ingest", {"id": 1}, staleness=staleness, token=token)
    answer = request(rest, "GET", f"{path}/rows", staleness="1h")
    assert (answer.body["rows"], answer.staleness) == ([], None)
    for spec in {"read_replicas": 5}, {"read_replicas": 1, "metrics": {}}:
        with pytest.raises(RestError, match="400.*read_replicas"):
            rest.post("/v1/tables", {"name": "raw.refused", **spec})
    with psycopg.connect(cluster.pg.url, autocommit=True) as session:
        for setting in "max_staleness = '2h'", "version_token = 'x'":
            with pytest.raises(psycopg.errors.InvalidParameterValue):
                session.execute(f"set stele.{setting}")


def test_a_token_tells_a_restricted_writer_nothing(binary: str, tmp_path: Path) -> None:
    with servers.up(binary, tmp_path, auth=True) as stele:
        role = "roles: {loader: {grants: [{on: raw.inbox, rights: [write]}]}}"
        stele.apply({"sources/inbox.yaml": "{name: raw.inbox, key: [id: int64], read_replicas: 1}", "access/roles.yaml": role})
        loader = stele.rest_as(stele.token("ann", "loader"))
        own, admins = (request(rest, "POST", "/v1/tables/raw.inbox/ingest", {"id": 1}, token="new").token for rest in (loader, stele.rest))
        assert own == "strong" != admins
        assert request(stele.rest, "GET", "/v1/tables/raw.inbox/row?id=1", token=own).body == {"id": 1}
        with pytest.raises(RestError, match="403"):
            request(loader, "GET", "/v1/tables/raw.inbox/row?id=1", token=admins)


@pytest.mark.long
@pytest.mark.parametrize("log", ["object", "replicated"])
def test_the_reported_staleness_holds_through_a_frozen_owner(binary: str, tmp_path: Path, log: str) -> None:
    """Each write sets two rows to its number. A read must see both alike, and every write that is older than its staleness."""
    with three_servers(binary, tmp_path, log) as cluster, ThreadPoolExecutor(1) as pool:
        rest, table, acknowledged = cluster.rest, "raw.clock", list[float]()
        path, frozen = create(rest, table), cluster.roles.servers[owner(cluster.roles, table)]

        def write() -> None:
            for n in range(1, 200):
                if n in (50, 150):
                    frozen.signal(signal.SIGSTOP if n == 50 else signal.SIGCONT)
                rest.ingest(table, [{"id": key, "v": str(n)} for key in (1, 2)])
                acknowledged.append(time.monotonic())

        writer, oldest = pool.submit(write), 0.0
        while not writer.done():
            began, answer = time.monotonic(), request(rest, "GET", f"{path}/rows", staleness="1m")
            [seen] = {int(row["v"]) for row in answer.body["rows"]} or {0}
            assert seen >= sum(at < began - (answer.staleness or 0) for at in acknowledged)
            oldest = max(oldest, answer.staleness or 0)
            time.sleep(0.005)
        writer.result()
        assert oldest > 1
        assert replica_rows(rest, table) == rest.get(f"{path}/rows")["rows"]


@pytest.mark.long
def test_replicas_forget_the_writes_of_an_abandoned_wal(binary: str, tmp_path: Path) -> None:
    with three_servers(binary, tmp_path, "disk") as cluster:
        rest, table = cluster.rest, "raw.lost"
        path, server = create(rest, table, 2), rest.tablets(table)[0]["server"]
        token = request(rest, "POST", f"{path}/ingest", {"id": 1}, token="new").token
        assert replica_rows(rest, table)
        lose_volumes(cluster.roles, tmp_path, owner(cluster.roles, table))
        wait_for("the server to be dead", lambda: rest.tablets(table)[0]["waits_for_server"])
        cluster.cli("admin", "abandon-wal", str(server), "--yes")
        rest.wait_for_tablets()
        with pytest.raises(RestError, match="410.*a WAL was given up"):
            request(rest, "GET", f"{path}/rows", staleness="1h", token=token)
        assert replica_rows(rest, table) == []


@pytest.mark.long
def test_an_erasure_reaches_read_replicas(binary: str, tmp_path: Path) -> None:
    with three_servers(binary, tmp_path, "object") as cluster:
        rest, table, marker = cluster.rest, "raw.people", "QZXJ-erased-KWVY"
        path = create(rest, table, 2, subject={"column": "v"})
        rest.ingest(table, [{"id": 1, "v": marker}, {"id": 2, "v": "kept"}])
        cluster.cli("admin", "flush", table)
        rest.ingest(table, [{"id": 3, "v": marker}])
        assert marker in json.dumps(replica_rows(rest, table))
        erasure = f"/v1/privacy/erasures/{rest.post('/v1/privacy/erasures', {'subjects': [marker]})['id']}"
        wait_for("the receipt", lambda: rest.get(erasure)["state"] == "done", 240)
        assert request(rest, "GET", f"{path}/rows", staleness="1h").body["rows"] == [{"id": 2, "v": "kept"}]
        assert [server.rest.metric("stele_replica_memtable_bytes") for server in cluster.roles.servers] == [0, 0, 0]
        assert not subprocess.run(["grep", "-rlsF", marker, tmp_path], capture_output=True, check=False).stdout

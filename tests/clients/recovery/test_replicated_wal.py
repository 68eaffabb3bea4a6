"""`log: replicated` with real processes. A kill keeps the page cache, so only the simulation tests the syncs."""

import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from itertools import permutations
from pathlib import Path

import psycopg
import pytest
from harness import processes
from harness.replicated import (
    FAULTS,
    TABLE,
    Ledger,
    lose_volumes,
    owner,
    wait_until_whole,
)
from harness.rest import RestError, wait_for
from recovery_support import (
    PROJECT,
    USERS,
    expect_derived_equal_sql,
    expect_gone,
    positions,
    put,
    refusal,
    restore_master,
    rows,
)
from support import servers
from support.backups import restored

STORE = (("stele-durability", "store"),)


@contextmanager
def three_zones(binary: str, folder: Path, log: str = "replicated", masters: int = 1) -> Iterator[servers.Cluster]:
    options, port = ["--stage-worker=false"], servers.FREE_PG_PORT
    with processes.cluster(binary, folder, 3, log, port, master_count=masters, server_options=options, workers=0, zones=True) as roles:
        wait_until_whole(roles)
        yield servers.Cluster(binary, folder, roles)


@pytest.fixture(scope="module")
def shared(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[servers.Cluster, Ledger]]:
    with three_zones(binary, tmp_path_factory.mktemp("replicated"), masters=3) as cluster:
        yield cluster, Ledger(cluster.rest)


def files_with(marker: str, *folders: Path) -> list[str]:
    return subprocess.run(["grep", "-rlsF", marker, *folders], capture_output=True, text=True, check=False).stdout.split()


def attention(cluster: servers.Cluster, kind: str) -> list[str]:
    return [item["message"] for item in cluster.rest.get("/v1/admin/overview")["attention"] if item["kind"] == kind]


def accept_losses(cluster: servers.Cluster, reason: str) -> bool:
    """Gives up each WAL that waits for replicas. Returns whether all tablets are open."""
    for message in attention(cluster, "wal_unsealed"):
        cluster.cli("admin", "abandon-wal", message.split()[2], "--yes", "--no-wait", "-m", reason)
    return all(tablet["open"] for tablet in cluster.rest.get("/v1/cluster")["tablets"])


def test_a_write_with_store_durability_is_in_the_bucket_when_it_is_answered(shared: tuple[servers.Cluster, Ledger]) -> None:
    cluster, _ = shared
    rest, key = replace(cluster.rest, headers=STORE), {"id": -1}
    with psycopg.connect(cluster.pg.url, autocommit=True) as session:
        session.execute("set stele.durability = 'store'")
        writes: dict[str, Callable[[str], object]] = {
            "by-ingest": lambda v: rest.ingest(TABLE, [key | {"v": v}]),
            "by-rows": lambda v: rest.post(f"/v1/tables/{TABLE}/rows", {"rows": [{"key": key, "set": {"v": v}}]}),
            "by-check": lambda v: rest.post(f"/v1/tables/{TABLE}/row/check", {"key": key, "if": {"v": "by-rows"}, "then": {"set": {"v": v}}}),
            "by-sql": lambda v: rest.post("/v1/sql", {"query": f"update {TABLE} set v = '{v}' where id = -1", "write": True}),
            "by-postgres": lambda v: session.execute(f"insert into {TABLE} (id, v) values (-2, '{v}')"),
            "by-ddl": lambda v: session.execute(f"create table copied as select reverse('{v[::-1]}') as v"),
        }
        for marker, write in writes.items():
            write(marker)
            assert files_with(marker, cluster.folder / "bucket/log"), marker
    with pytest.raises(RestError, match="write wal or store"):
        replace(rest, headers=(("stele-durability", "none"),)).ingest(TABLE, [{"id": -3, "v": "refused"}])
    assert rows(cluster, f"select v from {TABLE} where id = -3") == []


@pytest.mark.parametrize("fault", [name if name == "volume" else pytest.param(name, marks=pytest.mark.long) for name in FAULTS])
def test_no_acknowledged_row_is_lost(shared: tuple[servers.Cluster, Ledger], fault: str) -> None:
    cluster, ledger = shared
    wait_until_whole(cluster.roles)
    with ledger.writing():
        FAULTS[fault](cluster.roles, cluster.folder)


@pytest.mark.long
@pytest.mark.parametrize("order", permutations(["damaged", "intact", "lagging"]), ids="-".join)
@pytest.mark.parametrize("damage", ["flipped", "cut", "missing"])
@pytest.mark.parametrize("holder", ["owner", "peer"])
def test_one_damaged_replica_loses_no_row_in_any_order_of_restarts(
    shared: tuple[servers.Cluster, Ledger], holder: str, damage: str, order: tuple[str, ...]
) -> None:
    (cluster, _), value = shared, f"{holder}-{damage}-{'-'.join(order)}"
    wait_until_whole(cluster.roles)
    first, roles, key = owner(cluster.roles), cluster.roles.servers, -time.time_ns()
    damaged, intact = (first, (first + 1) % 3) if holder == "owner" else ((first + 1) % 3, first)
    named = {"damaged": roles[damaged], "intact": roles[intact], "lagging": roles[(first + 2) % 3]}
    replace(cluster.rest, headers=STORE).ingest(TABLE, [{"id": key, "v": "stored"}])
    named["lagging"].signal(signal.SIGSTOP)
    cluster.rest.ingest(TABLE, [{"id": key + 1, "v": value}])
    for process in named.values():
        process.kill()
    for file in map(Path, files_with(value, cluster.folder / f"server{damaged}/replicas")):
        content = file.read_bytes()
        at = content.rindex(value.encode())
        file.write_bytes(content[:at] if damage == "cut" else content[:at] + b"!" + content[at + 1 :])
        if damage == "missing":
            file.unlink()
    for name in order:
        # The leader waits 8 s for a third replica. The other two must not end the WAL after that.
        time.sleep(12 if name == order[-1] == "intact" else 0.5)
        named[name].start()
    wait_until_whole(cluster.roles)
    assert rows(cluster, f"select v from {TABLE} where id = {key + 1}") == [[value]]


@pytest.mark.long
def test_the_status_names_missing_redundancy(shared: tuple[servers.Cluster, Ledger]) -> None:
    cluster, _ = shared
    wait_until_whole(cluster.roles)
    wait_for("no warning", lambda: not attention(cluster, "shared_zone") and not attention(cluster, "wal_degraded"))
    for process in (cluster.roles.masters[2], cluster.roles.servers[2]):
        assert process.stop() == 0
        process.set_option("--zone", "zone0")
    wait_for("the degraded sets", lambda: sum("2 of 3 WAL replicas" in message for message in attention(cluster, "wal_degraded")) == 2)
    wait_for("the metric", lambda: cluster.roles.servers[0].rest.metric("stele_wal_replicas") == 2)
    wait_until_whole(cluster.roles)
    wait_for("warnings about masters and replicas", lambda: len(attention(cluster, "shared_zone")) == 2)


@pytest.mark.long
def test_damaged_replicas_wait_for_an_operator_and_then_give_what_is_intact(binary: str, tmp_path: Path) -> None:
    with three_zones(binary, tmp_path) as cluster:
        Ledger(cluster.rest)
        first, server = owner(cluster.roles), cluster.rest.tablets(TABLE)[0]["server"]
        replace(cluster.rest, headers=STORE).ingest(TABLE, [{"id": 0, "v": "stored"}])
        cluster.rest.ingest(TABLE, [{"id": 1, "v": "replicated"}])
        for process in cluster.roles.servers:
            process.kill()
        for marker in tmp_path.glob(f"server*/replicas/end-{server}-*"):
            marker.write_bytes(b"")
        for peer in (first + 1, first + 2):
            cluster.roles.servers[peer % 3].start()
        wait_for("the reason", lambda: any(text.count("is damaged") == 2 for text in attention(cluster, "wal_unsealed")))
        assert cluster.rest.tablets(TABLE)[0]["state"] == "waiting"
        wait_for("all tablets", lambda: accept_losses(cluster, "damaged disks"))
        assert rows(cluster, f"select v from {TABLE} order by id") == [["stored"], ["replicated"]]


@pytest.mark.long
def test_a_snapshot_of_a_volume_does_not_end_a_wal(binary: str, tmp_path: Path) -> None:
    with three_zones(binary, tmp_path) as cluster:
        Ledger(cluster.rest)
        first, roles = owner(cluster.roles), cluster.roles.servers
        peer, lagging = (first + 1) % 3, (first + 2) % 3
        replicas = tmp_path / f"server{peer}/replicas"
        assert roles[lagging].stop() == 0
        replace(cluster.rest, headers=STORE).ingest(TABLE, [{"id": 0, "v": "stored"}])
        time.sleep(2)
        # `cp` goes on if a file is trimmed meanwhile.
        subprocess.run(["cp", "-r", replicas, tmp_path / "snapshot"], check=False)
        cluster.rest.ingest(TABLE, [{"id": 1, "v": "replicated"}])
        for n in (first, peer):
            roles[n].kill()
        shutil.rmtree(replicas)
        (tmp_path / "snapshot").rename(replicas)
        roles[peer].start()
        time.sleep(4)
        roles[first].start()
        wait_until_whole(cluster.roles)
        assert rows(cluster, f"select v from {TABLE} order by id") == [["stored"], ["replicated"]]


@pytest.mark.long
@pytest.mark.parametrize("lost", [2, 3])
def test_tablets_wait_for_lost_replicas_until_the_loss_is_accepted(binary: str, tmp_path: Path, lost: int) -> None:
    with three_zones(binary, tmp_path) as cluster:
        cluster.apply(PROJECT)
        replace(cluster.rest, headers=STORE).ingest(USERS, [{"id": n, "plan": "stored"} for n in range(10)])
        cluster.cli("derived", "status", "--wait")
        old, first, server = positions(cluster), owner(cluster.roles, USERS), cluster.rest.tablets(USERS)[0]["server"]
        assert "is running" in refusal(binary, "admin", "abandon-wal", str(server), "--yes", variables=cluster.env)
        put(cluster, range(10, 20), "replicated")
        lose_volumes(cluster.roles, tmp_path, *((first + n) % 3 for n in range(lost)))
        if lost == 2:
            wait_for("advice to start a replica", lambda: sum("holds a replica" in text for text in attention(cluster, "dead_server")) == 2)
        for process in cluster.roles.servers:
            if not process.is_running():
                process.start()
        wait_for("the reason", lambda: any(f"server {server} has left a WAL" in text for text in attention(cluster, "wal_unsealed")))
        assert "had not reached the object store" in cluster.cli("admin", "abandon-wal", str(server), "--dry-run")
        assert cluster.rest.tablets(USERS)[0]["state"] == "waiting"
        wait_for("all tablets", lambda: accept_losses(cluster, "two zones lost"))
        assert rows(cluster, f"select count(*) from {USERS} where plan = 'stored'") == [[10]]
        expect_gone(cluster, old)
        put(cluster, range(5), "later")
        expect_derived_equal_sql(cluster)
        changes = "/v1/changes?kind=abandon_wal"
        wait_for("the record", lambda: any(c["why"] == "two zones lost" and USERS in c["tables"] for c in cluster.rest.get(changes)["changes"]))


@pytest.mark.long
def test_a_rolling_restart_changes_the_kind_of_wal(binary: str, tmp_path: Path) -> None:
    with three_zones(binary, tmp_path, "object") as cluster:
        ledger = Ledger(cluster.rest)
        for log, kills in [("replicated", False), ("disk", True), ("replicated", True), ("object", False)]:
            with ledger.writing():
                for server in cluster.roles.servers:
                    if kills:
                        server.kill()
                    else:
                        assert server.stop() == 0
                    server.set_option("--log", log)
                    wait_until_whole(cluster.roles)
                    ledger.wait_for_writes()
        wait_for("old WAL files to go", lambda: not [*tmp_path.glob("server*/replicas/*"), *tmp_path.glob("server*/log/log/*/*/*")])


@pytest.mark.long
def test_restored_masters_and_backups_have_the_newest_writes(binary: str, tmp_path: Path) -> None:
    (tmp_path / "old").mkdir()
    with three_zones(binary, tmp_path / "old") as cluster:
        ledger = Ledger(cluster.rest)
        with ledger.writing():
            FAULTS["volume"](cluster.roles, cluster.folder)
            restore_master(cluster)
            wait_until_whole(cluster.roles)
        cluster.cli("admin", "backup", "create", tmp_path / "repository")
    with restored(binary, tmp_path / "new", str(tmp_path / "repository")) as new:
        assert set(ledger.acknowledged) <= {key for (key,) in rows(new, f"select id from {TABLE}")}


@pytest.mark.long
def test_an_erasure_reaches_the_replicas_and_names_a_peer_that_is_down(binary: str, tmp_path: Path) -> None:
    with three_zones(binary, tmp_path) as cluster:
        table, marker = "raw.people", "QZXJ-erased-KWVY"
        cluster.rest.post("/v1/tables", {"name": table, "key": [{"id": "string"}], "columns": {"v": "string"}, "subject": {"column": "id"}})
        down = (owner(cluster.roles, table) + 1) % 3

        def is_left_on_a_dead_peer() -> list[str]:
            wait_until_whole(cluster.roles)
            cluster.rest.ingest(table, [{"id": "ann", "v": marker}])
            cluster.roles.servers[down].kill()
            return files_with(marker, tmp_path / f"server{down}/replicas")

        left = wait_for("a replica with the row", is_left_on_a_dead_peer)
        path = f"/v1/privacy/erasures/{cluster.rest.post('/v1/privacy/erasures', {'subjects': ['ann']})['id']}"
        receipt = wait_for("the receipt", lambda: (found := cluster.rest.get(path))["state"] == "done" and found, 240)
        assert files_with(marker, tmp_path) == left
        assert [entry["name"] for entry in receipt["remains"] if entry["kind"] == "server"] == [str(down + 1)]
        cluster.roles.servers[down].start()
        wait_for("the peer to delete its copy", lambda: not files_with(marker, tmp_path))


def test_one_process_refuses_a_replicated_wal(binary: str, tmp_path: Path) -> None:
    assert "needs several tablet servers" in refusal(binary, "up", "--dir", tmp_path, "--listen=127.0.0.1:0", "--log=replicated")

"""A process on a copy of a data folder never shares the original's identity."""

import signal
from pathlib import Path

import pytest
from harness import processes
from harness.processes import Process
from harness.rest import wait_for
from recovery_support import (
    USERS,
    copy_folder,
    create_users,
    put,
    refusal,
    restore_master,
    rows,
    small_cluster,
)
from support import servers

COUNT = "select count(*) from raw.users"


def role(cluster: servers.Cluster, name: str, folder: Path, *options: str) -> list[str | Path]:
    masters = ",".join(master.address for master in cluster.roles.masters)
    return [cluster.binary, name, "--data-dir", folder, "--store", cluster.folder / "bucket", "--masters", masters, *options]


def refused(cluster: servers.Cluster, name: str, folder: Path, *options: str) -> str:
    return refusal(*role(cluster, name, folder, *options), "--listen", "127.0.0.1:0")


def test_copies_of_a_running_server_and_master_are_refused(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "disk") as cluster:
        create_users(cluster)
        put(cluster, range(100), "before")
        server, master = (copy_folder(tmp_path / name, tmp_path / f"{name}-copy") for name in ("server0", "master0"))
        put(cluster, range(100, 200), "after")
        assert "copy of that of tablet server 1" in refused(cluster, "tabletserver", server, "--log=disk")
        assert "copy of that of master node 1" in refused(cluster, "master", master)
        assert rows(cluster, COUNT) == [[200]]

        cluster.roles.servers[0].kill()
        assert "old copy" in refused(cluster, "tabletserver", server, "--log=disk")
        assert cluster.roles.masters[0].stop() == 0
        assert "old copy" in refused(cluster, "master", master)
        cluster.roles.recover()
        assert rows(cluster, COUNT) == [[200]]


@pytest.mark.long
def test_a_copy_is_outdated_by_later_writes_of_a_server_that_then_crashes(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "disk") as cluster:
        create_users(cluster)
        copy = copy_folder(tmp_path / "server0", tmp_path / "copy")
        put(cluster, range(100), "after")
        claims = tmp_path / "bucket/cluster/tenure/server-1"
        known = len(list(claims.glob("*[0-9]")))
        wait_for("a new claim", lambda: put(cluster, [0], "again") or len(list(claims.glob("*[0-9]"))) > known)
        cluster.roles.servers[0].kill()
        assert "abandon-wal 1" in refused(cluster, "tabletserver", copy, "--log=disk")

        moved = copy_folder(tmp_path / "server0", tmp_path / "moved")
        with Process(role(cluster, "tabletserver", moved, "--log=disk"), tmp_path / "moved.log"):
            assert rows(cluster, COUNT) == [[100]]
        assert "old copy" in refused(cluster, "tabletserver", tmp_path / "server0", "--log=disk")


@pytest.mark.long
def test_an_old_copy_without_a_wal_becomes_a_new_server(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "object") as cluster:
        create_users(cluster)
        put(cluster, range(100), "before")
        copy = copy_folder(tmp_path / "server0", tmp_path / "copy")
        assert "which is running" in refused(cluster, "tabletserver", copy, "--log=object")
        original = cluster.roles.servers[0]
        original.kill()
        cluster.roles.recover()
        original.kill()
        with Process(role(cluster, "tabletserver", copy, "--log=object"), tmp_path / "copy.log"):
            assert rows(cluster, COUNT) == [[100]]
            assert [server["id"] for server in cluster.rest.get("/v1/admin/servers")["servers"] if server["live"]] == [2]


@pytest.mark.long
def test_a_copy_of_a_follower_is_refused_also_while_that_one_is_frozen(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "object", masters=3) as cluster:
        follower = cluster.roles.follower()
        follower.signal(signal.SIGSTOP)
        copy = copy_folder(tmp_path / f"master{cluster.roles.masters.index(follower)}", tmp_path / "copy")
        assert "listens but does not answer" in refused(cluster, "master", copy)
        follower.signal(signal.SIGCONT)
        assert "which is running" in refused(cluster, "master", copy)
        assert len(cluster.rest.get("/v1/admin/masters")["masters"]) == 3


@pytest.mark.long
@pytest.mark.parametrize("shares_store", [True, False])
def test_a_copy_of_stele_up_starts_only_with_a_store_of_its_own(binary: str, tmp_path: Path, shares_store: bool) -> None:
    options = [f"--store={tmp_path}/bucket"] if shares_store else []
    (tmp_path / "copy").mkdir()
    with servers.up(binary, tmp_path, *options) as original:
        create_users(original)
        put(original, range(10), "before")
        original.process.signal(signal.SIGSTOP)
        copy = copy_folder(tmp_path / "data", tmp_path / "copy/data")
        original.process.signal(signal.SIGCONT)
        put(original, range(10, 20), "after")
        if shares_store:
            assert "is a copy of one that uses" in refusal(binary, "up", "--dir", copy, "--listen=127.0.0.1:0", "--pg-listen=off", *options)
        else:
            with servers.up(binary, tmp_path / "copy") as separate:
                assert rows(separate, COUNT) == [[10]]
        assert rows(original, COUNT) == [[20]]


@pytest.mark.parametrize("log", ["disk", "object"])
def test_a_restart_on_a_copy_of_the_store_is_refused(binary: str, tmp_path: Path, log: str) -> None:
    with small_cluster(binary, tmp_path, log) as cluster:
        create_users(cluster)
        put(cluster, range(100), "before")
        cluster.roles.servers[0].kill()
        command = role(cluster, "tabletserver", tmp_path / "server0", f"--log={log}", "--stage-worker=false", "--listen=127.0.0.1:0")
        command[command.index("--store") + 1] = copy_folder(tmp_path / "bucket", tmp_path / "copy")
        assert "copy of the cluster's store" in refusal(*command)
        cluster.roles.recover()
        assert rows(cluster, COUNT) == [[100]]


def test_a_master_on_a_copy_of_the_store_is_refused(binary: str, tmp_path: Path) -> None:
    with processes.cluster(binary, tmp_path, servers=1, workers=0) as cluster:
        assert cluster.masters[0].stop() == 0
        on_copy = ["--listen=127.0.0.1:0", f"--store={copy_folder(tmp_path / 'bucket', tmp_path / 'copy')}"]
        for options in ([f"--data-dir={tmp_path}/master0"], [f"--data-dir={tmp_path}/new", f"--masters={cluster.masters[1].address}"]):
            assert "is a copy of the cluster's store" in refusal(binary, "master", *on_copy, *options)
        cluster.recover()


@pytest.mark.long
def test_a_master_that_starts_alone_on_a_copy_of_the_store_exits_later(binary: str, tmp_path: Path) -> None:
    with processes.cluster(binary, tmp_path, servers=1, workers=0) as cluster:
        first, *others = cluster.masters
        assert first.stop() == 0
        for master in others:
            master.signal(signal.SIGSTOP)
        first.set_option("--store", str(copy_folder(tmp_path / "bucket", tmp_path / "copy")))
        first.start()
        for master in others:
            master.signal(signal.SIGCONT)
        wait_for("the refusal", lambda: "is a copy of the cluster's store" in first.output())


@pytest.mark.long
def test_a_failover_by_masters_on_a_copy_of_the_store_loses_no_write(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "object", count=2) as cluster:
        create_users(cluster)
        put(cluster, range(100), "before")
        master, owner = cluster.roles.masters[0], cluster.rest.tablets(USERS)[0]["server"]
        [address] = [server["address"] for server in cluster.rest.get("/v1/admin/servers")["servers"] if server["id"] == owner]
        assert master.stop() == 0
        master.set_option("--store", str(copy_folder(tmp_path / "bucket", tmp_path / "copy")))
        master.start()
        put(cluster, range(100, 200), "after")
        [server] = [server for server in cluster.roles.servers if server.address == address]
        server.kill()
        wait_for("the error", lambda: "copy of the object store" in cluster.cli("admin", "tablets", "--json"))
        master.set_option("--store", str(tmp_path / "bucket"))
        restore_master(cluster)
        assert rows(cluster, COUNT) == [[200]]

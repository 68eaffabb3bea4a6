"""`stele admin abandon-wal` reopens the tablets of a lost volume."""

import json
import os
import shutil
import signal
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from harness.rest import wait_for
from recovery_support import (
    PROJECT,
    USERS,
    create_users,
    expect_derived_equal_sql,
    expect_gone,
    positions,
    put,
    refusal,
    rows,
    small_cluster,
)
from support import servers
from support.programs import run


def with_token(stele: servers.Stele, token: str, route: str, body: str | None = None) -> tuple[int, str]:
    """The status of a request to `raw.users`, and the version token that it returns."""
    with closing(HTTPConnection(stele.process.address, timeout=60)) as connection:
        connection.request("POST" if body else "GET", f"/v1/tables/{USERS}/{route}", body, {"stele-version-token": token})
        response = connection.getresponse()
        return response.status, response.getheader("stele-version-token", "")


@pytest.mark.long
def test_flushed_rows_return_and_derived_tables_follow(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "disk") as cluster:
        cluster.apply(PROJECT)
        for plan in ("free", "team"):
            put(cluster, range(10), plan)
            cluster.cli("derived", "status", "--wait")
        for table in (USERS, "app.history"):
            cluster.cli("admin", "flush", table)
        put(cluster, range(5, 15), "lost")
        _, token = with_token(cluster, "new", "ingest", '{"id": 5, "plan": "lost"}')
        cluster.cli("derived", "status", "--wait")
        old = positions(cluster)
        assert "server 1 is running" in refusal(binary, "admin", "abandon-wal", "1", "--yes", variables=cluster.env)

        cluster.roles.servers[0].kill()
        shutil.move(tmp_path / "server0", tmp_path / "lost")
        cluster.roles.servers[0].start()
        wait_for("the server to be dead", lambda: cluster.rest.tablets(USERS)[0]["state"] == "waiting")
        assert "repeat with --yes" in refusal(binary, "admin", "abandon-wal", "1", variables=cluster.env)
        listed = json.loads(cluster.cli("admin", "abandon-wal", "1", "--dry-run", "--json"))
        users = next(tablet for tablet in listed["tablets"] if tablet["table"] == USERS)
        assert not listed["abandoned"] and users["may_lose_writes"] and users["flushed_until"]
        assert cluster.rest.tablets(USERS)[0]["state"] == "waiting"

        assert f"writes after {users['flushed_until']} may be lost" in cluster.cli("admin", "abandon-wal", "1", "--yes", "-m", "volume lost")
        assert rows(cluster, "select plan, count(*) from raw.users group by 1") == [["team", 10]]
        expect_derived_equal_sql(cluster)
        assert rows(cluster, "select count(*) from app.history where plan = 'free'") == [[10]]
        expect_gone(cluster, old)
        _, later = with_token(cluster, "new", "ingest", '{"id": 5, "plan": "team"}')
        assert [with_token(cluster, given, "row?id=5")[0] for given in (token, later)] == [410, 200]
        (change,) = cluster.rest.get("/v1/changes?kind=abandon_wal")["changes"]
        assert change["why"] == "volume lost" and USERS in change["tables"]
        assert "no tablet waits" in cluster.cli("admin", "abandon-wal", "1", "--yes")

        # The volume returns too late, and changes nothing.
        cluster.roles.servers[0].stop()
        put_back = tmp_path / "server0"
        shutil.move(put_back, tmp_path / "second")
        shutil.move(tmp_path / "lost", put_back)
        cluster.roles.servers[0].start()
        wait_for("the old server", lambda: [s for s in cluster.rest.get("/v1/admin/servers")["servers"] if s["id"] == 1 and s["live"]])
        wait_for("the tablet to stay with its new server", lambda: cluster.rest.tablets(USERS)[0].get("waits_for_server") == 2)


@pytest.mark.long
@pytest.mark.parametrize("damage", ["cut", "flipped"])
def test_damage_at_the_end_of_a_wal_on_disk_is_no_torn_write(binary: str, tmp_path: Path, damage: str) -> None:
    with small_cluster(binary, tmp_path, "disk") as cluster:
        create_users(cluster)
        put(cluster, range(10), "kept")
        put(cluster, [10], "last-commit")
        server = cluster.roles.servers[0]
        server.kill()
        [marker] = (tmp_path / "server0").rglob("1.end")
        segment = max(marker.with_suffix("").iterdir())
        content = segment.read_bytes()
        if damage == "cut":
            os.truncate(segment, content.rindex(b"STLG", 0, content.index(b"last-commit")))
        else:
            last = content.rindex(b"STLG") + 40
            segment.write_bytes(content[:last] + bytes([content[last] ^ 1]) + content[last + 1 :])
        server.start()
        wait_for("the error", lambda: f"delete '{marker}'" in cluster.cli("admin", "tablets", "--json"))
        assert cluster.rest.tablets(USERS)[0]["state"] != "open"
        server.kill()
        marker.unlink()
        server.start()
        assert rows(cluster, "select count(*) from raw.users where plan = 'kept'") == [[10]]
        assert "recovering a WAL that was not closed" in server.output()


@pytest.mark.long
@pytest.mark.parametrize("damage", ["flipped", "empty", "missing"])
def test_a_damaged_wal_in_the_store_is_given_up_by_name(binary: str, tmp_path: Path, damage: str) -> None:
    with small_cluster(binary, tmp_path, "object") as cluster:
        cluster.apply(PROJECT)
        put(cluster, range(10), "kept")
        cluster.cli("admin", "flush", USERS)
        put(cluster, [10], "only-in-the-wal")
        put(cluster, [11], "later")
        cluster.cli("derived", "status", "--wait")
        old = positions(cluster)
        server = cluster.roles.servers[0]
        server.kill()
        segment = min(path for path in tmp_path.glob("**/log/1/*/*") if b"only-in-the-wal" in path.read_bytes())
        if damage == "missing":
            segment.unlink()
        elif damage == "empty":
            segment.write_bytes(b"")
        else:
            segment.write_bytes(segment.read_bytes().replace(b"only-in-the-wal", b"only-in-the-wam", 1))
        server.start()
        wait_for("the error", lambda: "stele admin abandon-wal 1" in cluster.rest.tablets(USERS)[0]["state"])

        listed = {tablet["table"]: tablet for tablet in json.loads(cluster.cli("admin", "abandon-wal", "1", "--dry-run", "--json"))["tablets"]}
        assert listed[USERS]["may_lose_writes"] and listed[USERS]["flushed_until"]
        assert damage != "flipped" or "app.plans" not in listed
        assert cluster.rest.tablets(USERS)[0]["state"] != "open"
        cluster.cli("admin", "abandon-wal", "1", "--yes")
        assert rows(cluster, "select plan, count(*) from raw.users group by 1") == [["kept", 10]]
        expect_derived_equal_sql(cluster)
        expect_gone(cluster, old)
        put(cluster, [12], "kept")
        server.kill()
        server.start()
        assert rows(cluster, "select plan, count(*) from raw.users group by 1") == [["kept", 11]]


@pytest.mark.long
def test_tablets_wait_while_the_end_of_a_wal_in_the_store_is_unknown(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "object") as cluster:
        create_users(cluster)
        put(cluster, range(10), "kept")
        server = cluster.roles.servers[0]
        os.kill(server.pid, signal.SIGSTOP)
        last = max(tmp_path.glob("**/log/1/1/*"))
        last.write_bytes(b"XXXX" + last.read_bytes()[4:])
        server.kill()
        server.start()
        wait_for("the seal to be overdue", lambda: cluster.rest.get("/v1/admin/servers")["servers"][0]["waiting_tablets"])
        wait_for("the fault", lambda: "WAL whose end is unknown" in str(cluster.rest.get("/v1/admin/overview")))
        cluster.cli("admin", "abandon-wal", "1", "--yes")
        assert rows(cluster, "select count(*) from raw.users") == [[10]]


@pytest.mark.long
def test_stele_up_with_authentication_survives_the_loss_of_its_folder(binary: str, tmp_path: Path) -> None:
    with servers.up(binary, tmp_path, f"--store={tmp_path}/bucket", "--log=disk", auth=True) as stele:
        stele.apply(PROJECT)
        put(stele, range(10), "free")
        stele.cli("admin", "flush", USERS)
        put(stele, range(20), "lost")
        stele.cli("derived", "status", "--wait")
        stele.cli("admin", "flush", "app.plans")
        stele.process.kill()
        shutil.rmtree(tmp_path / "data")
        run(binary, "master", "restore", "--data-dir", tmp_path / "data/master", "--store", tmp_path / "bucket")
        stele.process.start()
        stele.cli("admin", "abandon-wal", "1", "--yes")
        assert rows(stele, "select plan, count(*) from raw.users group by 1") == [["free", 10]]
        expect_derived_equal_sql(stele)

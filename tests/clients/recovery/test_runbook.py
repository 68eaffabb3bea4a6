"""Every `stele` command of the runbook, taken from the page. A procedure runs against the failure that it is for.

test_full_disk.py runs the procedure for a full disk, and tests/kubernetes the `kubectl` commands.
"""

import json
import random
import re
import shutil
import urllib.parse
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.rest import wait_for
from recovery_support import (
    PROJECT,
    USERS,
    expect_derived_equal_sql,
    put,
    refusal,
    rows,
    small_cluster,
)
from runbook import PLACEHOLDER, SECTIONS, Entry
from support import servers

pytestmark = pytest.mark.long

COUNT = "select plan, count(*) from raw.users group by 1"
# The entries that have a test of their own.
PROCEDURES = {
    "SteleMasterQuorumAtRisk",
    "SteleTabletsUnavailable",
    "SteleCompactionsFailing",
    "SteleDerivedTableFailing",
    "A WAL volume is lost",
    "A disk is full",
    "A bad load has overwritten a table",
}


def load(cluster: servers.Cluster) -> servers.Cluster:
    cluster.apply(PROJECT)
    put(cluster, range(5000), "team")
    cluster.cli("derived", "status", "--wait")
    cluster.cli("admin", "flush", USERS)
    return cluster


def new_table(cluster: servers.Cluster) -> str:
    name = f"raw.t{random.getrandbits(32)}"
    cluster.rest.post("/v1/tables", {"name": name, "key": [{"id": "int64"}], "columns": {"plan": "string"}})
    cluster.rest.ingest(name, [{"id": i, "plan": "team"} for i in range(20_000)])
    cluster.cli("admin", "flush", name)
    return name


@pytest.fixture
def loaded(binary: str, tmp_path: Path) -> Iterator[servers.Cluster]:
    with small_cluster(binary, tmp_path, "object") as cluster:
        yield load(cluster)


@pytest.fixture(scope="module")
def healthy(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[servers.Cluster]:
    with small_cluster(binary, tmp_path_factory.mktemp("runbook"), "object", count=2) as cluster:
        yield load(cluster)


def test_each_procedure_is_in_the_runbook() -> None:
    assert PROCEDURES <= SECTIONS.keys()


@pytest.mark.parametrize("heading", [heading for heading in SECTIONS if heading not in PROCEDURES and Entry(heading).commands])
def test_the_commands_of_an_entry(healthy: servers.Cluster, heading: str) -> None:
    entry = Entry(heading)
    for command in entry.commands:
        # A split needs a tablet of several blocks, which the halves of an earlier split are not.
        tablet = healthy.rest.tablets(new_table(healthy) if command.startswith("stele admin split") else USERS)[0]
        table = "app.plans" if command.startswith("stele derived") else USERS
        # This cluster has no source and no index, so such a command must get as far as the server's refusal.
        expect = int(not {"SOURCE", "INDEX"}.isdisjoint(PLACEHOLDER.findall(command)))
        entry.run(healthy, command, expect, TABLE=table, TABLET=tablet["id"], SERVER=tablet["server"], SOURCE="shop", INDEX="by_plan")
        if "SERVER" in PLACEHOLDER.findall(command):
            healthy.cli("admin", "undrain", str(tablet["server"]))
    assert rows(healthy, COUNT) == [["team", 5000]]


def test_queries_and_log_lines_exist(binary: str, healthy: servers.Cluster) -> None:
    page = "".join(SECTIONS.values())
    exported = healthy.rest.text("GET", "/metrics") + healthy.roles.servers[0].rest.text("GET", "/metrics")
    healthy.rest.text("POST", "/api/v2/write", "probe value=1")
    for query in re.findall(r"```promql\n(.*?)```", page, re.DOTALL):
        assert healthy.rest.get(f"/api/v1/query?query={urllib.parse.quote(query)}")["status"] == "success"
        assert all(name in exported for name in re.findall(r"stele_\w+", query)), query
    program = Path(binary).read_bytes()
    assert [text for text in re.findall(r"grep '([^']+)'", page) if text.encode() not in program] == []


def test_a_master_is_gone_for_good(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "object", masters=3) as cluster:
        lost = cluster.roles.follower()
        node = next(master["node"] for master in cluster.rest.get("/v1/admin/masters")["masters"] if master["address"] == lost.address)
        lost.kill()
        assert lost.address in Entry("SteleMasterQuorumAtRisk").run_all(cluster, NODE=node)
        assert lost.address not in cluster.cli("admin", "masters")


def test_all_servers_are_drained(loaded: servers.Cluster) -> None:
    loaded.cli("admin", "drain", "1", "--no-wait")
    loaded.roles.servers[0].kill()
    loaded.roles.servers[0].start()
    wait_for("the tablet to wait", lambda: loaded.rest.tablets(USERS)[0]["state"] == "waiting")
    assert "waiting" in Entry("SteleTabletsUnavailable").run_all(loaded, SERVER=1)
    assert rows(loaded, COUNT) == [["team", 5000]]


def test_a_derived_table_is_corrupt(loaded: servers.Cluster) -> None:
    entry = Entry("SteleCompactionsFailing")
    loaded.cli("admin", "flush", "app.plans")
    sstables = list((loaded.folder / f"bucket/tablets/{loaded.rest.tablets('app.plans')[0]['id']}/sst").iterdir())
    entry.run(loaded, "stele inspect", PATH=sstables[0])
    for path in sstables:
        path.write_bytes(bytes(path.stat().st_size))
    refusal(loaded.binary, "inspect", "sstable", sstables[0])
    assert "built anew" in entry.run(loaded, "stele derived verify", expect=2, TABLE="app.plans")
    wait_for("the new table", lambda: loaded.rest.post("/v1/derived/app.plans/verify")["state"] == "sound")
    expect_derived_equal_sql(loaded)
    assert len(entry.commands) == 2


def test_a_deployment_makes_a_table_fail(loaded: servers.Cluster) -> None:
    failing = PROJECT["derived/plans.yaml"] + "tests: [{name: small, expect: n < 5001}]\n"
    loaded.apply({"derived/plans.yaml": failing})
    loaded.cli("derived", "status", "--wait")
    put(loaded, [5000], "team")
    wait_for("the failure", lambda: any(table["state"] == "failed" for table in loaded.rest.get("/v1/derived")["tables"]))
    assert "small" in Entry("SteleDerivedTableFailing").run_all(loaded, TABLE="app.plans")
    expect_derived_equal_sql(loaded)


def test_a_wal_volume_is_lost(binary: str, tmp_path: Path) -> None:
    with small_cluster(binary, tmp_path, "disk") as cluster:
        put(load(cluster), [1], "lost")
        cluster.roles.servers[0].kill()
        shutil.rmtree(tmp_path / "server0")
        cluster.roles.servers[0].start()
        wait_for("waiting tablets", lambda: json.loads(cluster.cli("admin", "servers", "--json"))["servers"][0]["waiting_tablets"])
        assert "may be lost" in Entry("A WAL volume is lost").run_all(cluster, SERVER=1)
        assert rows(cluster, "select plan, n from app.plans") == rows(cluster, COUNT) == [["team", 5000]]


def test_a_bad_load_is_undone(loaded: servers.Cluster) -> None:
    entry, backup = Entry("A bad load has overwritten a table"), (loaded.folder / "backup").as_uri()
    loaded.cli("admin", "snapshot", "create", USERS, "--name", "nightly")
    loaded.cli("admin", "backup", USERS, backup)
    *restores, wait = entry.commands
    for restore in restores:
        put(loaded, range(10), "mistake")
        loaded.cli("derived", "status", "--wait")
        for command in (restore, wait):
            entry.run(loaded, command, TABLE=USERS, URL=backup)
        assert rows(loaded, "select plan, n from app.plans") == rows(loaded, COUNT) == [["team", 5000]]
    assert rows(loaded, "select count(*) from app.history where plan = 'mistake'") == [[20]]

"""A small project, and helpers that lose or copy data folders."""

import shutil
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from harness import processes
from harness.rest import DEADLINE_SECONDS, RestError, wait_for
from harness.server import environment
from support import servers
from support.programs import run
from support.servers import Stele

USERS = "raw.users"
PROJECT = {
    "sources/users.yaml": "{name: raw.users, key: [id: int64], columns: {plan: string}}",
    "derived/plans.yaml": """
name: app.plans
key: {unique: [plan]}
sql: select coalesce(plan, '') as plan, count(*) as n from raw.users group by 1
""",
    "derived/total.yaml": "{name: app.total, sql: 'select sum(n) as n, count(*) as plans from app.plans'}",
    "derived/history.yaml": """
name: app.history
strategy: {scd2: {key: [id], check: [plan], invalidate_deletes: true}}
sql: select id, plan from raw.users
""",
}


@contextmanager
def small_cluster(binary: str, folder: Path, log: str, count: int = 1, masters: int = 1) -> Iterator[servers.Cluster]:
    with processes.cluster(binary, folder, count, log, master_count=masters, server_options=["--stage-worker=false"], workers=0) as roles:
        yield servers.Cluster(binary, folder, roles)


def put(stele: Stele, ids: Sequence[int], plan: str) -> None:
    def ingest() -> bool:
        stele.rest.ingest(USERS, [{"id": i, "plan": plan} for i in ids])
        return True

    wait_for("an acknowledgement", ingest)


def create_users(stele: Stele) -> None:
    stele.rest.post("/v1/tables", {"name": USERS, "key": [{"id": "int64"}], "columns": {"plan": "string"}})


def rows(stele: Stele, query: str) -> list[list[Any]]:
    return list(wait_for(query, lambda: [stele.rest.post("/v1/sql", {"sql": query})["rows"]])[0])


def expect_derived_equal_sql(stele: Stele) -> None:
    pairs = {
        "select plan, n from app.plans order by 1": "select plan, count(*) from raw.users group by 1 order by 1",
        "select n, plans from app.total": "select nullif(count(*), 0), count(distinct plan) from raw.users",
        "select id, plan from app.history where valid_to is null order by 1": "select id, plan from raw.users order by 1",
    }
    for stored, computed in pairs.items():
        wait_for(f"{stored} to equal its SQL", lambda: rows(stele, stored) == rows(stele, computed))  # noqa: B023
    stele.cli("derived", "status", "--wait")
    for table in ("app.plans", "app.total", "app.history"):
        assert "sound" in stele.cli("derived", "verify", table)


def refusal(*command: str | Path, variables: dict[str, str] | None = None, code: int = 1) -> str:
    """The output of a command that must exit with `code`."""
    env = environment() | (variables or {})
    done = subprocess.run(command, env=env, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False)
    assert done.returncode == code, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def copy_folder(source: Path, target: Path) -> Path:
    """Files of a running process may vanish meanwhile, so the exit code says nothing."""
    subprocess.run(["cp", "-a", source, target], capture_output=True, check=False)
    return target


def restore_master(cluster: servers.Cluster) -> None:
    master, folder = cluster.roles.masters[0], cluster.folder / "master0"
    master.kill()
    shutil.rmtree(folder)
    run(cluster.binary, "master", "restore", "--listen", master.address, "--data-dir", folder, "--store", cluster.folder / "bucket")
    master.start()


def positions(stele: Stele) -> list[tuple[str, object]]:
    """Requests that continue a feed and a paged read of `raw.users`."""
    cursor = stele.rest.post(f"/v1/tables/{USERS}/feed", {})["cursor"]
    token = stele.rest.get(f"/v1/tables/{USERS}/rows?limit=1")["next_page_token"]
    return [(f"/v1/tables/{USERS}/feed", {"cursor": cursor}), (f"/v1/tables/{USERS}/rows?limit=1&page_token={token}", None)]


def expect_valid(stele: Stele, requests: list[tuple[str, object]]) -> None:
    for path, body in requests:
        stele.rest.call("POST" if body else "GET", path, body)


def expect_gone(stele: Stele, requests: list[tuple[str, object]]) -> None:
    for request in requests:
        with pytest.raises(RestError, match="before a restore") as failure:
            expect_valid(stele, [request])
        assert failure.value.status == 410

"""The loss of the master's folder and of a WAL volume, and starts on copied folders. No step loses a row of the model."""

import shutil
import subprocess

from harness.rest import RestError, wait_for
from support.programs import run

from ..family import Family, require
from ..model import NOTES, ORDERS, VISITS
from ..world import World
from .writes import store, values

family = Family("disasters")

TABLES = (ORDERS, VISITS, NOTES)


def _cursor(world: World, table: str) -> str:
    return str(world.retried(lambda: world.rest().post(f"/v1/tables/{table}/feed", {}))["cursor"])


def _expect_refused(world: World, table: str, cursor: str) -> None:
    try:
        world.retried(lambda: world.rest().post(f"/v1/tables/{table}/feed", {"cursor": cursor}))
    except RestError as error:
        assert error.status == 410, error
    else:
        raise AssertionError(f"the feed of {table} accepts a cursor from before the loss")


@family.step(1, table=TABLES, rows=values)
def lose_master(world: World, table: str, rows: list[list[int]]) -> None:
    """The runs that follow the write are newer than the checkpoint."""
    require(table in world.model.tables)
    # These wait for a checkpoint, which then has all earlier commands, such as a pause.
    for verb in ("protect", "unprotect"):
        world.cli("admin", verb, table)
    store(world, table, world.new_rows(table, rows))
    cursor, deployment = _cursor(world, table), world.deployment
    deployment.master.kill()
    shutil.rmtree(world.folder / "master")
    run(deployment.binary, "master", "restore", f"--listen={deployment.master.address}", *deployment.storage("master"))
    deployment.master.start()
    deployment.wait_until_serving()
    _expect_refused(world, table, cursor)


@family.step(1, table=TABLES)
def lose_wal(world: World, table: str) -> None:
    """A tablet moves to a new server with its WAL on disk, and is flushed before that volume is lost."""
    require(table in world.model.tables)
    name = f"disk{world.serial()}"
    with world.deployment.extra_server(name, "--log=disk") as process:

        def live() -> list[str]:
            return [str(s["id"]) for s in world.get("/v1/admin/servers")["servers"] if s["address"] == process.address and s["live"]]

        server = wait_for("the new server", live)[0]
        world.cli("admin", "move", str(world.rest().tablets(table)[0]["id"]), "--to", server)
        world.cli("admin", "flush", table)
        cursor = _cursor(world, table)
    shutil.rmtree(world.folder / name)
    wait_for("the server to be dead", lambda: not live(), world.patience)
    assert table in world.cli("admin", "abandon-wal", server, "--yes")
    world.deployment.wait_until_serving()
    _expect_refused(world, table, cursor)


@family.step(1, process=["master", "server0", "server1"])
def start_copy(world: World, process: str) -> None:
    name = f"copy{world.serial()}"
    subprocess.run(["cp", "-a", world.folder / process, world.folder / name], capture_output=True, check=False)
    role = "master" if process == "master" else "tabletserver"
    outcome = world.deployment.run_role(role, name)
    shutil.rmtree(world.folder / name)
    assert outcome.returncode == 1 and "copy of" in outcome.stderr, f"a copy of {process} was not refused:\n{outcome.stderr[-2000:]}"

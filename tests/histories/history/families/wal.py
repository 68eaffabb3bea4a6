"""Changes of the kind of WAL by a rolling restart, and losses that every acknowledged write must survive."""

import shutil
from dataclasses import dataclass

from ..family import Family, require
from ..model import NOTES, ORDERS, VISITS
from ..world import World
from .writes import store, values

family = Family("wal")

SERVERS = ("server0", "server1")
TABLES = (ORDERS, VISITS, NOTES)


@dataclass
class Wal:
    kind: str = "object"


def _expect_replicas(world: World) -> None:
    sets = {server["id"]: server["wal_replicas"] for server in world.get("/v1/admin/servers")["servers"] if server["live"]}
    expected = set(sets) if world.state(Wal).kind == "replicated" else set()
    assert len(sets) == len(SERVERS) and all(set(replicas or ()) == expected for replicas in sets.values()), f"WAL replicas: {sets}"


def _settle(world: World) -> None:
    world.eventually(lambda: _expect_replicas(world))
    world.deployment.wait_until_serving()


@family.step(1.5, kind=["replicated", "replicated", "object"], how=["stop", "kill"], table=TABLES, rows=values)
def change_kind(world: World, kind: str, how: str, table: str, rows: list[list[int]]) -> None:
    """All later steps run on the new kind."""
    require(kind != world.state(Wal).kind and table in world.model.tables)
    for name in SERVERS:
        server = world.deployment.processes[name]
        store(world, table, world.new_rows(table, rows))
        if how == "kill":
            server.kill()
        else:
            assert server.stop() == 0, f"{name} did not stop in order:\n{server.output()[-2000:]}"
        server.set_option("--log", kind)
        server.start()
        world.deployment.wait_until_serving()
    world.state(Wal).kind = kind
    _settle(world)


@family.step(1, name=SERVERS, others=["run", "crash"], table=TABLES, rows=values)
def lose_volume(world: World, name: str, others: str, table: str, rows: list[list[int]]) -> None:
    """With a replicated WAL, the write is usually not in the object store yet."""
    require(table in world.model.tables)
    _settle(world)
    store(world, table, world.new_rows(table, rows))
    killed = [world.deployment.processes[one] for one in SERVERS if one == name or others == "crash"]
    for server in killed:
        server.kill()
    shutil.rmtree(world.folder / name)
    for server in killed:
        server.start()
    _settle(world)

"""Backups of the whole cluster, restores of one table from them, and the loss of the bucket with all volumes."""

import copy

from ..family import Family, require
from ..model import COPIES, NOTES, ORDERS, VISITS, Table
from ..world import World
from .copies import copied_table
from .writes import store, values

family = Family("backups")

TABLES = (ORDERS, VISITS, NOTES)


class Newest(dict[str, Table]):
    """The tables in the newest backup."""


def _repository(world: World) -> str:
    return (world.folder / "backups" / "cluster").as_uri()


@family.step(1.5)
def back_up(world: World) -> None:
    world.cli("admin", "backup", "create", _repository(world))
    world.state(Newest).update(copy.deepcopy({name: world.model.tables[name] for name in TABLES}))


@family.step(0.5)
def verify_and_delete_oldest(world: World) -> None:
    backups = world.get("/v1/admin/backups")["backups"]
    require(len(backups) > 1)
    world.cli("admin", "backup", "delete", backups[-1]["id"])
    world.cli("admin", "backup", "verify")


@family.step(1.5, table=TABLES, name=COPIES)
def restore_table(world: World, table: str, name: str) -> None:
    require(world.state(Newest) and name not in world.model.tables)
    world.cli("admin", "restore", _repository(world), name, "--table", table)
    world.model.tables[name] = copied_table(world, world.state(Newest)[table], name)
    world.model.apply_ledger()


def _expect_paused_connectors(world: World) -> None:
    states = {one["name"]: one["state"] for one in world.get("/v1/connectors")["connectors"]}
    assert set(states.values()) <= {"paused"}, f"a connector runs after the restore: {states}"


@family.step(1, table=TABLES, rows=values)
def lose_everything(world: World, table: str, rows: list[list[int]]) -> None:
    """The backup is cut while derived tables catch up with a write. The write after the backup is lost."""
    store(world, table, world.new_rows(table, rows))
    back_up(world)
    lost = [row for row in world.new_rows(table, rows) if world.model.accepts(table, row)]
    if lost:
        world.retried(lambda: world.rest().ingest(table, lost))
    was_running = [one for one in world.get("/v1/connectors")["connectors"] if one["state"] not in ("paused", "removing")]
    world.deployment.restore(_repository(world))
    # A connector reports that it is paused once a gateway has claimed it.
    world.eventually(lambda: _expect_paused_connectors(world))
    world.cli("admin", "resume", "--take-over")
    for connector in was_running:
        world.cli(connector["kind"], "resume", connector["name"])
    world.cli("source", "list", "--wait")

"""Snapshots, backups, clones and restores, and the loss of a table."""

import copy
from dataclasses import replace

from ..family import Family, require
from ..model import COPIES, NOTES, ORDERS, VISITS, Table
from ..world import World
from .tables import expect_no_erased, expect_no_leak

family = Family("copies")

ORIGINS = (ORDERS, VISITS, NOTES, NOTES)
KINDS = ("snapshot", "backup")


class Saved(dict[tuple[str, str], tuple[str, Table]]):
    """The newest snapshot and the newest backup of each table: the argument that restores it, and its content."""


class Lost(dict[int, tuple[set[str], frozenset[str]]]):
    """The last tags and row policy of each dropped table, by its incarnation."""


def copied_table(world: World, content: Table, name: str) -> Table:
    """A copy follows the table that it was taken from. A subject also comes from a later table of that name."""
    origin = world.model.tables[content.origin]
    follows = content.incarnation == origin.incarnation
    has_subject = content.has_subject or origin.has_subject
    copied = replace(copy.deepcopy(content), name=name, follows=follows, has_subject=has_subject, incarnation=world.serial())
    if not follows:
        last_tags, copied.kept_regions = world.state(Lost)[content.incarnation]
        copied.tags |= last_tags
    return copied


@family.step(2, table=ORIGINS, kind=KINDS)
def save(world: World, table: str, kind: str) -> None:
    name = f"saved{world.serial()}"
    if kind == "snapshot":
        world.cli("admin", "snapshot", "create", table, f"--name={name}")
        source = f"{table}@{name}"
    else:
        source = (world.folder / "backups" / name).as_uri()
        world.cli("admin", "backup", table, source)
    world.state(Saved)[table, kind] = source, copy.deepcopy(world.model.tables[table])


@family.step(0.7, table=ORIGINS)
def drop_snapshot(world: World, table: str) -> None:
    require((table, "snapshot") in world.state(Saved))
    world.cli("admin", "snapshot", "drop", world.state(Saved).pop((table, "snapshot"))[0])


@family.step(1, table=ORIGINS, name=COPIES)
def clone(world: World, table: str, name: str) -> None:
    require(name not in world.model.tables)
    world.cli("admin", "clone", table, name)
    world.model.tables[name] = copied_table(world, world.model.tables[table], name)


@family.step(3, table=ORIGINS, kind=KINDS, name=COPIES)
def restore(world: World, table: str, kind: str, name: str) -> None:
    require((table, kind) in world.state(Saved) and name not in world.model.tables)
    source, content = world.state(Saved)[table, kind]
    world.cli("admin", "restore", source, name)
    world.model.tables[name] = copied_table(world, content, name)
    world.model.apply_ledger()


@family.step(1.5, name=COPIES)
def drop_copy(world: World, name: str) -> None:
    require(name in world.model.tables)
    world.cli("table", "delete", name)
    del world.model.tables[name]


@family.step(1.2, kind=[*KINDS, *KINDS, None])
def lose_table(world: World, kind: str | None) -> None:
    """Drops a table, restores it unless `kind` is null, and applies the project."""
    require(kind is None or (NOTES, kind) in world.state(Saved))
    model, lost = world.model, world.model.tables[NOTES]
    world.cli("table", "delete", NOTES)
    for table in model.tables.values():
        if table.follows and table.origin == NOTES:
            table.tags, table.kept_regions, table.follows = model.tags(table.name), model.regions(table.name), False
    world.state(Lost)[lost.incarnation] = set(lost.tags), model.regions(NOTES)
    lost.rows, lost.incarnation = {}, world.serial()
    if kind:
        source, content = world.state(Saved)[NOTES, kind]
        world.cli("admin", "restore", source, NOTES)
        # The apply would declare the subject and the tags again.
        expect_no_erased(world, NOTES)
        expect_no_leak(NOTES, world.read_if_present(NOTES, "reader"), model.regions(NOTES), model.masked(NOTES))
        lost.rows = {key: dict(row) for key, row in content.rows.items() if not (content.has_subject and row["user_id"] in model.erased)}
    world.apply("--yes")

"""Reads and restores as of an earlier time, the replacement of a table under its readers, and undrops."""

import copy
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from ..family import Family, require
from ..model import COPIES, NOTES, ORDERS, VISITS, Table
from ..protocols import ERRORS, QUERIES
from ..world import PRINCIPALS, World, expect_rows
from .copies import copied_table
from .uploads import Uploads

family = Family("undo")

TABLES = (ORDERS, VISITS, NOTES)


class Marks(dict[str, tuple[str, Table]]):
    """An earlier time for each table, and its content then."""


@dataclass
class DroppedCopy:
    id: int
    content: Table
    # The model does not follow the declarations that later applies pass on to a dropped table.
    applies: int


class Dropped(dict[str, DroppedCopy]):
    """By name."""


@family.declaration
def declare(world: World) -> None:
    for table in world.model.tables.values():
        table.history = "1d"


@family.setup
def mark_all(world: World) -> None:
    for name in TABLES:
        mark(world, name)


@family.step(1.5, table=TABLES)
def mark(world: World, table: str) -> None:
    world.state(Marks)[table] = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ"), copy.deepcopy(world.model.tables[table])


def _marked(world: World, name: str) -> tuple[str, Table]:
    """The time of the mark, and the table with its present declarations and the rows of then, except those of erased users."""
    (time, earlier), present = world.state(Marks)[name], world.model.tables[name]
    require(earlier.incarnation == present.incarnation)
    return time, replace(present, rows={key: dict(row) for key, row in earlier.rows.items() if world.model.accepts(name, row)})


def _pass_tags_on(world: World, name: str) -> None:
    for table in world.model.tables.values():
        if table.follows and table.origin == name:
            table.tags = world.model.tags(table.name)


@family.step(3, table=TABLES, protocol=list(QUERIES), principal=PRINCIPALS)
def look_back(world: World, table: str, protocol: str, principal: str) -> None:
    time, content = _marked(world, table)
    past = world.draft()
    past.tables[table] = content
    sql = f"select {', '.join(content.columns)} from {table} for system_time as of '{time}'"
    try:
        found = QUERIES[protocol](world, principal, sql)
    except ERRORS as error:
        # An erasure ends the history.
        if not (world.model.erased and "history" in str(error)):
            raise
    else:
        expect_rows(f"`{sql}` over {protocol} as {principal}", found, past.view(table, principal))


@family.step(1.5, table=TABLES, name=COPIES)
def restore_to_time(world: World, table: str, name: str) -> None:
    """After an erasure, a snapshot may stand in for the history."""
    time, content = _marked(world, table)
    require(name not in world.model.tables and not world.model.erased)
    world.cli("admin", "restore", table, name, f"--at={time}")
    world.model.tables[name] = copied_table(world, content, name)


@family.step(1, table=TABLES)
def rewind(world: World, table: str) -> None:
    time, content = _marked(world, table)
    require(table not in world.state(Uploads) and not world.model.erased)
    world.cli("admin", "restore", table, table, f"--at={time}", "--replace")
    world.model.tables[table] = content
    _pass_tags_on(world, table)
    mark(world, table)


@family.step(1)
def drop_and_undrop(world: World) -> None:
    require(NOTES not in world.state(Uploads))
    world.cli("table", "delete", NOTES)
    world.cli("admin", "undrop", NOTES)
    _pass_tags_on(world, NOTES)


@family.step(1.5, name=COPIES)
def drop_copy(world: World, name: str) -> None:
    require(name in world.model.tables)
    world.cli("table", "delete", name)
    newest = next(table for table in world.get("/v1/admin/dropped-tables")["tables"] if table["name"] == name)
    world.state(Dropped)[name] = DroppedCopy(newest["id"], world.model.tables.pop(name), world.applies)


@family.step(4, name=COPIES)
def undrop_copy(world: World, name: str) -> None:
    found = world.state(Dropped)
    require(name in found and name not in world.model.tables and found[name].applies == world.applies)
    dropped = found.pop(name)
    world.cli("admin", "undrop", name, f"--id={dropped.id}")
    world.model.tables[name] = dropped.content
    world.model.apply_ledger()


@family.step(0.5, name=COPIES)
def purge_copy(world: World, name: str) -> None:
    require(name in world.state(Dropped))
    world.cli("admin", "dropped", "purge", name, f"--id={world.state(Dropped).pop(name).id}")

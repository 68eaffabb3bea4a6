"""Writes and deletes through every protocol."""

from random import Random

from ..family import Family, require
from ..model import COPIES, IDS, NOTES, ORDERS, REGIONS, USERS, VISITS, Row, user
from ..protocols import ERRORS, WRITERS, mutate, write_command
from ..world import World
from .erasures import Promises

family = Family("writes")

WRITABLE = (ORDERS, ORDERS, VISITS, NOTES, *COPIES)
# A load of this many values becomes an SSTable.
SSTABLE_VALUES = 1 << 16


def values(random: Random, most: int = 3) -> list[list[int]]:
    """The argument of `World.new_rows`."""
    return [[key, random.randrange(len(REGIONS)), random.randrange(100)] for key in random.sample(IDS, random.randint(1, most))]


def store(world: World, name: str, rows: list[Row], protocol: str = "ingest") -> None:
    """Protocols differ in what they keep of a batch with a bad row. So each row of an erased subject is sent alone, and must fail."""
    table, send = world.model.tables[name], WRITERS[protocol]
    if accepted := [row for row in rows if world.model.accepts(name, row)]:
        send(world, table, accepted)
        world.model.store(name, accepted)
    for row in rows:
        if row not in accepted:
            try:
                send(world, table, [row])
            except ERRORS:
                continue
            raise AssertionError(f"{name} accepted a row of an erased subject over {protocol}: {row}")


@family.step(20, table=WRITABLE, protocol=list(WRITERS), rows=values)
def write(world: World, table: str, protocol: str, rows: list[list[int]]) -> None:
    require(table in world.model.tables)
    store(world, table, world.new_rows(table, rows), protocol)


@family.step(2, table=WRITABLE, rows=lambda random: values(random, 1))
def load(world: World, table: str, rows: list[list[int]]) -> None:
    """A bulk load, which skips the WAL. It repeats one row, so that the model stays small."""
    require(table in world.model.tables)
    stored, [row] = world.model.tables[table], world.new_rows(table, rows)
    require(world.model.accepts(table, row))
    count = SSTABLE_VALUES // (len(stored.columns) - len(stored.key) + 1) + 1
    write_command(world, stored, [row] * count, "--batch", str(count))
    world.model.store(table, [row])


@family.step(3, table=WRITABLE, key=IDS)
def delete_row(world: World, table: str, key: int) -> None:
    require(table in world.model.tables and key in world.model.tables[table].rows)
    row = world.model.tables[table].rows.pop(key)
    mutate(world, table, [{"key": {part: row[part] for part in world.model.tables[table].key}, "delete": "row"}])


@family.step(1, table=[ORDERS, NOTES], number=range(USERS))
def delete_range(world: World, table: str, number: int) -> None:
    owner, stored = user(table, number), world.model.tables[table]
    world.retried(lambda: world.rest().call("DELETE", f"/v1/tables/{table}/rows?user_id={owner}"))
    stored.rows = {key: row for key, row in stored.rows.items() if row["user_id"] != owner}
    # A documented limit: the tombstone stores the id of an erased user again.
    for markers in world.state(Promises).values():
        markers.pop(owner, None)

"""Events under the key `(user_id, at desc)`. Each tablet has every time slice, and the halves of a split share their SSTables."""

import json
import time
from dataclasses import dataclass, field
from functools import partial

from ..family import Family, require
from ..model import USERS, Row, user
from ..protocols import execute_rest
from ..world import World, expect_rows

family = Family("slices")

EVENTS, COPY = "trail.events", "trail.events_copy"
SPEC = {
    "name": EVENTS,
    "key": [{"user_id": "string"}, {"at": "timestamp desc"}],
    "columns": {"serial": "int64"},
    "time_column": "at",
    "subject": {"column": "user_id"},
}
AGES_IN_HOURS = (0, 5, 40, 100, 200, 1_000, 10_000)
# A tablet keeps 400 days apart, and merges the older ones into months.
BACKFILLED_DAYS = 440
WEEK_HOURS = 7 * 24
MAX_TABLETS = 3

# The serial of each event, by its user and its time.
Events = dict[tuple[str, str], int]


@dataclass
class Trail:
    began: float = field(default_factory=time.time)
    tables: dict[str, Events] = field(default_factory=lambda: {EVENTS: {}})
    # The location and the content of the newest backup.
    backup: tuple[str, Events] | None = None

    def at(self, age: int) -> str:
        return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(self.began - age * 3600))


def _store(world: World, table: str, events: list[tuple[int, int]]) -> None:
    """Each of `events` is the number of a user and an age."""
    trail, serial = world.state(Trail), world.serial()
    keys = [(user(EVENTS, number), trail.at(age)) for number, age in events if user(EVENTS, number) not in world.model.erased]
    if keys:
        world.retried(lambda: world.rest().ingest(table, [{"user_id": owner, "at": at, "serial": serial} for owner, at in keys]))
        trail.tables[table].update(dict.fromkeys(keys, serial))


def _tablets(world: World, table: str) -> list[Row]:
    require(table in world.state(Trail).tables)
    return list(world.get(f"/v1/admin/tablets?table={table}")["tablets"])


@family.setup
def load(world: World) -> None:
    world.cli("table", "create", world.file(SPEC))
    _store(world, EVENTS, [(number, age) for number in range(USERS) for age in AGES_IN_HOURS[number % 2 :: 2]])
    world.cli("admin", "flush", EVENTS)


@family.step(1.5, table=[EVENTS, EVENTS, COPY], number=range(USERS), age=AGES_IN_HOURS)
def write(world: World, table: str, number: int, age: int) -> None:
    require(table in world.state(Trail).tables)
    _store(world, table, [(number, age), (number + 1, age + 1)])


@family.step(0.2)
def backfill(world: World) -> None:
    _store(world, EVENTS, [(day, day * 24) for day in range(BACKFILLED_DAYS)])
    world.cli("admin", "flush", EVENTS)


@family.step(0.7, table=[EVENTS, EVENTS, COPY], number=range(USERS), age=AGES_IN_HOURS)
def delete_older(world: World, table: str, number: int, age: int) -> None:
    trail, owner = world.state(Trail), user(EVENTS, number)
    require(table in trail.tables)
    execute_rest(world, f"""delete from {table} where user_id = '{owner}' and "at" <= '{trail.at(age)}'""")
    trail.tables[table] = {key: serial for key, serial in trail.tables[table].items() if key[0] != owner or key[1] > trail.at(age)}


@family.step(1, table=[EVENTS, EVENTS, COPY], before=["u4", "u8", "uc"])
def split(world: World, table: str, before: str) -> None:
    tablets = _tablets(world, table)
    starts = [(tablet.get("start_key") or {}).get("values") or [] for tablet in tablets]
    require(len(tablets) < MAX_TABLETS and [before] not in starts)
    holder = [tablet["id"] for tablet, start in zip(tablets, starts, strict=True) if start < [before]][-1]
    world.cli("admin", "split", str(holder), "--at", json.dumps([before]))


@family.step(0.5, table=[EVENTS, COPY])
def merge(world: World, table: str) -> None:
    tablets = _tablets(world, table)
    require(len(tablets) > 1)
    world.cli("admin", "merge", str(tablets[0]["id"]), str(tablets[1]["id"]))


@family.step(1, table=[EVENTS, EVENTS, COPY], how=["flush", "flush", "compact"])
def rewrite(world: World, table: str, how: str) -> None:
    require(table in world.state(Trail).tables)
    world.cli("admin", how, table)


@family.step(0.5)
def back_up(world: World) -> None:
    trail, location = world.state(Trail), (world.folder / "backups" / f"trail{world.serial()}").as_uri()
    world.cli("admin", "backup", EVENTS, location)
    trail.backup = location, dict(trail.tables[EVENTS])


@family.step(1, source=["table", "backup"])
def copy(world: World, source: str) -> None:
    """Replaces the copy by a clone or a restore."""
    trail = world.state(Trail)
    require(source == "table" or trail.backup)
    if COPY in trail.tables:
        world.cli("table", "delete", COPY)
    origin, events = trail.backup if source == "backup" and trail.backup else (EVENTS, trail.tables[EVENTS])
    world.cli("admin", "clone" if source == "table" else "restore", origin, COPY)
    trail.tables[COPY] = dict(events)


def _expect_events(world: World, table: str) -> None:
    trail = world.state(Trail)
    rows = [{"user_id": owner, "at": at, "serial": serial} for (owner, at), serial in trail.tables[table].items() if owner not in world.model.erased]
    expect_rows(table, world.read(table), rows)
    owner, start = user(EVENTS, len(rows)), trail.at(WEEK_HOURS)
    week = world.get(f"/v1/tables/{table}/rows?user_id={owner}&from={start}")["rows"]
    expect_rows(f"the week of {owner} in {table}", week, [row for row in rows if row["user_id"] == owner and str(row["at"]) >= start])
    assert week == sorted(week, key=lambda row: str(row["at"]), reverse=True), f"the week of {owner} in {table} is out of order"


@family.invariant
def events_equal_the_model(world: World) -> None:
    for table in world.state(Trail).tables:
        check = partial(_expect_events, world, table)
        world.eventually(check) if world.model.erased else check()

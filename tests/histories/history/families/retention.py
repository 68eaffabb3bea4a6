"""A shorter retention or GC rule hides old data. All of it returns when the change is taken back."""

import time
from dataclasses import dataclass, field

from ..family import Family, require
from ..world import World
from .deployments import Undo, undoable

family = Family("retention")

SAMPLES, EVENTS = "fleet.samples", "fleet.events"
DAY = 86_400
AGES_IN_DAYS = (1, 10, 100)
RETENTIONS_IN_DAYS = (5, 50, 500)


@dataclass
class Retentions:
    days: dict[str, int] = field(default_factory=lambda: dict.fromkeys([SAMPLES, EVENTS], max(RETENTIONS_IN_DAYS)))


def _samples_spec(days: int) -> object:
    return {"name": SAMPLES, "metrics": {"retention": {"raw": "2d", "hourly": f"{days}d"}}}


def _events_spec(days: int) -> object:
    families = {name: {"gc": {"max_age_seconds": days * DAY}} for name in ("data", "attrs")}
    return {"name": EVENTS, "key": [{"at": "timestamp"}], "columns": {"age": "int64"}, "time_column": "at", "families": families}


def _declare(world: World, days: int) -> None:
    world.state(Retentions).days[SAMPLES] = days
    world.model.files["sources/samples.yaml"] = _samples_spec(days)


def _restorer(world: World) -> Undo:
    days = world.state(Retentions).days[SAMPLES]

    def restore() -> Undo:
        redo = _restorer(world)
        _declare(world, days)
        return redo

    return restore


@family.declaration
def declare(world: World) -> None:
    _declare(world, max(RETENTIONS_IN_DAYS))


@family.setup
def load(world: World) -> None:
    times = {age: time.strftime("%Y-%m-%dT%H:30:00Z", time.gmtime(time.time() - age * DAY)) for age in AGES_IN_DAYS}
    world.cli("table", "create", world.file(_events_spec(max(RETENTIONS_IN_DAYS))))
    world.retried(lambda: world.rest().ingest(EVENTS, [{"at": at, "age": age} for age, at in times.items()]))
    world.retried(lambda: world.rest().ingest(SAMPLES, [{"name": "age", "labels": {}, "time": at, "value": age} for age, at in times.items()]))


@family.step(1, days=RETENTIONS_IN_DAYS, route=["apply", "table change"])
def keep_roll_ups(world: World, days: int, route: str) -> None:
    require(days != world.state(Retentions).days[SAMPLES])
    with undoable(world, _restorer(world)):
        _declare(world, days)
        if route == "apply":
            world.apply("--yes")
        else:
            world.cli("table", "change", world.file(_samples_spec(days)))
            world.applies += 1
        world.eventually(lambda: old_data_follows_the_retention(world))


@family.step(1, days=RETENTIONS_IN_DAYS)
def keep_events(world: World, days: int) -> None:
    require(days != world.state(Retentions).days[EVENTS])
    world.cli("table", "change", world.file(_events_spec(days)))
    # This table is too small for a background compaction, which would show a missing grace period.
    if days < world.state(Retentions).days[EVENTS]:
        assert world.get(f"/v1/tables/{EVENTS}").get("grace_until"), f"the shorter retention of {EVENTS} has no grace period"
    world.state(Retentions).days[EVENTS] = days


@family.step(0.5, table=[EVENTS, SAMPLES, f"{SAMPLES}_hourly"])
def flush(world: World, table: str) -> None:
    world.cli("admin", "flush", table)


def _expect_ages(world: World, table: str, column: str, days: int) -> None:
    found, expected = sorted(row[column] for row in world.read(table)), [age for age in AGES_IN_DAYS if age < days]
    assert found == expected, f"{table} keeps {days} days, but has data of the ages {found}"


@family.invariant
def old_data_follows_the_retention(world: World) -> None:
    days = world.state(Retentions).days
    world.eventually(lambda: _expect_ages(world, EVENTS, "age", days[EVENTS]))
    world.eventually(lambda: _expect_ages(world, f"{SAMPLES}_hourly", "max", days[SAMPLES]))

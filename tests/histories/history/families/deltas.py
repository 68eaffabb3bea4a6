"""Tables that run as deltas, and changes of `refresh` and `distribute`. Their hidden state holds markers, so erasures must reach it."""

from dataclasses import replace
from functools import partial

from harness.derived import DELTA, WHOLE, path_of

from ..family import Family, require
from ..model import IDS, REGIONS, VISITS, Definition, production_name, user
from ..world import World
from .declarations import report_name
from .tables import REPORT, settled_states
from .writes import store

family = Family("deltas")

INCREMENTAL = {"refresh": "incremental"}
# `HAVING` hides some groups, which only the state holds.
TOTALS = Definition(
    "app.totals",
    VISITS,
    ("region", "count(distinct user_id) as users", "sum(amount) as amount", "max(email) as email"),
    "group by region having count(*) > 3",
    INCREMENTAL,
)
PAIRS = Definition(
    "app.pairs",
    VISITS,
    ("a.user_id as user_id", "a.region as region", "a.amount + b.amount as amount"),
    f"a join {VISITS} b on a.region = b.region and a.user_id = b.user_id",
    INCREMENTAL,
)
TABLES = (TOTALS.name, PAIRS.name)
PATHS = {"incremental": DELTA, "full": WHOLE}


@family.declaration
def declare(world: World) -> None:
    world.model.definitions |= {TOTALS.name: TOTALS, PAIRS.name: PAIRS}


@family.step(3, table=[*TABLES, REPORT.name], mode=["incremental", "incremental", "auto", "full"])
def set_refresh(world: World, table: str, mode: str) -> None:
    name = report_name(world) if table == REPORT.name else table
    require(name and world.model.definitions[name].options.get("refresh", "auto") != mode)
    with world.applying("--yes") as draft:
        old = draft.definitions[str(name)]
        draft.definitions[old.name] = replace(old, options={**old.options, "refresh": mode})


@family.step(1, table=TABLES, mode=["always", "never", "auto"])
def set_distribute(world: World, table: str, mode: str) -> None:
    """The cluster has no stage workers, so even `always` must fall back to one process."""
    require(world.model.definitions[table].options.get("distribute", "auto") != mode)
    with world.applying("--yes") as draft:
        old = draft.definitions[table]
        draft.definitions[table] = replace(old, options={**old.options, "distribute": mode})


def _is_erasing(world: World) -> bool:
    """An erasure deletes state, starts runs of its own, and purges old versions."""
    return any(receipt["state"] != "done" for receipt in world.get("/v1/privacy/erasures")["erasures"])


def _last_path(world: World, name: str) -> str:
    """Each gateway reports its own last run."""
    statuses = [world.retried(partial(gateway.rest.get, f"/v1/derived/{name}"))["status"] for gateway in world.deployment.gateways]
    last = max((status["last_run"] for status in statuses if status and status.get("last_run")), key=lambda run: run["ended_at"])
    return path_of(last)


@family.step(3, key=IDS, region=range(len(REGIONS)))
def write_twice(world: World, key: int, region: int) -> None:
    """The first write may rebuild the state, as after a restore. The second one must take the declared path."""
    require(user(VISITS, key) not in world.model.erased)
    was_erasing = _is_erasing(world)
    for amount in 101, 102:
        store(world, VISITS, world.new_rows(VISITS, [(key, region, amount)]))
        world.eventually(partial(settled_states, world))
    if not (was_erasing or _is_erasing(world)):
        for name in TABLES:
            mode, path = world.model.definitions[name].options["refresh"], _last_path(world, name)
            assert path == PATHS.get(mode, path), f"{name} has `refresh: {mode}`, but took the path '{path}'"


@family.step(1)
def verify(world: World) -> None:
    is_erasing = _is_erasing(world)
    for name in world.model.definitions:
        if name == production_name(name) and not (is_erasing or world.model.is_held(name)):
            result = world.retried(partial(world.rest().post, f"/v1/derived/{name}/verify?recompute=true"))
            assert result["state"] == "sound", result


@family.invariant
def no_table_repairs_itself(world: World) -> None:
    """A repair would hide wrong state from the other invariants."""
    for gateway in world.deployment.gateways:
        assert gateway.rest.metric("stele_derived_repairs_total") == 0, f"a run of {gateway.address} has found inconsistent state"

"""A table whose data test can fail, a table below it, and pauses. An updater competes with the gateways for the runs."""

from harness.rest import Rest

from ..family import Family, require
from ..model import IDS, VISITS, Definition
from ..world import World, expect_rows
from .wal import Wal
from .writes import store, values

family = Family("pipelines")

LIMIT = 900
CHECKED = Definition(
    "app.checked",
    VISITS,
    ("id", "user_id", "region", "amount"),
    options={"key": {"unique": ["id"]}, "retries": 1, "columns": {"amount": {"tests": [{"range": {"min": 0, "max": LIMIT}}]}}},
    fails_if=f"amount > {LIMIT}",
)
BELOW = Definition(
    "app.below", CHECKED.name, ("region", "count(*) as visits", "sum(amount) as amount"), "group by region", {"key": {"unique": ["region"]}}
)
TABLES = (CHECKED.name, BELOW.name)


@family.declaration
def declare(world: World) -> None:
    world.model.definitions |= {CHECKED.name: CHECKED, BELOW.name: BELOW}


@family.setup
def start_updater(world: World) -> None:
    world.deployment.start_updater(CHECKED.name)


@family.step(1.5, key=IDS)
def break_data(world: World, key: int) -> None:
    store(world, VISITS, world.new_rows(VISITS, [(key, 0, LIMIT + 1)]))


@family.step(3)
def repair_data(world: World) -> None:
    """The table must recover without `resume`."""
    require(world.model.fails(CHECKED.name))
    bad = world.model.rows(CHECKED.name, str(CHECKED.fails_if))
    store(world, VISITS, world.new_rows(VISITS, [(row["id"], 1, 1) for row in bad]))


@family.step(1, table=TABLES)
def pause(world: World, table: str) -> None:
    require(table not in world.model.paused)
    world.cli("derived", "pause", table)
    world.model.paused.add(table)


@family.step(4, table=TABLES)
def resume(world: World, table: str) -> None:
    require(table in world.model.paused)
    world.cli("derived", "resume", table)
    world.model.paused.remove(table)


@family.step(2, rows=values)
def write_and_wait(world: World, rows: list[list[int]]) -> None:
    """`status --wait` exits with 0 only if the table has the rows. It must not fail without a cause."""
    store(world, VISITS, world.new_rows(VISITS, rows))
    outcome = world.try_cli("derived", "status", "--wait", BELOW.name)
    assert outcome.code == 0 or world.model.is_held(BELOW.name), outcome.output
    if outcome.code == 0:
        expect_rows(f"{BELOW.name} after `status --wait`", world.read(BELOW.name), world.model.rows(BELOW.name))


def _expect_overview(world: World) -> None:
    """An earlier invariant has compared the gateways with the model."""
    model = world.model
    states = {"paused": len(model.paused), "failed": sum(model.fails(name) for name in set(TABLES) - model.paused)}
    master = Rest(world.deployment.master.address, world.tokens["admin"])
    overview = world.retried(lambda: master.get("/v1/admin/overview"))
    for state, count in states.items():
        assert overview["derived"].get(state, 0) == count, f"the gateways report {states}, and the master {overview['derived']}"
    is_healthy = all(problem["severity"] == "info" for problem in overview["attention"])
    assert not (is_healthy and states["failed"]), f"a table has failed, but the cluster is healthy: {overview}"


@family.invariant
def the_master_reports_the_same_states(world: World) -> None:
    world.eventually(lambda: _expect_overview(world))


@family.step(1)
def admin_status(world: World) -> None:
    has_failed = world.model.fails(CHECKED.name) and CHECKED.name not in world.model.paused
    # The server of a lost WAL never returns, and is reported for an hour.
    expected = ["is dead. No tablet depends on it"]
    if world.state(Wal).kind == "replicated":
        expected += ["has 2 of 3 WAL replicas", "share a zone or have none"]

    def check() -> None:
        outcome = world.try_cli("admin", "status")
        problems = [line for line in outcome.output.splitlines() if line.startswith(("warning", "critical"))]
        only_expected = bool(problems) and all(any(text in line for text in expected) for line in problems)
        assert outcome.code == (2 if has_failed or only_expected else 0), f"`admin status` exited with {outcome.code}:\n{outcome.output}"

    require(has_failed or not world.model.is_held(BELOW.name))
    world.eventually(check)


@family.ending
def recover(world: World) -> None:
    """Lets open erasures finish."""
    for table in sorted(world.model.paused):
        resume(world, table)
    if world.model.fails(CHECKED.name):
        repair_data(world)
    admin_status(world)

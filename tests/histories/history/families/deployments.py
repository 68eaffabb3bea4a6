"""Edits, renames and removals of a definition, an environment, promotions and rollbacks."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial

from ..family import Family, require
from ..model import ORDERS, Definition
from ..world import World
from .declarations import report_name
from .tables import REPORT, expect_no_leak, listed_tables, settled_states

family = Family("deployments")

NAMES = (REPORT.name, "app.summary")
# The last one gives the report hidden state.
FILTERS = (
    "",
    "where amount >= 20",
    "where amount < 70",
    f"join (select region as area, max(user_id) as latest from {ORDERS} group by region) t on region = area where user_id < latest",
)
WIDE = (False, True)
# Takes a change back in the model, and returns the function that makes it again.
Undo = Callable[[], "Undo"]


@dataclass
class Deployments:
    # For each undo environment that the model can follow: its change, and the number of applies at that time.
    undo: dict[str, tuple[Undo, int]] = field(default_factory=dict)
    # The number of applies when the environment `dev` was applied.
    dev_applied_at: int = 0
    # The number of applies when a removal last took a row policy with it.
    policy_pruned_at: int | None = None
    # The report's last policy of its own, and all that it has had during the life of each table outside production.
    last_policy: frozenset[str] | None = None
    policies: dict[str, set[frozenset[str] | None]] = field(default_factory=dict)


def _variant(name: str, clauses: str, wide: bool) -> Definition:
    return replace(REPORT, name=name, clauses=clauses, select=(*REPORT.select, "amount * 2 as doubled") if wide else REPORT.select)


def _serving(world: World) -> Definition:
    name = report_name(world)
    require(name)
    return world.model.definitions[str(name)]


def _dev_name(world: World) -> str | None:
    return next((name for name in world.model.definitions if name.startswith("app__dev.")), None)


def _undo_environments(world: World) -> list[str]:
    """Oldest first."""
    listed = world.get("/v1/environments")
    names = {one["name"] for one in listed["environments"]} | {one["environment"] for one in listed.get("rollbacks", [])}
    return sorted((name for name in names if name.startswith("undo")), key=lambda name: int(name.removeprefix("undo")))


@contextmanager
def undoable(world: World, undo: Undo) -> Iterator[None]:
    """Notes how to take back the change that the block makes."""
    before = _undo_environments(world)
    yield
    world.eventually(partial(settled_states, world))
    for name in set(_undo_environments(world)) - set(before):
        world.state(Deployments).undo[name] = undo, world.applies


def _restorer(world: World, name: str) -> Undo:
    """Puts back the definition as it is now. One that was retired returns with its row policy."""
    definition, policy = world.model.definitions[name], world.model.policies.get(name)

    def restore() -> Undo:
        if name not in world.model.definitions and policy:
            world.model.policies[name] = policy
        redo = _restorer(world, name) if name in world.model.definitions else restore
        world.model.definitions[name] = definition
        world.model.swapped.add(name)
        return redo

    return restore


@family.step(3, clauses=FILTERS, wide=WIDE)
def edit(world: World, clauses: str, wide: bool) -> None:
    old = _serving(world)
    new = _variant(old.name, clauses, wide)
    require(new.sql != old.sql)
    with undoable(world, _restorer(world, old.name)), world.applying("--yes") as draft:
        draft.definitions[old.name] = new


@family.step(1.5, wide=WIDE)
def rename(world: World, wide: bool) -> None:
    """With other columns, Stele may say that it cannot rename. The old table then keeps its protection until it is pruned."""
    old = _serving(world)
    require(not _dev_name(world))
    new, regions = _variant(NAMES[1 - NAMES.index(old.name)], old.clauses, wide), world.model.regions(old.name)
    with world.applying("--yes") as draft:
        del draft.definitions[old.name]
        draft.definitions[new.name] = replace(new, options={**new.options, "renamed_from": old.name})
        if old.name in draft.policies:
            draft.policies[new.name] = draft.policies.pop(old.name)
    world.model.definitions[new.name] = new
    world.state(Deployments).undo.clear()
    if old.name in listed_tables(world):
        expect_no_leak(old.name, world.read_if_present(old.name, "reader"), regions, world.model.masked(new.name))
        assert new.sql != old.sql and "renamed_from" in world.last.output, f"{old.name} is not renamed:\n{world.last.output}"
        world.apply("--yes", "--prune")


@family.step(0.8)
def prune(world: World) -> None:
    name = _serving(world).name
    require(not _dev_name(world))
    has_policy = name in world.model.policies and name not in world.model.swapped
    with undoable(world, _restorer(world, name)), world.applying("--yes", "--prune") as draft:
        del draft.definitions[name]
        draft.policies.pop(name, None)
    if has_policy:
        world.state(Deployments).policy_pruned_at = world.applies


@family.step(5, name=NAMES, wide=WIDE)
def add(world: World, name: str, wide: bool) -> None:
    require(not report_name(world))
    with world.applying("--yes") as draft:
        draft.definitions[name] = _variant(name, "", wide)
    world.state(Deployments).undo.clear()


@family.step(1.5, clauses=FILTERS, wide=WIDE)
def apply_to_dev(world: World, clauses: str, wide: bool) -> None:
    old, draft = _serving(world), world.draft()
    draft.definitions[old.name] = new = _variant(old.name, clauses, wide)
    require(new.sql != old.sql)
    outcome = world.try_apply(draft, "--yes", "--env=dev")
    assert outcome.code == 0, outcome.output
    name = old.name.replace(".", "__dev.")
    world.model.definitions |= {old.name: old, name: replace(new, name=name)}
    world.state(Deployments).dev_applied_at = world.applies


@family.step(3)
def promote(world: World) -> None:
    """Stele may refuse once production has changed."""
    dev, name = _dev_name(world), _serving(world).name
    require(dev)
    with undoable(world, _restorer(world, name)):
        outcome = world.try_confirmed("derived", "promote", "dev")
        assert outcome.code == 0 or world.applies > world.state(Deployments).dev_applied_at, outcome.output
        if outcome.code == 0:
            world.model.definitions[name] = replace(world.model.definitions.pop(str(dev)), name=name)
            world.model.swapped.add(name)


@family.step(1)
def drop_dev(world: World) -> None:
    dev = _dev_name(world)
    require(dev)
    world.cli("derived", "env", "drop", "dev")
    del world.model.definitions[str(dev)]


@family.step(4)
def rollback(world: World) -> None:
    """It must succeed directly after the change. Later it may refuse, and must then change nothing."""
    known, environments = world.state(Deployments).undo, _undo_environments(world)
    require(environments and environments[-1] in known)
    undo, applies = known.pop(environments[-1])
    # An erasure may drop the newest environment at any moment, and the command would then take an older one.
    command = ["derived", "rollback", *(environments[-1:] if world.model.erased else [])]
    outcome = world.try_confirmed(*command)
    if world.state(Deployments).policy_pruned_at == applies == world.applies and not world.model.erased:
        assert outcome.code and "access policy" in outcome.output, f"the rollback does not say what remains:\n{outcome.output}"
    # A removal takes an export or a row policy with it, which no rollback restores.
    if outcome.code and "--partial" in outcome.output and world.applies == applies:
        outcome = world.try_confirmed(*command, "--partial")
    assert outcome.code == 0 or world.applies > applies or world.model.erased, f"the rollback failed:\n{outcome.output}"
    if outcome.code == 0:
        redo = undo()
        world.applies += 1
        known |= {name: (redo, world.applies) for name in set(_undo_environments(world)) - set(environments)}


@family.invariant
def retired_tables_stay_protected(world: World) -> None:
    """A table outside production shows no row that the report has hidden throughout that table's life."""
    state, model, before = world.state(Deployments), world.model, world.state(Deployments).last_policy
    if serving := report_name(world):
        state.last_policy = model.policies.get(serving)
    for name in listed_tables(world):
        if "__" in name and name.partition(".")[2] in ("report", "summary"):
            policies = state.policies.setdefault(name, {before})
            policies.add(state.last_policy)
            regions = frozenset().union(*(policy or model.regions(ORDERS) for policy in policies))
            expect_no_leak(name, world.read_if_present(name, "reader"), regions, model.masked(ORDERS))

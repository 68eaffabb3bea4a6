"""Declarations that come after the rows: columns, tags, subjects and row policies. None of them widens access."""

from collections.abc import Iterator
from contextlib import contextmanager

from .. import project
from ..family import Family, require
from ..model import MARKER_COLUMNS, NOTES, ORDERS, PEOPLE, VISITS, Table
from ..world import World
from .tables import REPORT, expect_no_erased

family = Family("declarations")

DECLARED = (ORDERS, VISITS, NOTES, PEOPLE)
REGION_SETS = (["eu"], ["uk"], ["eu", "uk"])
ROUTES = ("apply", "table change")


def report_name(world: World) -> str | None:
    """The name under which the report serves, unless it is retired."""
    return next((name for name, one in world.model.definitions.items() if one.input == ORDERS and "__" not in name), None)


def policy_holder(world: World, table: str) -> str:
    name = report_name(world) if table == REPORT.name else table
    require(name in world.model.names())
    return str(name)


@contextmanager
def _changing(world: World, name: str, route: str) -> Iterator[Table]:
    """`table change` is for the table that no definition reads."""
    if route == "apply" or name != NOTES:
        with world.applying("--yes") as draft:
            yield draft.tables[name]
    else:
        draft = world.draft()
        yield draft.tables[name]
        world.cli("table", "change", world.file(project.table_spec(draft.tables[name])))
        world.adopt(draft)


@family.step(1.5, table=DECLARED, column=MARKER_COLUMNS, route=ROUTES)
def add_column(world: World, table: str, column: str, route: str) -> None:
    require(table in world.model.tables and column not in world.model.tables[table].columns)
    if table == PEOPLE:
        world.database.sql(f"alter table people add column {column} text")
    with _changing(world, table, route) as changed:
        changed.columns.append(column)


@family.step(3, table=DECLARED, column=MARKER_COLUMNS, route=ROUTES)
def tag(world: World, table: str, column: str, route: str) -> None:
    require(table in world.model.tables and column in set(world.model.tables[table].columns) - world.model.tags(table))
    with _changing(world, table, route) as changed:
        changed.tags.add(column)


@family.step(4, table=DECLARED, route=ROUTES)
def subject(world: World, table: str, route: str) -> None:
    require(table in world.model.tables and not world.model.has_subject(table))
    with _changing(world, table, route) as changed:
        changed.has_subject = True
    # A captured table shows deletes only with its source's next checkpoint.
    if table != PEOPLE and "stay readable" not in world.last.output:
        expect_no_erased(world, table)


@family.step(3, table=[*DECLARED, REPORT.name, REPORT.name], regions=REGION_SETS)
def restrict(world: World, table: str, regions: list[str]) -> None:
    name = policy_holder(world, table)
    require(frozenset(regions) < world.model.regions(name))
    with world.applying("--yes") as draft:
        draft.policies[name] = frozenset(regions)


@family.step(2)
def mask(world: World) -> None:
    require(world.model.sees_tagged)
    with world.applying("--yes") as draft:
        draft.sees_tagged = False

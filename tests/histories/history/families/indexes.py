"""Secondary indexes of raw and derived tables. Their entries hold markers, so erasures must reach them."""

from dataclasses import replace
from functools import partial

from ..family import Family, require
from ..model import NOTES, ORDERS, PEOPLE, VISITS
from ..protocols import QUERIES
from ..world import PRINCIPALS, World, expect_rows
from .declarations import report_name
from .tables import REPORT

family = Family("indexes")

RAW = (ORDERS, VISITS, NOTES, PEOPLE)
COLUMNS = ("email", "email", "amount")


def _declared(world: World) -> list[tuple[str, str]]:
    """The table and the column of each index."""
    raw = [(name, column) for name, table in world.model.tables.items() if not table.is_copy for column in table.indexes]
    return raw + [(name, column) for name, one in world.model.definitions.items() for column in one.options.get("indexes", [])]


def _listed(world: World, table: str, column: str) -> list[dict[str, object]]:
    return [index for index in world.get(f"/v1/tables/{table}/indexes")["indexes"] if index["columns"] == [column]]


@family.declaration
def declare(world: World) -> None:
    world.model.tables[VISITS].indexes = ["email"]


@family.step(3, table=RAW, column=COLUMNS, route=["apply", "rest"])
def add_or_drop(world: World, table: str, column: str, route: str) -> None:
    """The REST routes are for the table that no definition reads."""
    require(table in world.model.tables)
    old = world.model.tables[table].indexes
    new = [other for other in old if other != column] if column in old else [*old, column]
    if route == "apply" or table != NOTES:
        with world.applying("--yes") as draft:
            draft.tables[table].indexes = new
        return
    if column in old:
        [index] = world.eventually(partial(_expect_listed, world, table, column))
        world.rest().call("DELETE", f"/v1/tables/{table}/indexes/{index['name']}")
    else:
        world.rest().post(f"/v1/tables/{table}/indexes", {"columns": [column]})
    world.deployment.synchronize()
    world.model.tables[table].indexes = new
    world.adopt(world.model)


@family.step(1.5, columns=[[], ["email"], ["amount", "email"]])
def index_the_report(world: World, columns: list[str]) -> None:
    name = report_name(world)
    require(name and world.model.definitions[name].options.get("indexes", []) != columns)
    with world.applying("--yes") as draft:
        draft.definitions[str(name)] = replace(draft.definitions[str(name)], options={**REPORT.options, "indexes": columns})


def _expect_listed(world: World, table: str, column: str) -> list[dict[str, object]]:
    found = _listed(world, table, column)
    assert [index["state"] for index in found] == ["ready"], f"the index of {table} on {column} is {found}"
    return found


@family.step(1, number=range(6))
def rebuild(world: World, number: int) -> None:
    declared = _declared(world)
    require(declared)
    table, column = declared[number % len(declared)]
    [index] = world.eventually(partial(_expect_listed, world, table, column))
    world.rest().post(f"/v1/tables/{table}/indexes/{index['name']}/rebuild")


@family.step(4, protocol=list(QUERIES), principal=PRINCIPALS)
def look_up(world: World, protocol: str, principal: str) -> None:
    """An index may lag or be missing, and the answer must be exact. A masked value must find no row."""
    model = world.model
    for table, column in _declared(world):
        values = sorted({row[column] for row in model.rows(table) if column in row})[::4]
        if values and model.knows_view(table, principal):
            expected = [{"id": row["id"]} for row in model.view(table, principal) if row.get(column) in values]
            sql = f"select id from {table} where {column} in ({', '.join(map(repr, values))})"
            check = partial(_expect_query, world, protocol, principal, sql, expected)
            world.eventually(check) if model.raw_table(table).upstream else check()


def _expect_query(world: World, protocol: str, principal: str, sql: str, expected: list[dict[str, object]]) -> None:
    expect_rows(f"`{sql}` over {protocol} as {principal}", QUERIES[protocol](world, principal, sql), expected)


@family.invariant
def declared_indexes_become_ready(world: World) -> None:
    for table, column in _declared(world):
        world.eventually(partial(_expect_listed, world, table, column))

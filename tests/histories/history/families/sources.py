"""A source that captures two tables of PostgreSQL, and a derived table that reads one. The other is stopped, retyped and copied."""

from functools import partial
from typing import Any

from kit.sources import Connector

from ..family import Family
from ..model import IDS, PEOPLE, Definition, Row, Table
from ..world import World, expect_rows
from .tables import FIRST_ROWS
from .writes import values

family = Family("sources")
PETS = "side.pets"


def _pets(weight: str) -> dict[str, Any]:
    return {"from": "public.pets", "name": PETS, "key": [{"id": "int64"}], "columns": {"weight": weight}}


@family.declaration
def declare(world: World) -> None:
    world.database.sql("create table people (id bigint primary key, user_id text, region text, amount bigint, email text)")
    world.database.sql("create table pets (id bigint primary key, weight bigint); insert into pets values (1, 7)")
    world.model.tables[PEOPLE] = Table(PEOPLE, PEOPLE, ("id",), upstream=world.database.url, neighbours=[_pets("int64")])
    select = ("region", "count(*) as people", "sum(amount) as amount")
    world.model.definitions["app.regions"] = Definition("app.regions", PEOPLE, select, "group by region", {"key": {"unique": ["region"]}})
    _upsert(world, [list(row) for row in FIRST_ROWS])


def _upsert(world: World, rows: list[list[int]]) -> list[Row]:
    columns, written = world.model.tables[PEOPLE].columns, world.new_rows(PEOPLE, rows)
    tuples = ", ".join(str(tuple(row[column] for column in columns)) for row in written)
    assignments = ", ".join(f"{column} = excluded.{column}" for column in columns if column != "id")
    world.database.sql(f"insert into people ({', '.join(columns)}) values {tuples} on conflict (id) do update set {assignments}")
    world.model.store(PEOPLE, written)
    return written


@family.step(6, rows=values)
def write(world: World, rows: list[list[int]]) -> None:
    refused = {row["email"] for row in _upsert(world, rows) if not world.model.accepts(PEOPLE, row)}
    # Only then does the absence of a row show that the source has left it out.
    if world.model.erased:
        Connector(world.gateway, "crm").catch_up()
        # The invariants wait, and an open erasure would delete such a row meanwhile.
        stored = [row for row in world.read(PEOPLE) if row.get("email") in refused]
        assert not stored, f"the source has stored rows of erased subjects: {stored}"


@family.step(1, key=IDS)
def delete(world: World, key: int) -> None:
    world.database.sql(f"delete from people where id = {key}")
    world.model.tables[PEOPLE].rows.pop(key, None)


@family.step(0.4)
def resnapshot(world: World) -> None:
    world.cli("source", "resnapshot", "crm")
    world.cli("source", "list", "--wait")


@family.step(0.6, table=[PEOPLE, PETS], rows=values)
def copy_one_table(world: World, table: str, rows: list[list[int]]) -> None:
    world.cli("source", "resnapshot", "crm", "--table", table)
    _upsert(world, rows)
    world.cli("source", "list", "--wait")


@family.step(0.4, rows=values)
def stop_one_table(world: World, rows: list[list[int]]) -> None:
    """The stopped table keeps its rows, the other advances, and the source recovers with the cause."""

    def expect_state(state: str) -> None:
        found = world.get("/v1/connectors/source/crm")["table_states"]
        assert [table["state"] for table in found] == ["following", state], found

    def expect_people() -> None:
        expect_rows(PEOPLE, world.read(PEOPLE), world.model.view(PEOPLE, "admin"))

    world.cli("source", "list", "--wait")
    world.database.sql("alter table pets rename weight to mass")
    world.eventually(lambda: expect_state("stopped"))
    _upsert(world, rows)
    world.eventually(expect_people)
    _expect_pets(world, [{"id": 1, "weight": 7}])
    world.database.sql("alter table pets rename mass to weight")
    world.eventually(lambda: expect_state("following"))
    world.cli("source", "list", "--wait")


@family.step(0.3)
def retype(world: World) -> None:
    for kind, weight in (("string", "7"), ("int64", 7)):
        with world.applying("--yes") as draft:
            draft.tables[PEOPLE].neighbours = [_pets(kind)]
        expected = [{"id": 1, "weight": weight}]
        world.eventually(partial(_expect_pets, world, expected))


def _expect_pets(world: World, expected: list[Row]) -> None:
    expect_rows(PETS, world.read(PETS), expected)


@family.step(0.4)
def verify(world: World) -> None:
    """No history makes the table differ from its source, and erased rows are no difference."""
    world.cli("source", "list", "--wait")
    world.cli("source", "verify", "crm", "--dry-run")

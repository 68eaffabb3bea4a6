"""Read replicas. They must follow every other step, and show each principal what the owner shows."""

import time
from functools import partial

from harness.read_replicas import request, wait_for_replicas

from ..family import Family, require
from ..model import IDS, NOTES, ORDERS, PEOPLE, VISITS
from ..world import PRINCIPALS, World, expect_rows
from .tables import expect_no_leak, listed_tables

family = Family("replicas")


def _replicated(world: World) -> list[str]:
    """Copies and restored tables have the setting of their origin, which the model does not follow."""
    return [name for name, table in listed_tables(world).items() if name in world.model.tables and table["spec"].get("read_replicas")]


@family.declaration
def declare(world: World) -> None:
    for name in ORDERS, VISITS:
        world.model.tables[name].has_replica = True


@family.step(1.5, table=[ORDERS, VISITS, NOTES, PEOPLE])
def add_or_remove(world: World, table: str) -> None:
    require(table in world.model.tables)
    with world.applying("--yes") as draft:
        draft.tables[table].has_replica ^= True
    wait_for_replicas(world.rest(), table, int(world.model.tables[table].has_replica))


@family.step(3, table=[ORDERS, VISITS, NOTES], key=IDS)
def read_own_write(world: World, table: str, key: int) -> None:
    require(table in _replicated(world))
    [row] = world.new_rows(table, [(key, 0, key)])
    require(world.model.accepts(table, row))
    token = world.retried(lambda: request(world.rest(), "POST", f"/v1/tables/{table}/ingest", row, token="new")).token
    world.model.store(table, [row])
    for gateway in world.deployment.gateways:
        query = {"query": f"select email from {table} where id = {key}"}
        found = world.retried(partial(request, gateway.rest, "POST", "/v1/sql", query, token=token)).body["rows"]
        assert found == [[row["email"]]], f"{gateway.address} shows {found} after the write of {row}"


@family.step(4, principal=PRINCIPALS)
def compare(world: World, principal: str) -> None:
    began = time.monotonic()

    def check(name: str) -> None:
        read = partial(request, world.rest(principal), "GET", f"/v1/tables/{name}/rows", staleness=f"{time.monotonic() - began:.6f}")
        answer = world.retried(read)
        assert answer.staleness, f"no replica of {name} catches up"
        expect_rows(f"the replica of {name} as {principal}", answer.body["rows"], world.model.view(name, principal))

    for name in _replicated(world):
        if world.model.knows_view(name, principal):
            world.eventually(partial(check, name))


@family.ending
def replicas_equal_the_model(world: World) -> None:
    compare(world, "admin")


@family.invariant
def stale_reads_hide_the_same(world: World) -> None:
    for name in filter(world.model.is_restricted, _replicated(world)):
        answer = world.retried(partial(request, world.rest("reader"), "GET", f"/v1/tables/{name}/rows", staleness="1h"))
        expect_no_leak(f"the replica of {name}", answer.body["rows"], world.model.regions(name), world.model.masked(name))

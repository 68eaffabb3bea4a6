"""Scrubs. Orphan collection runs after every restart and move, so a scrub also shows that it has deleted nothing in use."""

from ..family import Family, require
from ..model import COPIES, NOTES, ORDERS, PEOPLE, VISITS
from ..world import World

family = Family("scrubs")


@family.step(1, table=[ORDERS, VISITS, NOTES, PEOPLE, *COPIES, "app.report"])
def scrub(world: World, table: str) -> None:
    require(table in world.model.names())
    world.cli("admin", "scrub", table)

    def check() -> None:
        tablets = world.get(f"/v1/admin/tablets?table={table}")["tablets"]
        assert all((tablet["storage"] or {}).get("scrubbed_at") for tablet in tablets), f"a tablet was not scrubbed: {tablets}"

    world.eventually(check)


@family.ending
def nothing_is_damaged(world: World) -> None:
    damaged = [item["message"] for item in world.get("/v1/admin/overview")["attention"] if item["kind"] == "damaged_table"]
    assert not damaged, "\n".join(damaged)

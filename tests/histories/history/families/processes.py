"""Kills, orderly restarts and outages of the master."""

from harness.rest import Rest, RestError, wait_for

from ..family import Family, require
from ..model import NOTES, ORDERS, VISITS
from ..world import World, expect_rows
from .writes import store, values

family = Family("processes")


@family.step(2, process=["master", "server0", "server1", "gateway0", "gateway1", "updater"], how=["kill", "kill", "stop"])
def restart(world: World, process: str, how: str) -> None:
    require(process in world.deployment.processes)
    server = world.deployment.processes[process]
    if how == "kill":
        server.kill()
    else:
        assert server.stop() == 0, f"{process} did not stop in order:\n{server.output()[-2000:]}"
    server.start()
    world.deployment.wait_until_serving()


def _is_unready(address: str) -> bool:
    try:
        Rest(address).text("GET", "/readyz")
    except RestError:
        return True
    return False


@family.step(1, table=[ORDERS, VISITS, NOTES], rows=values)
def without_master(world: World, table: str, rows: list[list[int]]) -> None:
    """Writes and reads after all leases have expired. No tablet server restarts when the master returns."""
    require(table in world.model.tables)

    def incarnations() -> dict[str, int]:
        return {server["address"]: server["incarnation"] for server in world.get("/v1/admin/servers")["servers"] if server["live"]}

    world.deployment.wait_until_serving()
    before, written = incarnations(), world.new_rows(table, rows)
    world.deployment.master.kill()
    wait_for("the leases to expire", lambda: all(map(_is_unready, before)))
    store(world, table, written)
    expect_rows(f"{table} without a master", world.read(table), world.model.tables[table].rows.values())
    world.deployment.master.start()
    world.deployment.wait_until_serving()
    assert incarnations() == before, "a tablet server has restarted"

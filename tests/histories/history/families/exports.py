"""An export of the report to PostgreSQL, under the policies of `reader`."""

from ..family import Family, require
from ..model import ORDERS
from ..world import World, expect_rows
from .declarations import report_name

family = Family("exports")


def _running(world: World) -> str | None:
    """A retired table loses its export. After a rollback, only the next apply adds it again."""
    name = report_name(world)
    connectors = world.get("/v1/connectors")["connectors"]
    return name if any(one["name"] == f"{name}.serving" and one["state"] != "removing" for one in connectors) else None


@family.declaration
def declare(world: World) -> None:
    world.model.exports[ORDERS] = [{"name": "serving", "connection": world.database.url, "to": "served", "role": "reader", "overwrite": True}]


@family.step(0.5)
def resnapshot(world: World) -> None:
    name = _running(world)
    require(name)
    world.cli("export", "resnapshot", f"{name}.serving")


class Retirement:
    has_happened = False


@family.invariant
def the_target_equals_its_table(world: World) -> None:
    name, retirement = report_name(world), world.state(Retirement)
    retirement.has_happened |= not name

    def check() -> None:
        assert world.upstream.execute("select 1 where to_regclass('served') is not null").rowcount, "the export has not created its table"
        expect_rows(f"the export of {name}", world.upstream.execute("select * from served"), world.read(str(name), "reader"))

    if name and (not retirement.has_happened or _running(world)):
        world.eventually(check)

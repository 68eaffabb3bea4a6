"""Changes that widen access. Each is first tried without consent, and must then change nothing and state its effect."""

from harness.rest import RestError

from .. import project
from ..family import Family, require
from ..model import MARKER_COLUMNS, NOTES, ORDERS, REGIONS, VISITS, Model
from ..world import World
from .declarations import DECLARED, policy_holder
from .tables import REPORT

family = Family("widening")

ROUTES = ("apply", "sync")
CONSENT = (False, True)


def _attempt(world: World, draft: Model, route: str, confirm: bool, *words: str) -> None:
    """Without `confirm` the model stays, so the invariants find whatever was applied."""
    project.write(draft, world.project)
    if route == "table change":
        command = ["table", "change", str(world.file(project.table_spec(draft.tables[NOTES])))]
    elif route == "sync":
        command = ["derived", "sync", "--dir=.", "--once", f"--policy={world.file({'apply': 'additive'})}"]
    else:
        command = ["derived", "apply"]
    outcome = world.try_cli(*command)
    assert outcome.code != 0, f"`stele {' '.join(command)}` widened access without consent:\n{outcome.output}"
    if route != "sync":
        assert all(word in outcome.output for word in words), f"the refusal does not name {words}:\n{outcome.output}"
    if confirm:
        world.cli(*(["derived", "apply"] if route == "sync" else command), "--yes")
        world.adopt(draft)


@family.step(2, table=[*DECLARED, REPORT.name], how=["remove", "extend"], route=ROUTES, confirm=CONSENT)
def more_rows(world: World, table: str, how: str, route: str, confirm: bool) -> None:
    name, draft = policy_holder(world, table), world.draft()
    require(name in draft.policies)
    if how == "remove":
        for copy in draft.tables.values():
            if copy.is_copy and copy.origin == name:
                copy.kept_regions &= draft.policies[name]
        del draft.policies[name]
    else:
        draft.policies[name] |= set(REGIONS[:2])
    require(draft.regions(name) > world.model.regions(name))
    _attempt(world, draft, route, confirm, "reader gains", f"rows of {name}")


@family.step(2, table=[ORDERS, VISITS, NOTES], column=MARKER_COLUMNS, route=[*ROUTES, "table change"], confirm=CONSENT)
def untag(world: World, table: str, column: str, route: str, confirm: bool) -> None:
    require(column in world.model.tables[table].tags and (route != "table change" or table == NOTES))
    draft = world.draft()
    draft.tables[table].tags.remove(column)
    _attempt(world, draft, route, confirm, column)


@family.step(0.7, table=[ORDERS, VISITS, NOTES], route=[*ROUTES, "table change"], confirm=CONSENT)
def drop_subject(world: World, table: str, route: str, confirm: bool) -> None:
    require(world.model.tables[table].has_subject and (route != "table change" or table == NOTES))
    draft = world.draft()
    draft.tables[table].has_subject = False
    _attempt(world, draft, route, confirm, "subject", table)


@family.step(0.4, route=ROUTES, confirm=CONSENT)
def unmask(world: World, route: str, confirm: bool) -> None:
    require(any(world.model.masked(name) for name in world.model.tables))
    draft = world.draft()
    draft.sees_tagged = True
    _attempt(world, draft, route, confirm, "reader", project.TAG)


@family.step(0.4, route=ROUTES)
def admin_for_all(world: World, route: str) -> None:
    draft = world.draft()
    draft.files["access/everybody.yaml"] = {"roles": {"everybody": {"members": ["*"], "rights": ["admin"]}}}
    _attempt(world, draft, route, False, "everybody", "admin")
    try:
        world.get("/v1/auth/tokens", "reader")
    except RestError as error:
        assert error.status == 403, error
    else:
        raise AssertionError("`reader` has become an admin")


@family.step(0.4, name=["rows.ymal", "rows.yaml.txt", "rows.json"])
def misspell_file(world: World, name: str) -> None:
    project.write(world.model, world.project)
    (world.project / "access/rows.yaml").rename(world.project / "access" / name)
    outcome = world.try_cli("derived", "apply", "--yes")
    assert outcome.code == 1 and name in outcome.output, f"`apply` ignores access/{name}:\n{outcome.output}"

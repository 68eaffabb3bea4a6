"""Marked values go through chains of SQL copies, clones, renames and restores. Their origin is protected only later."""

import re
from dataclasses import dataclass, field
from typing import Any

from ..family import Family, require
from ..model import Row, user
from ..project import TAG
from ..protocols import QUERIES
from ..world import World
from . import erasures

family = Family("lineage")

ORIGIN, FILE = "trace.origin", "access/trace.yaml"
OWNERS = {user(ORIGIN, number): region for number, region in enumerate(["eu", "us", "eu"])}
MAX_TABLES = 6
PLACES = list(range(MAX_TABLES))
# Each role's right, mask and row rule.
ROLES = {"near": ("read", "clear", "region = 'eu'"), "far": ("read", "hash", "true"), "pen": ("write", "clear", "true")}
PRINCIPALS = ["near-far", "near-pen", "far-pen", "near-far-pen"]
EMPTY = "create table {new} (owner text primary key, region text, secret text)"
ROWS = "select owner, region, {secret} as secret from {old}"
MERGE = f"merge into {{new}} n using ({ROWS}) o on n.owner = o.owner when not matched then insert values (o.owner, o.region, o.secret)"
COPIES = {"create": [f"create table {{new}} as {ROWS}"], "insert": [EMPTY, f"insert into {{new}} {ROWS}"], "merge": [EMPTY, MERGE]}


@dataclass
class Traced:
    name: str
    # The present name of the column with the markers.
    secret: str = "secret"


@dataclass
class Trace:
    # The origin, and then its copies.
    tables: list[Traced] = field(default_factory=lambda: [Traced(ORIGIN)])
    # The newest backup, under its URL.
    backup: Traced | None = None
    # Any of `tag`, `rows` and `subject`.
    protections: set[str] = field(default_factory=set)
    erased: set[str] = field(default_factory=set)

    def at(self, place: int) -> Traced:
        return self.tables[place % len(self.tables)]


def _run(world: World, statement: str) -> None:
    world.rest().post("/v1/sql", {"query": statement, "write": True})
    world.deployment.synchronize()
    world.applies += not statement.startswith(("insert", "merge"))


def _access(*restricted: str) -> dict[str, Any]:
    roles = {name: {"grants": [{"on": "trace.*", "rights": [right]}], "masks": {TAG: mask}} for name, (right, mask, _) in ROLES.items()}
    return {"roles": roles, "row_policies": {table: {name: rule for name, (_, _, rule) in ROLES.items()} for table in restricted}}


@family.declaration
def declare(world: World) -> None:
    world.model.files[FILE] = _access()


@family.setup
def create(world: World) -> None:
    world.tokens |= {name: world.gateway.token(name, *name.split("-")) for name in PRINCIPALS}
    _run(world, "create schema trace")
    _run(world, EMPTY.format(new=ORIGIN))
    world.rest().ingest(ORIGIN, [{"owner": owner, "region": region, "secret": f"{owner}.s"} for owner, region in OWNERS.items()])


@family.step(3, place=PLACES, way=[*COPIES, "clone"])
def copy(world: World, place: int, way: str) -> None:
    trace = world.state(Trace)
    require(len(trace.tables) < MAX_TABLES)
    old, name = trace.at(place), f"trace.t{world.serial()}"
    if way == "clone":
        world.cli("admin", "clone", old.name, name)
    for statement in COPIES.get(way, []):
        _run(world, statement.format(new=name, old=old.name, secret=old.secret))
    # As the statement's warning asks.
    if way in ("insert", "merge") and "subject" in trace.protections:
        _run(world, f"alter table {name} set (subject = '{{column: owner}}')")
    trace.tables.append(Traced(name, old.secret if way == "clone" else "secret"))


@family.step(2, place=PLACES, what=["table", "column"])
def rename(world: World, place: int, what: str) -> None:
    trace = world.state(Trace)
    table, name = trace.at(place), f"n{world.serial()}"
    if what == "column":
        _run(world, f"alter table {table.name} rename {table.secret} to {name}")
        table.secret = name
    else:
        require(table is not trace.tables[0] or "rows" not in trace.protections)
        _run(world, f"alter table {table.name} rename to {name}")
        table.name = f"trace.{name}"


@family.step(1, place=PLACES[1:], purge=[False, True])
def drop(world: World, place: int, purge: bool) -> None:
    tables = world.state(Trace).tables
    require(place < len(tables))
    world.cli("table", "delete", tables.pop(place).name, *(["--purge"] if purge else []))


@family.step(1, place=PLACES)
def back_up(world: World, place: int) -> None:
    trace, location = world.state(Trace), (world.folder / "backups" / f"trace{world.serial()}").as_uri()
    world.cli("admin", "backup", trace.at(place).name, location)
    trace.backup = Traced(location, trace.at(place).secret)


@family.step(1.5)
def restore(world: World) -> None:
    trace, name = world.state(Trace), f"trace.t{world.serial()}"
    require(trace.backup and len(trace.tables) < MAX_TABLES)
    assert trace.backup
    world.cli("admin", "restore", trace.backup.name, name)
    trace.tables.append(Traced(name, trace.backup.secret))


@family.step(1.5, what=["tag", "rows", "subject"])
def protect(world: World, what: str) -> None:
    trace = world.state(Trace)
    require(what not in trace.protections)
    origin = trace.tables[0]
    if what == "rows":
        with world.applying("--yes") as draft:
            draft.files[FILE] = _access(origin.name)
    else:
        setting = f"column_tags = '{{{origin.secret}: [{TAG}]}}'" if what == "tag" else "subject = '{column: owner}'"
        _run(world, f"alter table {origin.name} set ({setting})")
    trace.protections.add(what)


@family.step(0.3)
def erase(world: World) -> None:
    """The family `erasures` searches the files for the marker."""
    trace, owner = world.state(Trace), next(iter(OWNERS))
    require("subject" in trace.protections and not trace.erased)
    receipt = world.retried(lambda: world.rest().post("/v1/privacy/erasures", {"subjects": [owner]}))
    world.deployment.synchronize()
    world.state(erasures.Promises)[receipt["id"]] = {owner: ORIGIN}
    world.model.erased.add(owner)
    trace.erased.add(owner)


def _alone(trace: Trace, role: str) -> set[str]:
    """The markers that one role sees."""
    right, mask, rule = ROLES[role]
    owners = {owner for owner, region in OWNERS.items() if "rows" not in trace.protections or rule == "true" or region == "eu"}
    secrets = {f"{owner}.s" for owner in owners if mask == "clear" or "tag" not in trace.protections}
    return owners | secrets if right == "read" else set()


def _expect_union(trace: Trace, table: Traced, principal: str, rows: list[Row]) -> None:
    expected = {marker for role in principal.split("-") for marker in _alone(trace, role) if marker.partition(".")[0] not in trace.erased}
    found = set(re.findall(r"u[0-9a-f]{15}(?:\.s)?", str(rows)))
    assert found == expected, f"{principal} sees {sorted(found - expected)} in {table.name}, and lacks {sorted(expected - found)}"


@family.step(2, place=PLACES, principal=PRINCIPALS, protocol=list(QUERIES))
def query(world: World, place: int, principal: str, protocol: str) -> None:
    trace = world.state(Trace)
    table = trace.at(place)
    _expect_union(trace, table, principal, QUERIES[protocol](world, principal, ROWS.format(old=table.name, secret=table.secret)))


def _expect_erased(world: World, trace: Trace) -> None:
    holders = [table.name for table in trace.tables for owner in trace.erased if owner in str(world.read(table.name))]
    assert not holders, f"{holders} keep an erased subject"


@family.invariant
def markers_are_those_of_single_roles(world: World) -> None:
    trace = world.state(Trace)
    world.eventually(lambda: _expect_erased(world, trace))
    for table in trace.tables:
        for principal in PRINCIPALS:
            _expect_union(trace, table, principal, world.read(table.name, principal))

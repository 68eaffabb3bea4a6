"""A table and a materialized view that SQL manages. They hold the users of `shop.notes`, so erasures must reach them."""

from dataclasses import dataclass, field
from functools import partial

from harness.rest import RestError

from ..family import Family, require
from ..model import IDS, NOTES, Row, user
from ..project import TAG
from ..world import World, expect_rows

family = Family("ddl")

VIEW = "made.live"


@dataclass
class Made:
    table: str = "made.t"
    # The present name of the tagged column. The view always calls it `secret`.
    secret: str = "secret"
    rows: dict[int, Row] = field(default_factory=dict)
    has_key: bool = False
    # The default of the column `extra`, if the table has it.
    extra: int | None = None
    # The view has the rows from this id on, if it exists.
    least: int | None = None


def _run(world: World, statement: str) -> None:
    world.rest().post("/v1/sql", {"query": statement, "write": True})
    world.deployment.synchronize()
    world.applies += 1


@family.declaration
def declare(world: World) -> None:
    world.model.files["access/made.yaml"] = {"roles": {"visitor": {"grants": [{"on": "made.*", "rights": ["read"]}]}}}


@family.setup
def create(world: World) -> None:
    world.tokens["visitor"] = world.gateway.token("visitor", "visitor")
    options = f"subject = '{{column: user_id}}', column_tags = '{{secret: [{TAG}]}}'"
    _run(world, "create schema made")
    _run(world, f"create table made.t (user_id text not null, id int, secret text) with ({options})")
    write(world, 0)


@family.step(2, first=[0, 4, 8])
def write(world: World, first: int) -> None:
    made = world.state(Made)
    owners = {key: user(NOTES, key) for key in IDS[first : first + 4] if key not in made.rows}
    rows = {key: {"id": key, "user_id": owner, made.secret: f"{owner}.s"} for key, owner in owners.items() if owner not in world.model.erased}
    require(rows)
    world.rest().ingest(made.table, rows.values())
    made.rows |= {key: row | {"extra": made.extra} for key, row in rows.items()}


@family.step(1)
def add_or_drop_column(world: World) -> None:
    made = world.state(Made)
    made.extra = None if made.extra else world.serial()
    _run(world, f"alter table {made.table} " + (f"add extra int not null default {made.extra}" if made.extra else "drop extra"))
    for row in made.rows.values():
        row["extra"] = made.extra


@family.step(1)
def rename_column(world: World) -> None:
    made, name = world.state(Made), f"secret{world.serial()}"
    _run(world, f"alter table {made.table} rename {made.secret} to {name}")
    for row in made.rows.values():
        row[name] = row.pop(made.secret)
    made.secret = name


@family.step(1)
def rename_table(world: World) -> None:
    made, name = world.state(Made), f"t{world.serial()}"
    _run(world, f"alter table {made.table} rename to {name}")
    made.table = f"made.{name}"


@family.step(0.7)
def add_primary_key(world: World) -> None:
    made = world.state(Made)
    require(not made.has_key)
    try:
        _run(world, f"alter table {made.table} add primary key (id)")
    except RestError as error:
        assert world.model.erased and "has changed while it was rewritten" in str(error), error
    else:
        made.has_key = True


@family.step(0.7)
def move_to_a_copy(world: World) -> None:
    made, name = world.state(Made), f"made.t{world.serial()}"
    require(not made.extra)
    _run(world, f"create table {name} as select * from {made.table}")
    _run(world, f"drop table {made.table} cascade")
    made.table, made.has_key, made.least = name, False, None


@family.step(0.4)
def truncate(world: World) -> None:
    _run(world, f"truncate {world.state(Made).table}")
    world.state(Made).rows.clear()


@family.step(2, least=[0, 3], more=["", ", null::int as nothing"])
def define_view(world: World, least: int, more: str) -> None:
    made = world.state(Made)
    query = f"select id, user_id, {made.secret} as secret{more} from {made.table} where id >= {least}"
    _run(world, f"create or replace materialized view {VIEW} as {query}")
    made.least = least


def _expect(world: World, name: str, rows: list[Row], secret: str) -> None:
    expect_rows(name, world.read(name), rows)
    seen = world.retried(lambda: world.rest("visitor").sql(f"select count(*), count({secret}) as clear from {name}"))
    if seen[0][1]:
        raise RuntimeError(f"`visitor` sees the tagged column of {name}")
    assert seen == [[len(rows), 0]], seen


@family.invariant
def sql_objects_equal_the_model(world: World) -> None:
    made = world.state(Made)
    made.rows = {key: row for key, row in made.rows.items() if row["user_id"] not in world.model.erased}
    check = partial(_expect, world, made.table, list(made.rows.values()), made.secret)
    world.eventually(check) if world.model.erased else check()
    if made.least is not None:
        rows = [{"id": key, "user_id": row["user_id"], "secret": row[made.secret]} for key, row in made.rows.items() if key >= made.least]
        world.eventually(partial(_expect, world, VIEW, rows, "secret"))

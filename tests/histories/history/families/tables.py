"""The tables of every history, and the invariants on their rows and on what `reader` sees. This family is always on."""

from collections.abc import Iterable
from functools import partial
from typing import Any

from ..family import Family
from ..gateway import Gateway
from ..model import IDS, NOTES, ORDERS, REGIONS, VISITS, Definition, Row, Table
from ..project import DATASETS, TAG
from ..protocols import QUERIES, write_ingest
from ..world import PRINCIPALS, World, expect_rows

family = Family("tables")

REPORT = Definition("app.report", ORDERS, ("id", "user_id", "region", "amount", "email"), options={"key": {"unique": ["id"]}})
FIRST_ROWS = [(key, key % len(REGIONS), key * 8) for key in IDS]


def expect_no_leak(what: str, rows: Iterable[Row], regions: frozenset[str], masked: set[str]) -> None:
    """Holds for rows of any age, so it needs no waiting."""
    for row in rows:
        assert row["region"] in regions, f"{what} shows a row outside the regions {sorted(regions)}: {row}"
        assert not any(f".{column}." in str(row) for column in masked), f"{what} shows a value of the masked {sorted(masked)}: {row}"


def expect_no_erased(world: World, name: str) -> None:
    """For a command that applies the ledger before it returns. The invariants wait, and an open erasure would cover for it."""
    found = [row for row in world.read(name) if not world.model.accepts(name, row)]
    assert not found, f"{name} has rows of erased subjects: {found}"


def listed_tables(world: World) -> dict[str, Any]:
    """The tables of the model's datasets, in all environments."""
    tables = world.get("/v1/tables")["tables"]
    return {table["name"]: table for table in tables if table["name"].partition(".")[0].partition("__")[0] in DATASETS}


@family.declaration
def declare(world: World) -> None:
    for name, key in {ORDERS: ("user_id", "id"), VISITS: ("id",), NOTES: ("user_id", "id")}.items():
        world.model.tables[name] = Table(name, name, key)
    world.model.definitions[REPORT.name] = REPORT


@family.setup
def load(world: World) -> None:
    for name in ORDERS, VISITS, NOTES:
        rows = world.new_rows(name, FIRST_ROWS)
        write_ingest(world, world.model.tables[name], rows)
        world.model.store(name, rows)


@family.step(4, protocol=list(QUERIES), principal=PRINCIPALS)
def query(world: World, protocol: str, principal: str) -> None:
    """The invariants read by key range. This reads with SQL, in a session that earlier steps have opened."""
    model = world.model
    for name in model.names():
        if not model.is_held(name) and model.knows_view(name, principal):
            columns = (model.tables.get(name) or model.definitions[name]).columns
            sql = f"select {', '.join(columns)} from {name}"
            check = partial(_expect_query, world, protocol, principal, sql, model.view(name, principal))
            # A scan of a captured table waits for the source's checkpoint.
            world.eventually(check) if model.raw_table(name).upstream else check()


def _expect_query(world: World, protocol: str, principal: str, sql: str, expected: list[Row]) -> None:
    expect_rows(f"`{sql}` over {protocol} as {principal}", QUERIES[protocol](world, principal, sql), expected)


@family.invariant
def reader_sees_nothing_hidden(world: World) -> None:
    """Runs first, while derived tables are still catching up."""
    for name in filter(world.model.is_restricted, world.model.names()):
        expect_no_leak(name, world.read_if_present(name, "reader"), world.model.regions(name), world.model.masked(name))


def _expect_table(world: World, name: str) -> None:
    model = world.model
    for principal in PRINCIPALS if model.is_restricted(name) and model.knows_view(name, "reader") else ["admin"]:
        expect_rows(f"{name} as {principal}", world.read(name, principal), model.view(name, principal))


def _is_asynchronous(world: World, name: str) -> bool:
    """Whether a source or an erasure changes the table, some time after the step."""
    return bool(world.model.raw_table(name).upstream or (world.model.erased and world.model.has_subject(name)))


@family.invariant
def raw_tables_equal_the_model(world: World) -> None:
    for name in world.model.tables:
        check = partial(_expect_table, world, name)
        world.eventually(check) if _is_asynchronous(world, name) else check()


def _settled_status(world: World, gateway: Gateway) -> dict[str, Any]:
    """A load's own tables never settle, so each request takes its whole wait, and the first wait is short.

    The waits grow, because a gateway reports no table as settled if it could not poll the inputs within the wait.
    """
    for wait in ("500ms", "2s", "8s") if world.is_under_load else ("2s",):
        status: dict[str, Any] = world.retried(partial(gateway.rest.get, f"/v1/derived?wait={wait}"))
        awaited = [table for table in status["tables"] if table["table"].startswith("app")] if world.is_under_load else [status]
        if all(one["settled"] for one in awaited) and not status.get("promoting"):
            return status
    raise AssertionError(f"{gateway.address} does not settle: {status}")


def settled_states(world: World) -> dict[str, str]:
    """The state of each derived table, once both gateways have nothing left to do and agree."""
    reports = []
    for gateway in world.deployment.gateways:
        status = _settled_status(world, gateway)
        states = {table["table"]: table["state"] for table in status["tables"] if table["table"].startswith("app")}
        assert states.keys() == world.model.definitions.keys(), f"{gateway.address} runs {states}, not {list(world.model.definitions)}"
        for table in status["tables"]:
            if table["table"] in states:
                assert table["state"] in _possible_states(world, table["table"]), f"{gateway.address} reports a wrong state: {table}"
        reports.append(states)
    assert reports[0] == reports[1], f"the gateways disagree: {reports}"
    return reports[0]


def _possible_states(world: World, name: str) -> list[str]:
    model = world.model
    if name in model.paused:
        return ["paused"]
    if model.fails(name):
        return ["failed"]
    # Below a paused or failed table, it is fresh only if no row is held up.
    return ["fresh", "waiting"] if model.is_held(name) else ["fresh"]


@family.invariant
def fresh_tables_equal_their_sql(world: World) -> None:
    for name, state in world.eventually(partial(settled_states, world)).items():
        if state == "fresh" and _is_asynchronous(world, name):
            world.eventually(partial(_expect_if_fresh, world, name))
        elif state == "fresh":
            _expect_table(world, name)


def _expect_if_fresh(world: World, name: str) -> None:
    if not world.model.is_held(name) or settled_states(world)[name] == "fresh":
        _expect_table(world, name)


@family.invariant
def catalog_equals_the_model(world: World) -> None:
    listed = listed_tables(world)
    serving, expected = ({name for name in names if "__" not in name} for names in (listed, world.model.names()))
    assert serving == expected, f"production has the tables {sorted(serving)}, not {sorted(expected)}"
    for name, table in world.model.tables.items():
        if not table.is_copy:
            spec = listed[name]["spec"]
            tags = {column for column, note in spec.get("notes", {}).items() if TAG in note.get("tags", [])}
            found = {column["name"] for column in spec["columns"]} | set(table.key), tags, bool(spec.get("subject"))
            assert found == (set(table.columns), table.tags, table.has_subject), f"{name} has the spec {spec}"


@family.invariant
def processes_run(world: World) -> None:
    for name, process in world.deployment.processes.items():
        assert process.is_running(), f"{name} has exited:\n{process.output()[-2000:]}"


@family.ending
def no_task_has_panicked(world: World) -> None:
    """A process outlives the panic of a task, and a retry may hide it."""
    for log in world.folder.glob("*.log"):
        _, panic, message = log.read_text(errors="replace").partition("panicked")
        assert not panic, f"{log.name}: {panic}{message[:2000]}"

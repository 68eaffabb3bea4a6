"""UPDATE, DELETE, MERGE and ON CONFLICT through every SQL endpoint, and transaction blocks."""

from ..family import Family, require
from ..model import REGIONS
from ..protocols import ERRORS, STATEMENTS, postgres_session, query_postgres
from ..world import World, expect_rows
from .writes import WRITABLE, values

family = Family("dml")


def _expect(world: World, endpoint: str, statement: str, count: int) -> None:
    changed = STATEMENTS[endpoint](world, statement)
    assert changed == count, f"`{statement}` reports {changed} rows instead of {count}"


@family.step(3, table=WRITABLE, endpoint=list(STATEMENTS), old=REGIONS, new=REGIONS)
def update(world: World, table: str, endpoint: str, old: str, new: str) -> None:
    require(table in world.model.tables)
    rows = [row for row in world.model.rows(table) if row["region"] == old and row["amount"] >= 0]
    _expect(world, endpoint, f"update {table} set region = '{new}', amount = amount / 2 where region = '{old}' and amount >= 0", len(rows))
    world.model.store(table, [row | {"region": new, "amount": row["amount"] // 2} for row in rows])


@family.step(1, table=WRITABLE, endpoint=list(STATEMENTS), below=range(50))
def delete(world: World, table: str, endpoint: str, below: int) -> None:
    require(table in world.model.tables)
    stored = world.model.tables[table]
    kept = {key: row for key, row in stored.rows.items() if row["amount"] >= below}
    _expect(world, endpoint, f"delete from {table} where amount < {below}", len(stored.rows) - len(kept))
    stored.rows = kept


@family.step(3, table=WRITABLE, endpoint=list(STATEMENTS), form=["merge", "conflict"], rows=lambda random: values(random, 1))
def upsert(world: World, table: str, endpoint: str, form: str, rows: list[list[int]]) -> None:
    """An existing row gets only the new amount. The row of an erased subject must fail."""
    require(table in world.model.tables)
    stored, [row] = world.model.tables[table], world.new_rows(table, rows)
    new, change = f"({', '.join(row)}) values {tuple(row.values())}", f"update set amount = {row['amount']}"
    statement = f"insert into {table} {new} on conflict ({', '.join(stored.key)}) do {change}"
    if form == "merge":
        clauses = f"when matched then {change} when not matched then insert {new}"
        statement = f"merge into {table} using (select {row['id']} as k) s on id = k {clauses}"
    if world.model.accepts(table, row):
        _expect(world, endpoint, statement, 1)
        stored.rows.setdefault(row["id"], row)["amount"] = row["amount"]
        return
    try:
        STATEMENTS[endpoint](world, statement)
    except ERRORS:
        return
    raise AssertionError(f"{table} accepted a row of an erased subject: {statement}")


@family.step(1, table=WRITABLE, region=REGIONS, end=["commit", "rollback"])
def block(world: World, table: str, region: str, end: str) -> None:
    require(table in world.model.tables)
    session, changed = postgres_session(world), [row | {"region": region} for row in world.model.rows(table)]
    for statement in ["begin", f"update {table} set region = '{region}'"]:
        session.execute(statement)
    columns = ", ".join(world.model.tables[table].columns)
    expect_rows(f"{table} in its transaction", query_postgres(world, "admin", f"select {columns} from {table}"), changed)
    expect_rows(f"{table} before the {end}", world.read(table), world.model.rows(table))
    session.execute(end)
    world.model.store(table, changed if end == "commit" else [])

"""Concurrent DML loses no change."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

import pytest
from support.servers import Stele
from wire_tables import Connection, connect, create, failure

T = TypeVar("T")
CLIENTS, ROUNDS = 4, 8
INCREMENTS = {
    "update": "update @ set n = n + 1",
    "join": "update @ set n = n + 1 from $ where id = k",
    "upsert": "insert into @ as t (id, n) select k, 1 from $ on conflict (id) do update set n = t.n + 1",
    "merge": "merge into @ using $ on id = k when matched then update set n = n + 1 when not matched then insert values (k, 1)",
}


def concurrently(stele: Stele, work: Callable[[Connection], T]) -> list[T]:
    def client(_: int) -> list[T]:
        with connect(stele.pg) as db:
            return [work(db) for _ in range(ROUNDS)]

    with ThreadPoolExecutor(CLIENTS) as pool:
        return [result for results in pool.map(client, range(CLIENTS)) for result in results]


# A commit of 20 rows takes no latches, so it races as those of different gateways do.
@pytest.mark.parametrize(("form", "rows"), [("update", 1), *((form, 20) for form in INCREMENTS)])
def test_each_increment_returns_another_number(stele: Stele, db: Connection, form: str, rows: int) -> None:
    table, source, keys = create(stele), f"generate_series(1, {rows}) s (k)", range(1, rows + 1)
    if form in ("update", "join"):
        db.execute(f"insert into {table} select k, 0 from {source}")
    statement = INCREMENTS[form].replace("@", table).replace("$", source) + " returning id, n"
    returned = concurrently(stele, lambda client: client.execute(statement).fetchall())
    assert sorted(row for result in returned for row in result) == [(key, n + 1) for key in keys for n in range(CLIENTS * ROUNDS)]
    assert db.execute(f"select distinct n from {table}").fetchall() == [(CLIENTS * ROUNDS,)]


def test_checked_rows_share_their_requests(stele: Stele, db: Connection) -> None:
    def requests() -> float:
        lines = stele.rest.text("GET", "/metrics").splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith("stele_rpc_requests_total") and "Conditional" in line)

    db.execute("create table batched (id int primary key, n int) with (split_at = '[[100]]')")
    stele.rest.wait_for_tablets()
    before = requests()
    db.execute("insert into batched select k, 0 from generate_series(1, 300) s (k)")
    db.execute("update batched set n = id; alter table batched add one int default 1")
    db.execute("insert into batched select id, 0 from batched on conflict (id) do update set n = batched.n + 1")
    assert db.execute("select count(*) from batched where n = id + one").fetchone() == (300,)
    assert 0 < requests() - before < 30


def test_the_condition_is_checked_again(stele: Stele, db: Connection) -> None:
    db.execute("create table seats (free int); insert into seats values (5)")
    assert sum(concurrently(stele, lambda client: client.execute("update seats set free = free - 1 where free > 0").rowcount)) == 5
    assert db.execute("table seats").fetchall() == [(0,)]


def test_one_insert_of_a_key_succeeds(stele: Stele, db: Connection) -> None:
    db.execute("create table tickets (id int primary key)")
    codes = concurrently(stele, lambda client: failure(client, "insert into tickets select count(*) from tickets"))
    assert set(codes) <= {None, "23505"}
    assert db.execute("select count(*) from tickets").fetchone() == (codes.count(None),)


@pytest.mark.parametrize("rows", ["id = 2", "true"])
@pytest.mark.parametrize("change", [{"set": {"n": 5}}, {"set": {"name": "a"}}, {"set": {"extra": 1}}, {"delete": "row"}])
def test_a_block_fails_whole_if_another_writer_came_first(stele: Stele, db: Connection, rows: str, change: dict[str, object]) -> None:
    table = create(stele, undeclared="attrs")
    stele.rest.ingest(table, [{"id": key, "n": 0, "first": 1} for key in (1, 2, 3)])
    db.execute(f"set stele.atomicity = 'row'; begin; update {table} set n = n + 1 where {rows}")
    stele.rest.post(f"/v1/tables/{table}/rows", {"rows": [{"key": {"id": 2}, **change}]})
    assert failure(db, "commit") == "40001"
    assert db.execute(f"select id from {table} where n = 1").fetchall() == []


@pytest.mark.parametrize("action", ["drop spare", "alter n set not null", "add primary key (id)"])
def test_a_block_can_be_repeated_after_ddl_of_another_session(stele: Stele, db: Connection, action: str) -> None:
    table = f"raced_{action.split()[0]}"
    db.execute(f"create table {table} (id int, n int, spare int); insert into {table} values (1, 0), (2, 0)")
    db.execute(f"begin; update {table} set n = 1")
    with connect(stele.pg) as other:
        other.execute(f"alter table {table} {action}")
    assert failure(db, "commit") == "40001"
    assert db.execute(f"select n from {table}").fetchall() == [(0,), (0,)]

"""Work that outgrows memory ends in its first attempt, and windows and groups by a key prefix stream. DuckDB gives the expected rows."""

import re
from collections import Counter
from collections.abc import Iterator

import duckdb
import pytest
from harness.rest import wait_for
from support import servers
from wire_tables import Connection, connect

MEMORY_BYTES = 256 << 20
EVENTS = """select 'u' || i % 97 as who, i as id, nullif(i % 5, 0) as kind, i * 7 % 1000 as cents, nullif(i * 3, 9) as other
    from generate_series(1, {rows}) as s(i)"""


def create(db: Connection, table: str, rows: int, key: str, split_at: str) -> None:
    columns = f"who text, id bigint, kind bigint, cents bigint, other bigint, primary key ({key})"
    db.execute(f"create table {table} ({columns}) with (split_at = '{split_at}')")
    db.execute(f"insert into {table} {EVENTS.format(rows=rows)}")
    duckdb.sql(f"create table {table} as {EVENTS.format(rows=rows)}")


def assert_same(db: Connection, query: str) -> None:
    assert Counter(db.execute(query).fetchall()) == Counter(duckdb.sql(query).fetchall()), query


def plan(db: Connection, query: str) -> str:
    return "\n".join(str(row[-1]) for row in db.execute(f"explain {query}"))


@pytest.fixture(scope="module")
def small(binary: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Connection]:
    limits = f"--query-memory-bytes={MEMORY_BYTES}", f"--run-memory-bytes={MEMORY_BYTES}"
    with servers.up(binary, tmp_path_factory.mktemp("small"), *limits) as server, connect(server.pg) as db:
        create(db, "few", 5_000, "who, id desc", "[[u3, 2500], [u60]]")
        yield db
        assert server.rest.metric("stele_derived_run_retries_total") == 0
        assert server.rest.metric("stele_query_low_memory_attempts_total") == 0


def test_a_window_by_the_leading_key_part_reads_tablets_in_sequence(small: Connection) -> None:
    calls = "sum(cents) over (partition by who order by id) as total, lag(kind) over (partition by who order by id) as earlier"
    query = f"select who, id, {calls} from few where cents % 3 > 0"
    shown = plan(small, query)
    assert re.search("tablets=3.*in sequence", shown), shown
    assert "RoundRobin" not in shown, shown
    assert_same(small, query)
    assert "in sequence" not in plan(small, query.replace("by who", "by kind"))


def test_groups_that_fit_in_memory_read_tablets_at_once(small: Connection) -> None:
    assert "in sequence" not in plan(small, "select who, kind, count(*) from few group by 1, 2")


@pytest.mark.long
def test_many_groups_by_the_leading_key_part_stream_without_spilling(small: Connection) -> None:
    create(small, "grouped", 400_000, "id, who", "[[1000], [200000]]")
    calls = ", ".join(f"{call}({column})" for call in ("min", "max", "sum", "count") for column in ("cents", "other"))
    query = f"select id, kind, {calls}, count(*) from grouped where cents % 10 > 0 group by 1, 2"
    wait_for("a sample of the table", lambda: re.search("tablets=3.*in sequence", plan(small, query)))
    shown = plan(small, f"analyze {query}")
    aggregates = re.findall("AggregateExec.*", shown)
    assert aggregates and all("ordering_mode=" in line for line in aggregates), shown
    assert set(re.findall(r"spill_count=(\d+)", shown)) == {"0"}, shown
    assert_same(small, query)
    assert "in sequence" not in plan(small, query.replace("select id", "select other"))


@pytest.mark.long
@pytest.mark.parametrize("kind", ["inner", "full"])
def test_a_join_spills_in_the_first_attempt_of_a_run(small: Connection, kind: str) -> None:
    rows = "select a.kind, a.other * 100 + b.id as n, repeat(a.who || b.who, 80) as note from few a, few b where b.id <= 40"
    query = f"""select x.kind, count(*) as n, count(*) filter (where x.note < y.note) as smaller
        from ({rows}) x {kind} join ({rows}) y on x.n = y.n + 1 group by 1"""
    small.execute(f"create materialized view {kind}_pairs as {query}")
    duckdb.sql(f"create view {kind}_pairs as {query}")
    assert_same(small, f"select * from {kind}_pairs")


@pytest.mark.long
@pytest.mark.parametrize("keys", ["", "kind, "])
def test_many_distinct_values_are_grouped(small: Connection, keys: str) -> None:
    table = f"many_{len(keys)}"
    create(small, table, 400_000, "id", "[[1000]]")
    calls = "count(distinct id), sum(distinct id), count(distinct other), count(distinct id % 77), count(distinct who), max(who), count(*)"
    query = f"select {keys}{calls}, count(distinct other) filter (where cents > 9) from {table} {'group by 1' if keys else ''}"
    assert "__distinct_value" in plan(small, query)
    assert_same(small, query)
    assert "__distinct_value" not in plan(small, f"select count(distinct who), count(distinct kind) from {table}")

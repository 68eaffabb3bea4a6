"""Reads through secondary indexes on a cluster with stage workers. Each answer must equal that of a twin table without indexes."""

import os
import random
import sys
import tempfile
import uuid
from datetime import UTC, datetime
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import processes
from harness.rest import RestError, wait_for

SEED = int(os.environ.get("STELE_SQL_SEED", "1"))
# The type of each indexed column, its name in SQL, and its values in ascending order.
COLUMNS = {
    "b": ("bool", "boolean", [False, True]),
    "d": ("date", "date", ["1969-12-31", "1970-01-01", "2026-02-28"]),
    "t": ("timestamp", "timestamp", ["1969-12-31T23:59:59Z", "2026-01-01T00:00:00Z", "2026-01-01T00:00:00.000001Z"]),
    "u": ("uuid", "uuid", [str(uuid.UUID(int=n)) for n in (0, 10, 2**127)]),
    "m": ("decimal(8,2)", "decimal(8,2)", ["-0.01", "0.00", "19.99"]),
    "s": ("string", "text", ["a", "é" * 70 + "a", "é" * 70 + "b"]),
}


@pytest.fixture(scope="module")
def cluster():
    if "STELE" not in os.environ:
        pytest.skip("needs the path of a stele binary in STELE")
    binary = Path(os.environ["STELE"]).resolve()
    with tempfile.TemporaryDirectory() as folder, processes.cluster(binary, Path(folder), 2, master_count=1, workers=None) as cluster:
        yield cluster


@pytest.fixture
def rest(cluster):
    return cluster.gateway.rest


def create_twins(rest, name, spec, indexes):
    twins = [f"raw.{name}", f"raw.{name}_plain"]
    for table, declared in zip(twins, (indexes, [])):
        rest.post("/v1/tables", {"name": table, "indexes": declared, **spec})
    return twins


def wait_until_indexed(rest, table):
    query = f"select bool_and(coalesce(up_to_date, false)) from system.indexes where table_name = '{table}'"
    wait_for("the indexes", lambda: rest.sql(query)[0][0])


def same(rest, twins, query):
    indexed, plain = (rest.sql(query.replace("TABLE", table)) for table in twins)
    assert indexed == plain, query
    return indexed


def plan(rest, twins, query):
    return str(rest.sql("explain " + query.replace("TABLE", twins[0])))


def test_each_type_now_and_earlier_in_a_table_with_time_slices(rest):
    rng = random.Random(SEED)
    key = [{"who": "int64"}, {"at": "timestamp desc"}]
    spec = {"key": key, "time_column": "at", "history": "1h", "split_at": [[3]], "columns": {name: c[0] for name, c in COLUMNS.items()}}
    twins = create_twins(rest, "types", spec, [*COLUMNS, "at"])

    def write():
        keys = [{"who": rng.randrange(6), "at": f"2026-01-0{rng.randrange(1, 9)}T00:00:00Z"} for _ in range(60)]
        rows = [key | {name: rng.choice(c[2]) for name, c in COLUMNS.items() if rng.random() < 0.7} for key in keys]
        for table in twins:
            rest.ingest(table, rows)

    write()
    # The history has a resolution of one second.
    start = datetime.now(UTC)
    wait_for("a later time", lambda: (datetime.now(UTC) - start).total_seconds() > 3)
    earlier = datetime.now(UTC).isoformat().replace("+00:00", "Z")
    wait_for("a later time", lambda: (datetime.now(UTC) - start).total_seconds() > 5)
    write()
    wait_until_indexed(rest, twins[0])
    write()
    for name, (_, sql_type, values) in COLUMNS.items():
        value = str(values[1]).lower() if name == "b" else values[1]
        for test in ("=", rng.choice(["<", "<=", ">="])):
            source = rng.choice(["TABLE", f"TABLE for system_time as of '{earlier}'"])
            query = f"select who, at from {source} where {name} {test} cast('{value}' as {sql_type}) order by 1, 2"
            assert same(rest, twins, query), query
            assert test != "=" or f"index=by_{name}" in plan(rest, twins, query), query
        if name != "s":
            for options in ("order=desc", f"as_of={earlier}", "from=2026-01-03&to=2026-01-07"):
                indexed, plain = (rest.get(f"/v1/tables/{table}/rows?where.{name}={value}&{options}")["rows"] for table in twins)
                assert indexed == plain and indexed, (name, options)
    query = "select who from TABLE where at = '2026-01-02' order by 1"
    assert same(rest, twins, query) and "index=by_at" in plan(rest, twins, query)
    with pytest.raises(RestError, match="cannot be used with a delete"):
        rest.call("DELETE", f"/v1/tables/{twins[0]}/rows?who=1&where.b=true")


def test_a_cell_that_has_expired_is_null_and_matches_no_value(rest):
    spec = {"key": [{"id": "int64"}], "families": {"brief": {"gc": {"max_age_seconds": 4}}}}
    columns = [{"name": "tag", "type": "int64"}, {"name": "n", "type": "int64", "family": "brief"}]
    twins = create_twins(rest, "expiry", spec | {"columns": columns}, ["n"])
    for table in twins:
        rest.ingest(table, [{"id": n, "tag": n, "n": 1} for n in range(3)])
    wait_until_indexed(rest, twins[0])
    wait_for("the expiry", lambda: rest.sql(f"select count(n) from {twins[1]}") == [[0]])
    assert same(rest, twins, "select id from TABLE where n = 1") == []
    assert same(rest, twins, "select id from TABLE where n is null order by 1") == [[0], [1], [2]]


def test_filters_and_joins_of_distributed_plans_search_the_index(cluster, rest):
    def searches():
        return sum(server.rest.metric("stele_index_scans_total") for server in cluster.servers)

    twins = create_twins(rest, "facts", {"key": [{"id": "int64"}], "split_at": [[6000]], "columns": {"n": "int64"}}, ["n"])
    rest.post("/v1/tables", {"name": "raw.wanted", "key": [{"n": "int64"}]})
    rest.ingest("raw.wanted", [{"n": n} for n in (3, 1500, 9999)])
    for table in twins:
        rest.ingest(table, [{"id": n, "n": n % 2000} for n in range(12_000)])
    wait_until_indexed(rest, twins[0])
    for table in twins:
        rest.ingest(table, [{"id": 3, "n": 4}, {"id": 7000, "n": 9999}])
    join = "select w.n, count(*) from raw.wanted w join TABLE f on f.n = w.n group by 1 order by 1"
    assert "through index by_n" in plan(rest, twins, join)
    for tasks in (0, 2):
        for query, expected in [
            (join, [[3, 5], [1500, 6], [9999, 1]]),
            ("select n, count(*) from TABLE where n in (3, 4) group by 1 order by 1", [[3, 5], [4, 7]]),
            ("select n, count(*) from TABLE where n = -1 group by 1", []),
        ]:
            before = searches()
            assert same(rest, twins, f"/*+ tasks({tasks}) */ {query}") == expected
            assert searches() > before, (tasks, query)

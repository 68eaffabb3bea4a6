"""`ASOF JOIN` against DuckDB, in queries and in derived tables."""

import itertools
import json
import os
import random
from datetime import UTC, datetime, timedelta
from pathlib import Path

import duckdb
import engines
import pytest
from harness.forms import LONG
from incremental.mirror import (
    DUCKDB_SETTINGS,
    Definition,
    Mirror,
    bag,
    difference,
    server,
)

SEED = int(os.environ.get("STELE_SQL_SEED", "1"))
COMPARISONS = [">=", ">", "<=", "<"]
COLUMNS = {"k": "int64", "t": "int64", "v": "int64", "s": "string", "day": "date"}
ON = "on a.k = b.k and a.t >= b.t"
JOINED = f"q.a a asof left join q.b b {ON}"
# SQL does not say which of two right rows with one key and time matches. `q.b` has no such rows, and `q.ties` has many.
QUERIES = [
    *(
        query
        for kind, op in itertools.product(["", "left"], COMPARISONS)
        for query in [
            f"select * from q.a a asof {kind} join q.b b on a.k = b.k and a.t {op} b.t",
            f"select a.id, b.t from q.a a asof {kind} join q.ties b on b.t {op} a.t and b.k = a.k",
            f"select a.id, b.day from q.a a asof {kind} join q.ties b on a.day {op} b.day",
        ]
    ),
    *(
        f"select a.id, b.id from q.a a asof join q.b b on a.k = b.k and {condition}"
        for condition in [
            "a.day::timestamp + interval '1 hour' > b.day",
            "a.t + 0.5 >= b.t",
            "a.t::float8 / 2 <= b.t",
            "a.s = b.s and a.t >= b.t",
        ]
    ),
    *(
        f"select a.id, b.v from {JOINED} where {condition}"
        for condition in ["b.v > 1", "b.id is null", "a.t > 5", "b.t < 5", "a.k = 1", "b.k = 1", "a.v = b.v", "a.t = b.t or a.s = 'x'"]
    ),
    f"select a.id from {JOINED}",
    "select a.id, b.s from q.a a asof left join (select * from q.b where v > 9) b on a.t >= b.t",
    f"select count(*) from q.a a asof join q.b b {ON}",
    f"select a.id, b.v from {JOINED} order by a.id limit 5",
    f"select b.s, sum(a.v * b.v) from {JOINED} group by 1",
    f"select a.id, b.id, c.id from {JOINED} asof left join q.b c on b.k = c.k and b.t > c.t",
    f"select a.id, c.id from {JOINED} join q.ties c on c.id = b.id and c.v = 1",
    f"select a.id, b.id from {JOINED} join (select t from q.ties where id = 3) c on c.t = a.t",
    f"select a.id, b.id from q.a a asof left join (select * from q.b where v > 1) b {ON}",
    f"select a.id, b.id from q.a a asof left join (select * from q.b where false) b {ON}",
    f"select a.id, b.one from q.a a asof left join (select k, t, 1 as one from q.b) b {ON}",
    f"select b.id from (select 1 as k, 7 as t) a asof join q.b b {ON}",
    f"select id from q.b where id in (select b.id from {JOINED})",
    f"with j as (select a.id, b.v from {JOINED}) select x.id, y.v from j x join j y on x.id = y.id + 1 where x.v > 0",
    "select k, t, a.id, b.id from q.a a asof join q.b b using (k, t)",
    "select a.id, b.id from q.b a asof left join q.b b on a.k = b.k and a.t > b.t",
]
# Each query of Stele, and one for DuckDB with the same meaning.
PAIRS = {query: query for query in QUERIES} | {
    "select a.id, b.id from q.a a asof left join q.b b on a.k = b.k and a.t::text >= b.t::text": f"select a.id, b.id from {JOINED}",
    "select a.id, b.id from q.a a asof join q.b b match_condition (a.t >= b.t) on a.k = b.k": f"select a.id, b.id from {JOINED}",
    "select a.id, b.id from q.a a asof join q.b b on a.k is not distinct from b.k and a.t >= b.t": (
        "select a.id, b.id from q.a a asof join q.b b on coalesce(a.k, -1) = coalesce(b.k, -1) and a.t >= b.t"
    ),
    f"select a.id, b.id, b.v from q.a a asof join q.ties b {ON}": (
        f"select a.id, b.id, b.v from q.a a asof join (select distinct on (k, t) * from q.ties order by k, t, id desc) b {ON}"
    ),
}
REFUSED = {
    "asof join q.b b on a.k = b.k": "0 inequalities",
    f"asof join q.b b {ON} and a.v < b.v": "2 inequalities",
    f"asof join q.b b {ON} and b.v = 1": "cannot use the condition",
    f"asof full join q.b b {ON}": "ASOF FULL JOIN is not supported",
}
KEYS, TIMES = [None, 1, 2, 3], [None, *range(10)]
# The key and the time of a row of `b`, by its id.
SLOTS = list(itertools.product(KEYS, TIMES))
FIRST_DAY = datetime.now(UTC).date() - timedelta(days=len(TIMES))


def row(rng, number, key, time):
    day = None if time is None else (FIRST_DAY + timedelta(days=time)).isoformat()
    return {"id": number, "k": key, "t": time, "v": rng.choice([None, 1, 2, 3]), "s": rng.choice([None, "x", "y"]), "day": day}


def left_rows(rng, numbers):
    return [row(rng, number, rng.choice([*KEYS, 4]), rng.choice(TIMES)) for number in numbers]


def right_rows(rng, count):
    return [row(rng, number, *SLOTS[number]) for number in rng.sample(range(len(SLOTS)), count)]


@pytest.fixture(scope="module")
def binary():
    if "STELE" not in os.environ:
        pytest.skip("needs the path of a stele binary in STELE")
    return Path(os.environ["STELE"]).resolve()


@pytest.mark.parametrize("start", [engines.stele, engines.distributed_stele] if LONG else [engines.stele])
def test_queries_equal_duckdb(binary, tmp_path, start):
    rng, problems = random.Random(SEED), []
    peer = duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False})
    peer.execute(f"{DUCKDB_SETTINGS}; create schema q")
    with start(binary, tmp_path) as stele:
        for name, rows in {"a": left_rows(rng, range(80)), "b": right_rows(rng, 20), "ties": left_rows(rng, range(80))}.items():
            spec = {"name": f"q.{name}", "key": [{"id": "int64"}], "columns": COLUMNS, "undeclared": "none", "split_at": [[20]]}
            stele.post("/v1/tables", json.dumps(spec))
            stele.post(f"/v1/tables/q.{name}/ingest", "\n".join(map(json.dumps, rows)))
            # With these settings, DuckDB needs a time that has an infinity.
            peer.execute(f"create table q.{name} (id int64, k int64, t double, v int64, s string, day date)")
            peer.executemany(f"insert into q.{name} values (?, ?, ?, ?, ?, ?)", [list(one.values()) for one in rows])
        for query, meaning in PAIRS.items():
            expected, found = bag(peer.sql(meaning).fetchall()), stele.run(query)
            if isinstance(found, engines.Failure) or bag(found) != expected:
                problems.append(f"{query}\n    {found if isinstance(found, engines.Failure) else difference(expected, bag(found))}")
        # Several batches without a key. DuckDB refuses integer times here.
        keyless = "select count(*), sum(b.t) from generate_series(1, 40000) a (t) asof join generate_series(5, 30000, 3) b (t) on a.t < b.t"
        matches = [max(5, t + 3 - (t - 5) % 3) for t in range(1, 29999)]
        assert bag(stele.run(keyless)) == bag([(len(matches), sum(matches))])
        for join, message in REFUSED.items():
            found = stele.run(f"select a.id from q.a a {join}")
            if not isinstance(found, engines.Failure) or found.status != 400 or message not in found.message:
                problems.append(f"{join}\n    {found}")
    assert not problems, "\n".join(problems)


def definitions(options):
    for number, (kind, op) in enumerate(itertools.product(["", "left"], COMPARISONS)):
        if LONG or number in (1, 4, 6):
            joined = f"<raw>.a a asof {kind} join <raw>.b b on a.k = b.k and a.day {op} b.day"
            yield Definition(f"rows_{number}", f"select a.id, a.day, b.v, b.s from {joined}", options)
    joined = "<raw>.a a asof join <raw>.b b on a.k = b.k and a.day >= b.day"
    yield Definition("totals", f"select a.day, b.s, sum(b.v) as v from {joined} where b.v > 1 group by 1, 2", options)
    yield Definition("matches", f"select b.id, b.day, count(*) as n from {joined} group by 1, 2", options)
    yield Definition("recent", f"select a.id, a.day, b.v from {joined} where b.day >= a.day - 2", options | {"key": {"unique": ["id"]}})
    yield Definition("keyless", "select a.day, b.day as since from <raw>.a a asof left join <raw>.b b on a.day > b.day", options)


@pytest.mark.parametrize(("path", "has_windows"), [("delta", False), *([("delta", True), ("keys", False), ("keys", True)] if LONG else [])])
def test_late_rows_on_either_side_repair_derived_tables(binary, path, has_windows):
    rng = random.Random(SEED)
    options = {"window": {"every": "day"}, "time_column": "day", "eager": True} if has_windows else {}

    def write(name, rows, deletes=0):
        deleted = rng.sample(sorted(mirror.tables[name].rows), deletes)
        mirror.write(name, [one for one in rows if one["day"] or not has_windows], deleted)

    with server(binary, path) as rest:
        mirror = Mirror(rest, "late", {"auto": "auto"}, path)
        if path == "keys":
            mirror.allowed["auto"] = [*mirror.allowed["auto"], "windows"]
        for name in "ab":
            mirror.create(name, COLUMNS, **({"time_column": "day"} if has_windows else {}))
        write("a", [row(rng, 100, 1, 0), *left_rows(rng, range(40))])
        write("b", right_rows(rng, 12))
        problems = mirror.deploy(definitions(options))
        for sides in ["a", "b", "ab"] * (4 if LONG else 1):
            with mirror.one_run():
                for side in sides:
                    write(side, left_rows(rng, rng.sample(range(50), 3)) if side == "a" else right_rows(rng, 2), deletes=1)
            problems += mirror.compare()
        assert not problems, "\n".join(problems)
        assert mirror.paths.total() > 0

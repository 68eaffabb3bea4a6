"""Incremental maintenance of tables with windows and of merges against DuckDB, and runs by inferred key."""

import os
import random
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness.derived import DELTA, avoid_window_boundary
from harness.forms import LONG
from incremental.mirror import Definition, Mirror, server

SEED = int(os.environ.get("STELE_SQL_SEED", "1"))
STEPS = 25 if LONG else 3
DAYS = 6
MONDAY_IN_TOKYO = datetime.fromisoformat("2024-01-01T00:00+09:00")
# The tables of the short form.
SHORT = {"w_hidden", "w_shares", "w_rejoined", "weekly", "m_grouped", "m_extremes", "unwindowed"}
EVENTS, JOINED = "<raw>.events e", "<raw>.events e join <raw>.users u on u.id = e.who"
DAILY = {"window": {"every": "day"}, "time_column": "day", "eager": True}
PER_USER = f"(select day, who, count(*) as n, sum(x) as x from {EVENTS} group by 1, 2)"
PER_REGION = f"select region, day, sum(x) as x from {JOINED} group by 1, 2"

WINDOWED = {
    "rows": f"select day, x, region from {JOINED}",
    "padded": f"select day, region, count(*) as n, min(x) as low from {EVENTS} left join <raw>.users u on u.id = e.who group by 1, 2",
    "hidden": f"select day, region, count(distinct who) as users, avg(x * 0.25::float8) as mean from {JOINED} "
    "group by 1, 2 having sum(x) > 2",
    "stacked": f"select day, n, count(*) as users from {PER_USER} p group by 1, 2",
    "ranked": f"select day, who, rank() over (partition by day order by n) as place from {PER_USER} p",
    "enriched": f"select day, region, n from {PER_USER} p join <raw>.users u on u.id = p.who",
    "shares": f"select p.day, who, n, total from {PER_USER} p "
    f"join (select day, count(*) as total from {EVENTS} group by 1) t on t.day = p.day",
    "growth": f"select a.day, a.who, a.n - b.n as more from {PER_USER} a left join {PER_USER} b on b.who = a.who and b.day = a.day - 1",
    "running": f"select day, who, sum(n) over (partition by who order by day) as so_far from {PER_USER} p",
    "unknown": f"select day, count(*) as n from {EVENTS} where not exists (select 1 from <raw>.users u where u.id = e.who) group by 1",
    "rejoined": f"select day, r.id, n from (select day, region, count(*) as n from {JOINED} group by 1, 2) g "
    "join <raw>.users r on r.id = g.region",
    "both": f"select day, 'all' as kind, count(*) as n from {EVENTS} group by 1 "
    f"union all select day, 'known', count(*) from {JOINED} group by 1",
}
# The key, the rules, the rows, and the aggregates that the rules stand for.
MERGES = {
    "grouped": ("region", {"day": "max", "x": "sum"}, PER_REGION, "max(day) as day, sum(x) as x"),
    "summed": ("region", {"x": "sum", "y": "count"}, f"select region, day, x, x as y from {JOINED}", "sum(x) as x, count(y) as y"),
    "extremes": ("region", {"x": "min", "y": "max"}, f"select region, day, x, x as y from {JOINED}", "min(x) as x, max(y) as y"),
    "floats": ("who", {"x": "sum"}, f"select who, day, x * 0.25::float8 as x from {EVENTS}", "sum(x) as x"),
    "newest": ("who", {"id": "latest"}, f"select who, day, id from {EVENTS}", "(array_agg(id order by day desc, id desc))[1] as id"),
}


def definitions():
    yield from (Definition(f"w_{name}", sql, DAILY) for name, sql in WINDOWED.items())
    weeks = {"every": "week", "zone": "Asia/Tokyo"}
    yield Definition("weekly", WINDOWED["padded"], DAILY | {"window": weeks, "key": {"unique": ["day", "region"]}})
    yield Definition("moving", f"select id, day, x from {EVENTS}", DAILY | {"key": {"unique": ["id"]}})
    for name, (key, rules, sql, aggregates) in MERGES.items():
        strategy = {"strategy": {"merge": {"key": [key], "columns": rules} | ({"order_by": "id"} if "id" in rules else {})}}
        yield Definition(f"m_{name}", sql, DAILY | strategy, f"select {key}, {aggregates} from ({sql}) m group by 1")
    sql, strategy = f"select region, x, x as y from {JOINED}", {"merge": {"key": ["region"], "columns": {"x": "sum", "y": "max"}}}
    yield Definition("unwindowed", sql, {"strategy": strategy}, f"select region, sum(x) as x, max(y) as y from ({sql}) m group by 1")


@pytest.fixture(scope="module")
def binary():
    if "STELE" not in os.environ:
        pytest.skip("needs the path of a stele binary in STELE")
    return Path(os.environ["STELE"]).resolve()


def check(problems):
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize("auto", ["delta", "random"] if LONG else ["delta"])
def test_windows_and_merges_equal_duckdb_after_any_changes(binary, auto):
    avoid_window_boundary()
    avoid_window_boundary(7, MONDAY_IN_TOKYO)
    rng, today = random.Random(SEED), datetime.now(UTC).date()

    def event(key, days_ago=None):
        day = today - timedelta(days=rng.randrange(DAYS) if days_ago is None else days_ago)
        return {"id": key, "day": day.isoformat(), "who": rng.choice([None, 1, 2, 3, 4, 5]), "x": rng.choice([None, -2, 0, 1, 2, 3])}

    def user(key):
        return {"id": key, "region": rng.choice([None, 1, 2, 3])}

    with server(binary, auto) as rest:
        mirror = Mirror(rest, "windows", {"auto": "auto"}, auto)
        if auto == "random":
            mirror.allowed["auto"] = [*mirror.allowed["auto"], "windows"]
        mirror.create("users", {"region": "int64"})
        mirror.create("events", {"day": "date", "who": "int64", "x": "int64"}, time_column="day")
        mirror.write("users", [user(key) for key in range(1, 5)])
        mirror.write("events", [event(100, DAYS + 7), *(event(key) for key in range(30))])
        check(mirror.deploy(one for one in definitions() if LONG or one.name in SHORT))
        for _ in range(STEPS):
            events, users = rng.sample(range(40), 5), rng.sample(range(1, 6), 2)
            with mirror.one_run():
                mirror.write("events", [event(key) for key in events[: rng.randrange(4)]], events[4:])
                mirror.write("users", [user(key) for key in users[: rng.randrange(2)]], users[1:] if rng.random() < 0.3 else [])
            # Without state, complete and open windows take separate runs.
            check([problem for problem in mirror.compare() if auto == "delta" or "was not compared" not in problem])
        check(mirror.verify(mirror.refresh))
    assert mirror.paths["auto", DELTA] >= STEPS * len(mirror.definitions) / (2 if auto == "delta" else 8), mirror.paths


def test_a_run_by_inferred_key_that_meets_an_unreadable_value_computes_the_whole(binary):
    with server(binary, "keys") as rest:
        mirror = Mirror(rest, "guarded", {"auto": "auto"}, "keys")
        mirror.create("kinds", {"name": "string"})
        mirror.create("items", {"kind": "int64", "code": "string"})
        mirror.write("kinds", [{"id": 1, "name": "numbered"}])
        mirror.write("items", [{"id": 1, "kind": 1, "code": "7"}, {"id": 2, "kind": 2, "code": "seven"}])
        # A filter on the key moves below the join, which keeps the other code from the cast.
        sql = "select count(*) as n, cast(code as bigint) as code from <raw>.items i join <raw>.kinds k on k.id = i.kind group by 2"
        plain = "select count(*) as n, code from <raw>.items group by 2"
        check(mirror.deploy([Definition("cast_key", sql), Definition("plain_key", plain)]))
        mirror.write("items", [{"id": 3, "kind": 1, "code": "7"}])
        check(mirror.compare())
        assert mirror.status["guarded_auto.cast_key"]["last_run"]["path"] == "whole: the query of the changed keys failed"
        assert mirror.status["guarded_auto.plain_key"]["last_run"]["path"] == "by key: 1"

"""Compares generated window frames, and the syntax that the parser library lacks, with PostgreSQL. Stele must answer every query."""

import os
import random
from contextlib import closing
from pathlib import Path

import pytest
from harness import processes
from harness.forms import LONG
from harness.postgres import postgres_programs
from wire import Connection, Rejection, difference, reference

QUERIES = 2000 if LONG else 60
COUNTS = ["0", "1", "2", "40", "(1 + 2)", "2::smallint", "'3'", "9000000000"]
FRACTIONS = ["0", "1", "0.25", "0.249", "1.1::numeric", "(0.5 * 3)", "'inf'"]
INTERVALS = ["'1 day'", "'36 hours'::interval", "interval '1' month", "(2 * interval '50 min')", "'0'", "interval '2 days'"]
# Each sort key, with its RANGE offsets.
KEYS = {
    "k": COUNTS,
    "k::smallint": COUNTS,
    "k * 0.25": FRACTIONS,
    "k::float8 / 4": FRACTIONS,
    "(k * 0.1)::real": FRACTIONS,
    "case k when 1 then 'nan'::float8 when 2 then 'inf'::float8 when 3 then '-inf'::float8 else k end": FRACTIONS,
    "date '2024-03-20' + k::int": INTERVALS,
    "timestamp '2024-03-20' + k * interval '18 hours'": INTERVALS,
    "time '00:10' + k * interval '50 min'": INTERVALS,
    "k * interval '12 hours'": INTERVALS,
    "k::text::bytea": [],
    "k > 3, k % 2": [],
}
CALLS = ["count(*)", "sum(v)", "avg(v)", "min(v)", "max(v::text)", "sum(v * 0.5)", "bit_or(v)", "bool_and(v > 3)", "rank()"]
CALLS += ["count(v) filter (where v % 2 = 0)", "sum(v * interval '1 min')"]
# These show the order of peers, so they get a unique sort key.
ORDERED_CALLS = ["first_value(v)", "last_value(v)", "nth_value(v, 2)", "nth_value(v, (id % 3 + 1)::int)", "string_agg(v::text, ',')", "array_agg(v)"]
EXCLUSIONS = ["", "", "exclude no others", "exclude current row", "exclude group", "exclude ties"]
BOUNDS = ["unbounded preceding", "{} preceding", "current row", "{} following", "unbounded following"]
TABLES = "with recursive a(x, y) as (values (1, 1), (2, 1), (3, null)), b(x) as (values (2), (3), (4)) "
WALK = ", w as (select x, y from a union all select (w.x + b.x) % 3, y from w join b on b.x < 4) "
FORMS = [
    WALK + "cycle x, y set seen using path table w",
    WALK + "search depth first by x set s cycle x set m to 'y' default 'n' using p select *, rank() over (order by s) from w",
    WALK + "search breadth first by y, x set s cycle x set m using p select *, rank() over (order by s) from w",
    ", w(n) as (values (1) union select * from w) cycle n set m to false default true using p select * from w",
    "select x, lag(x, y) over w, lead(x, y + 1, 0) over w, lag(x, -y, x * 0.5) over w from a window w as (order by x)",
    "select sum(x) over (order by x range between '1'::int preceding and '1'::int following exclude current row) from a",
    "table b union all table only b order by 1 using > limit 3",
    "select x from only a where x in (table b) and exists (table b)",
    "select ((select 1) union (select 2) order by 1 desc limit 1), (values (7)), ((select 1) + 1)",
    "select x from a where x = any (values (1), (3)) and x = any ((select 3) union select 4)",
    "select array_agg((select 1) order by x using <) from a",
    "select * from a left join b join a c on c.x = b.x + 1 on a.x = b.x",
    "select * from a left join b cross join (select 1 as z) c using (x) join b d on true",
    "select x, y, count(*) from a group by grouping sets (x, grouping sets (rollup (x, y), cube ((x, y))), (x, (y, x)))",
    "select x, y from a group by distinct rollup (x, y), rollup (a.x), cube (2)",
    "select x from a group by all rollup (x), rollup (x)",
    "select x from a order by y + 1 fetch first row with ties",
    "select y, count(*) from a group by y order by count(*) fetch first (2 - 1) rows with ties offset 1",
    "select x, (select count(*) from (select y from a where a.x < b.x order by y fetch first 1 row with ties) t) from b",
    "select x from b order by x fetch next (1 + 1) rows only offset 1",
    "select x, sum(x) over (order by x rows (select min(x) - 1 from b) preceding) from a",
    "select x, sum(x) over (rows (0 + 1) preceding exclude current row) from (select x from a order by x desc) t",
    "select y, sum(count(*)) over (w groups 1 preceding exclude group) from a group by y window w as (order by y)",
    "select x, (select max(s) from (select sum(a.x) over (order by a.x rows b.x - 2 preceding) as s from a) t) from b",
]


def query(rng):
    units, key = rng.choice(["rows", "range", "range", "groups"]), rng.choice(list(KEYS))
    calls = CALLS
    if units == "rows" or rng.random() < 0.15:
        key, calls = "id", CALLS + ORDERED_CALLS
    offsets = KEYS.get(key, COUNTS) if units == "range" else COUNTS
    kinds = [(a, b) for a in range(4) for b in range(max(a, 1), 5) if offsets or a % 2 == b % 2 == 0]
    start, end = (BOUNDS[kind].format(offsets and rng.choice(offsets)) for kind in rng.choice(kinds))
    extent = start if end == "current row" and rng.random() < 0.5 else f"between {start} and {end}"
    order = f"order by {key} {rng.choice(['asc', 'desc', 'using >'])} nulls {rng.choice(['first', 'last'])}"
    window = f"({rng.choice(['', 'partition by id % 2'])} {order} {units} {extent} {rng.choice(EXCLUSIONS)})"
    rows = f"select id, nullif(id * 7 % 23, 5) as k, nullif(id * 5 % 11, 4) as v from generate_series(1, {rng.choice([3, 30, 90])}) g(id)"
    first, second, third = rng.sample(calls, 3)
    return f"select id, {first} over w as a, {second} over w as b, {third} over {window} as c from ({rows}) t window w as {window}"


def test_frames_and_forms_have_postgresqls_rows(tmp_path):
    if not postgres_programs() or "STELE" not in os.environ:
        pytest.skip("needs Debian's package postgresql, and the binary in STELE")
    rng, failures = random.Random(1), []
    with (
        reference() as postgres,
        processes.up(Path(os.environ["STELE"]).resolve(), tmp_path, *processes.FREE_PG_PORT) as process,
        closing(Connection("127.0.0.1", process.pg_port)) as stele,
    ):
        for sql in [TABLES + form for form in FORMS] + [query(rng) for _ in range(QUERIES)]:
            expected, found = postgres.run(sql), stele.run(sql)
            assert not isinstance(expected, Rejection), (sql, expected)
            if wrong := found if isinstance(found, Rejection) else difference(expected, found):
                failures.append(f"{sql}\n  {wrong}")
    assert not failures, "\n".join(failures)

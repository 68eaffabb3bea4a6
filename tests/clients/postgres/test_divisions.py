"""Integers divide as in PostgreSQL, whatever has computed or stored them."""

import json
import urllib.request

import pytest
from scripts import compare

TABLE = """create table t (id int primary key, a int[], b bigint[], n bigint);
    insert into t values (1, '{1,2,4}', '{1,2,4}', 2), (2, '{8}', '{8}', 5), (4, null, null, null)"""
TRUNCATED = [
    "select sum(x) / 2 from generate_series(1, 5) x",
    "select sum(x * x) / 2 / 2 from (select generate_series(1, 5) as x) s",
    "select sum(x) / 4 from t, generate_series(1, id) x",
    "select sum(x) / 2 from t, unnest(a) x",
    "select sum(x) / 2 from unnest(array[1, 2]) x",
    "select sum(x) / 2 from unnest('{1,2}'::int[] || 4) x",
    "select (select sum(x) / 2 from unnest(a) x) from t",
    "select sum(a[1]) / 2 from t",
    "select sum(x) / 2 from (select unnest(array_agg(id)) as x from t) s",
    "select sum(x) over (order by x) / 2 from generate_series(1, 3) x",
    "select coalesce(cardinality(a), 0) / 2 from t",
    "select (cardinality(a) + 2) / 2 from t",
    "select coalesce(array_position(a, 4), 1) / 2 from t",
    "select sum(case when id > 1 then cardinality(a) else 0 end) / 2 from t",
    "select c / 2 from (select cardinality(a) as c from t union all select 5) s",
]
FRACTIONAL = [
    "select sum(x) / 2 from generate_series(1::bigint, 5) x",
    "select sum(x) / 2 from generate_series(5000000000, 5000000001) x",
    "select sum(x) / 4 from t, generate_series(1, n) x",
    "select sum(x) / 2 from t, unnest(b) x",
    "select sum(o) / 2 from t, unnest(a) with ordinality u (x, o)",
    "select (array_agg(s))[1] / 2 from (select sum(n) as s from t) s",
    "select (select s / 2 * count(*) from t) from (select sum(n) as s from t) s",
    "select (select q / 2 * count(*) from t) from (select sum(n) / 2 as q from t) s",
    "select h / 2 + 1 from (select sum(n) as s from t) s, lateral (select s / 2 as h) l",
    "select sum(x) / sum(x::bigint + 1) from generate_series(1, 2) x",
    "select case when count(*) > 9 then sum(x) else 1.5 end / 2 from generate_series(1, 5) x",
]


def test_a_query_divides_as_in_postgres(db, postgres):
    queries = [f"select q::text from ({query}) d (q)" for query in TRUNCATED] + [f"select q::float8 from ({query}) d (q)" for query in FRACTIONAL]
    compare(db, postgres, "divided", "; ".join([TABLE, *queries]))


def test_a_view_divides_as_in_postgres(db, postgres):
    script = f"""{TABLE}; create view elements as select id, x from t, unnest(a) x;
        create materialized view halves as select id, sum(x) / 2 as half from elements group by id;
        create materialized view sums as select id, sum(x) as total from elements group by id;
        create materialized view sizes as select id, coalesce(cardinality(a), 0) as size from t;
        create view plain as select coalesce(cardinality(a), 0) / 2 as half from t; insert into t values (5, '{{3,3,3}}');
        refresh materialized view halves; refresh materialized view sums; refresh materialized view sizes;
        table halves; select total / 2 from sums; select size / 2 from sizes; table plain"""
    compare(db, postgres, "divided_views", script)


@pytest.mark.parametrize(
    ("sql", "rule"),
    [
        ("create view sized as select cardinality(array[1]) as n; select coalesce(n, 0) / 2 from sized", "[fractional-division]"),
        ("create temp table counted as select x from generate_series(1, 5) x", "[integer-type]"),
    ],
)
def test_a_remaining_difference_has_a_notice(db, sql, rule):
    notices = []
    db.add_notice_handler(lambda notice: notices.append(notice.message_primary))
    db.execute("select sum(x) / 2 from generate_series(1, 5) x")
    assert not notices
    db.execute(sql)
    assert rule in str(notices)


def test_rest_gets_the_quotient_and_the_notices(stele):
    query = json.dumps({"sql": "select sum(x) / 2, 1 << 31 from generate_series(1, 5) x"}).encode()
    request = urllib.request.Request(f"http://{stele.rest.address}/v1/sql", query, {"Content-Type": "application/json"})
    for _ in range(2):
        with urllib.request.urlopen(request, timeout=60) as response:
            assert json.load(response)["rows"] == [[7, 1 << 31]]
            assert [notice.rpartition(" ")[2] for notice in response.headers.get_all("stele-notice")] == ["[integer-shift]"]

"""The session's time zone in implicit conversions, and the time of a transaction."""

import psycopg
import pytest
from wire_tables import Connection, Twins

NEW_YORK = "-c timezone=America/New_York"
DAY, LOCAL, AT = (
    "date '2024-01-01'",
    "timestamp '2024-01-01'",
    "timestamptz '2024-01-01'",
)
FALL_BACK = (
    "(values (timestamptz '2024-11-02 12:00'), (timestamptz '2024-11-03 12:00')) v(x)"
)
MIXED = [
    "select {a} in (select {b}), {a} not in (select {b})",
    "select 1 where {a} >= all (select {b}) and {a} <= any (select {b})",
    "select {a} = any(array[{b}]), {a} <> all(array[{b}]), {a} > any(array[{b}])",
    "select count(*) from (select {a} k) a join (select {b} k) b using (k)",
    "select k from (select {a} k) a full join (select {b} k) b using (k)",
    "select k, k::text from (select {a} k union select {b} union select {b}) u",
    "select {a} k intersect select {b} k",
    "select count(*) from (select {a} k from wire.items except all select {b} k) e",
    "select * from (values ({a}), (null), ({b})) v",
    "select array[{a}, {b}], case {a} when {b} then 1 end, lead({a}, 1, {b}) over ()",
]
OTHERS = [
    f"select * from (values ({LOCAL}), (null), ({DAY})) v",
    "select lag(at, 1, '2024-01-01') over (order by id) from wire.items order by id",
    f"select {AT} = any('{{2024-01-01}}'::date[]), {AT} = any('{{\"2024-01-01 00:00\"}}'), '{{2024-01-01}}'::timestamptz[]",
    f"select {DAY} at time zone 'Asia/Tokyo', array[{LOCAL}]::text, concat({LOCAL})",
    "select array_agg(distinct at::timestamp order by at::timestamp)::timestamptz[] from wire.items",
    "select to_char(at, 'HH24:MI OF \"OF\" TZH:TZM') from wire.items order by id",
    "select extract(timezone from at)::int, date_part('timezone_hour', at), date_part('timezone_minute', at) from wire.items order by id",
    "select concat(at), format('%s', at), quote_literal(at), array[at]::text, array_to_string(array[at], '') from wire.items order by id",
    "select concat(at), count(*) from wire.items group by concat(at) order by 1",
    f"select count(*) over (order by x::timestamp range '1 day' preceding) from {FALL_BACK} order by x",
    f"select count(*) over (order by x range '24 hours' preceding) from {FALL_BACK} order by x",
]


@pytest.mark.parametrize("query", MIXED)
@pytest.mark.parametrize(
    ("a", "b"),
    [(AT, DAY), (DAY, AT), (AT, LOCAL), (LOCAL, AT)],
    ids=["at-day", "day-at", "at-local", "local-at"],
)
def test_local_times_meet_instants(twins: Twins, query: str, a: str, b: str) -> None:
    twins.same_in_session(
        lambda db: db.execute(query.format(a=a, b=b)).fetchall(), options=NEW_YORK
    )


@pytest.mark.parametrize("query", OTHERS)
@pytest.mark.parametrize(
    "zone", ["America/New_York", "America/St_Johns", "Asia/Kolkata"]
)
def test_expressions_use_the_zone(twins: Twins, query: str, zone: str) -> None:
    twins.same_in_session(
        lambda db: db.execute(query).fetchall(), options=f"-c timezone={zone}"
    )


def test_insert_from_a_union(twins: Twins) -> None:
    table = twins.create()

    def scenario(db: Connection) -> object:
        db.execute(
            f"insert into {table} (id, at) select 1, '2024-01-01' union all select 2, now()"
        )
        return db.execute(f"select at from {table} where id = 1").fetchall()

    twins.same_in_session(scenario, options=NEW_YORK)


@pytest.mark.parametrize(
    "query",
    [
        f"select count(*) over (order by x range '1 day' preceding) from {FALL_BACK}",
        f"select count(*) over (order by x range interval '1 month' preceding) from {FALL_BACK}",
        f"select array_agg(x)::text from {FALL_BACK}",
        f"select {AT} = any(array_agg(x::date)) from {FALL_BACK}",
        f"select to_char({AT}, 'TZ')",
        "select to_timestamp('2024 +02', 'YYYY TZH')",
    ],
)
def test_what_would_use_utc_is_refused(db: Connection, query: str) -> None:
    db.execute(query)
    db.execute("set timezone = 'America/New_York'")
    with pytest.raises(psycopg.Error, match="TimeZone"):
        db.execute(query)


def test_now_is_the_start_of_the_transaction(twins: Twins) -> None:
    def scenario(db: Connection) -> object:
        queries = [
            "select now()",
            "select current_timestamp",
            "select now() from pg_namespace limit 1",
        ]
        with db.transaction():
            inside = {db.execute(query).fetchone() for query in queries}
        return len(inside), len(
            inside | {db.execute(query).fetchone() for query in queries}
        )

    twins.same_in_session(scenario)

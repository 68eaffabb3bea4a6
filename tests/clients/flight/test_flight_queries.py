"""Queries, parameters, metadata and cancellation through Flight SQL."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any

import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from adbc_driver_manager import Error
from flight_clients import ENDLESS, SLOW, Plain, connect, field, query, rows, running
from harness.rest import wait_for
from pyarrow import flight
from support.docs import run_examples
from support.programs import java
from support.servers import Stele

AT = datetime(2026, 1, 2, 3, 4, 5, 678901, tzinfo=UTC)
COLUMNS = {
    "at": "timestamp",
    "day": "date",
    "price": "decimal(10,2)",
    "ratio": "float64",
    "ok": "bool",
    "blob": "bytes",
    "doc": "json",
}
FIRST = {
    "at": AT,
    "day": date(2026, 1, 2),
    "price": Decimal("12.50"),
    "ratio": 0.25,
    "ok": True,
    "blob": b"\0\xff",
    "doc": '{"a": 1}',
}


@pytest.fixture(scope="module", autouse=True)
def sales(stele: Stele) -> None:
    stele.rest.post(
        "/v1/tables",
        {
            "name": "flight.sales",
            "key": [{"shop": "string"}, {"n": "int64"}],
            "columns": COLUMNS,
        },
    )
    first = FIRST | {
        "at": AT.isoformat(),
        "day": "2026-01-02",
        "price": "12.50",
        "blob": "AP8=",
        "doc": {"a": 1},
    }
    stele.rest.ingest(
        "flight.sales",
        [
            {"shop": "é", "n": 1} | first,
            {"shop": "é", "n": 2},
            {"shop": "x", "n": 3, "extra": 1},
        ],
    )


def test_values_reach_pandas_and_polars(adbc: Any) -> None:
    sql = f"select {', '.join(COLUMNS)} from flight.sales where shop = 'é' order by n"
    assert pl.read_database(sql, adbc).to_dicts() == [FIRST, dict.fromkeys(FIRST)]
    frame = pd.read_sql(sql, adbc)
    assert frame.iloc[0].to_dict() == FIRST and frame.iloc[1].isna().all()
    assert len(pd.read_sql("select * from flight.sales", adbc)) == 3
    assert pl.read_database("select * from flight.sales", adbc).height == 3


@pytest.mark.parametrize(
    "sql",
    [
        "select * from flight.sales",
        "select * from flight.sales where false",
        "select count(*), min(n), avg(price), array_agg(shop) from flight.sales",
        "select n from flight.sales union all select 1.5 union all select null",
        "select a.shop, b.doc, rank() over (order by a.n) from flight.sales a left join flight.sales b on a.n = b.n + 1",
        "select substr(shop, 1), n::text, [n::text], named_struct('a', n::text), md5(shop), at - at, null from flight.sales",
        "select arrow_cast(shop, 'Dictionary(Int32, Utf8)') as d, arrow_cast(blob, 'BinaryView') as b from flight.sales",
        "explain select 1",
        "show tables",
    ],
)
def test_the_announced_schema_is_that_of_the_stream_and_has_no_views(
    stele: Stele, adbc: Any, sql: str
) -> None:
    plain = Plain(stele)
    table = plain.read(plain.plan(sql))
    assert not [
        ty for ty in table.schema.types if "view" in str(ty) or "dictionary" in str(ty)
    ]
    assert len(table) == len(stele.rest.sql(sql))
    with adbc.cursor() as cursor:
        assert cursor.adbc_execute_schema(sql) == table.schema


@pytest.mark.parametrize(
    ("sql", "parameters", "expected"),
    [
        ("select n from flight.sales where shop = $1 and n = $2", ["é", 2], [2]),
        (
            "select n from flight.sales where shop = ? and doc ? 'a' and '?' <> ?",
            ["é", "'; --"],
            [1],
        ),
        (
            "select n from flight.sales where at = ? and day = ? and price = ? and ratio = ? and ok = ? and blob = ?",
            [*FIRST.values()][:6],
            [1],
        ),
        (
            "select n from flight.sales where at > ? and day = ?",
            ["2026-01-01", "2026-01-02"],
            [1],
        ),
        (
            "select n from flight.sales where at > ?",
            [AT.replace(tzinfo=None) - timedelta(seconds=1)],
            [1],
        ),
        ("select n from flight.sales where n > ?", [2.5], [3]),
        ("select n from flight.sales where n = any($1) order by n", [[1, 3]], [1, 3]),
        ("select n from flight.sales where shop = ?", [None], []),
        ("select n from flight.sales order by n limit ? offset ?", [1, 1], [2]),
        ("select shop from flight.sales group by shop having count(*) > ?", [1], ["é"]),
        (
            "select date_trunc(?, at) from flight.sales where n = 1",
            ["day"],
            [datetime(2026, 1, 2, tzinfo=UTC)],
        ),
        (
            "select at + ? from flight.sales where n = 1",
            [timedelta(hours=1)],
            [AT + timedelta(hours=1)],
        ),
        ("select day + ? from flight.sales where n = 1", [1], [date(2026, 1, 3)]),
        (
            "select n from flight.sales where at = ?",
            [AT.astimezone(timezone(timedelta(hours=5.5)))],
            [1],
        ),
        ("select n * ? from flight.sales where n = 3", [1.5], [4.5]),
        ("select upper(?) || ?", ["a", "b"], ["Ab"]),
        ("select ? + ?", [1, 2], [3]),
        ("select round(?)", [1.2], [1.0]),
        ("select ?", [7], [7]),
    ],
)
def test_parameters(
    adbc: Any, sql: str, parameters: list[Any], expected: list[Any]
) -> None:
    assert rows(adbc, sql, *parameters) == [(value,) for value in expected]


def test_a_prepared_statement_is_described_and_bound_again(adbc: Any) -> None:
    sql = "select shop from flight.sales where n = $1"
    with adbc.cursor() as cursor:
        assert cursor.adbc_prepare(sql).types == [pa.int64()]
        for n, shop in [(1, "é"), (3, "x")]:
            cursor.execute(sql, (n,))
            assert cursor.fetchall() == [(shop,)]
    with pytest.raises(Error, match="one row of parameters"):
        query(adbc, sql, pa.record_batch({"n": [1, 2]}))


def test_wide_and_skewed_rows_fit_into_messages_of_4_mib(stele: Stele) -> None:
    sql = "select value, repeat('x', case when value <= 20 then 1000000 else 10 end) as text from generate_series(1, 5000) order by 1"
    with connect(
        stele, None, **{"adbc.flight.sql.client_option.with_max_msg_size": str(4 << 20)}
    ) as connection:
        assert [(n, len(text)) for n, text in rows(connection, sql)] == [
            (n, 1000000 if n <= 20 else 10) for n in range(1, 5001)
        ]


@pytest.mark.parametrize(
    ("sql", "message"),
    [
        ("selec 1", "InvalidArgument"),
        ("select * from flight.sale", "did you mean 'flight.sales'.*NotFound"),
        ("select $1", "InvalidArgument"),
        ("delete from flight.sales where", "InvalidArgument"),
        (
            "select 1 / (value - 100000) from generate_series(1, 200000)",
            "by zero.*InvalidArgument",
        ),
    ],
)
def test_errors_keep_their_code_and_the_connection_goes_on(
    adbc: Any, sql: str, message: str
) -> None:
    with pytest.raises((Error, pa.ArrowException, OSError), match=message):
        query(adbc, sql)
    assert rows(adbc, "select 1") == [(1,)]


def test_metadata(stele: Stele, adbc: Any) -> None:
    assert adbc.adbc_get_info()["vendor_name"] == "Stele"
    assert adbc.adbc_get_table_types() == ["SYSTEM TABLE", "TABLE", "VIEW"]
    (catalog,) = (
        adbc.adbc_get_objects(db_schema_filter="fl_ght", table_name_filter="sal%")
        .read_all()
        .to_pylist()
    )
    (dataset,) = catalog["catalog_db_schemas"]
    (table,) = dataset["db_schema_tables"]
    assert (
        catalog["catalog_name"],
        dataset["db_schema_name"],
        table["table_name"],
    ) == ("stele", "flight", "sales")
    result = query(adbc, "select * from stele.flight.sales").schema
    assert [column["column_name"] for column in table["table_columns"]] == result.names
    assert (
        adbc.adbc_get_table_schema("sales", db_schema_filter="flight").types
        == result.types
    )

    plain, name = Plain(stele), field(2, "flight") + field(3, "sales")
    keys = plain.read(plain.info("CommandGetPrimaryKeys", name)).to_pydict()
    assert (keys["column_name"], keys["key_sequence"]) == (["shop", "n"], [1, 2])
    for foreign in [
        "CommandGetImportedKeys",
        "CommandGetExportedKeys",
        "CommandGetCrossReference",
    ]:
        assert plain.read(plain.info(foreign, name)).shape == (0, 13)
    types = plain.read(plain.info("CommandGetXdbcTypeInfo"))["type_name"].to_pylist()
    assert rows(
        adbc,
        "select " + ", ".join(f"null::{ty} as c{at}" for at, ty in enumerate(types)),
    ) == [(None,) * 11]
    assert "CancelFlightInfo" in [action.type for action in plain.client.list_actions()]


@pytest.mark.parametrize("by", ["action", "operator"])
def test_a_running_query_is_listed_and_cancelled(stele: Stele, by: str) -> None:
    plain = Plain(stele)
    info = plain.plan(SLOW)
    with ThreadPoolExecutor() as pool:
        reading = pool.submit(plain.read, info)
        (listed,) = wait_for("the query", lambda: running(stele))
        if by == "action":
            assert plain.cancel(info)
        else:
            stele.rest.call("DELETE", f"/v1/admin/queries/{listed['id']}")
        assert isinstance(reading.exception(), flight.FlightCancelledError)
    assert (listed["sql"], listed["protocol"], plain.cancel(info)) == (
        SLOW,
        "flight",
        False,
    )


def test_a_query_ends_with_its_cursor(stele: Stele, adbc: Any) -> None:
    with adbc.cursor() as cursor:
        cursor.execute(ENDLESS)
        assert cursor.fetchone() == (1,) and running(stele)
    wait_for("the end of the query", lambda: not running(stele))
    assert 'FlightService/DoGet",method="POST",status="200"' in stele.rest.text(
        "GET", "/metrics"
    )


@pytest.mark.parametrize(
    "heading", ["Load a data frame", "Choose a key", "Query into pandas and Polars"]
)
def test_docs(stele: Stele, heading: str) -> None:
    run_examples(stele, "guides/flight-sql.md", heading)


@pytest.mark.long
def test_jdbc(stele: Stele) -> None:
    env = {"JDK_JAVA_OPTIONS": "--add-opens=java.base/java.nio=ALL-UNNAMED --sun-misc-unsafe-memory-access=allow"}
    run_examples(stele, "guides/flight-sql.md", "JDBC", env=env)
    stele.rest.post("/v1/tables", {"name": "flight.scratch"})
    assert java("FlightScenario.java", stele.address, env=env).splitlines() == [
        "Stele",
        "sales,TABLE",
        "price,DECIMAL,10,2",
        "shop,1",
        "n,2",
        f"1,12.50,0.25,true,{FIRST['doc']}",
        "2,null,null,null,null",
        "0",
    ]

"""Bulk ingest through ADBC, from pyarrow, pandas and Polars."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any

import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from adbc_driver_manager import Error
from flight_clients import connect, ingest, query, rows
from support.servers import Stele

AT = datetime(2026, 1, 2, 3, 4, 5, 678901, tzinfo=UTC)
# Values that come back as they were sent.
EXACT: dict[str, list[Any]] = {
    "Mixed Case": ["é", "", None],
    "a.b": ["NA", " null ", "007"],
    "data": [b"\0\xff", b"", None],
    "n": [-(2**63), 2**63 - 1, 0],
    "ratio": [0.1, float("inf"), None],
    "ok": [True, False, None],
    "day": [date(1969, 12, 31), date(2026, 1, 2), None],
    "at": [AT, AT, None],
    "price": [Decimal("1.50"), Decimal("-0.01"), None],
    "tags": [["a", None], [], None],
    "point": [{"x": 1, "y": "b"}, {"x": 2, "y": None}, None],
}
HOUR = pa.MonthDayNano([0, 0, 3600 * 10**9])


def stored(connection: Any, name: str) -> Any:
    return (
        query(connection, f"select * from {name} order by _row_id")
        .drop_columns("_row_id")
        .to_pydict()
    )


def test_modes(adbc: Any) -> None:
    name, data = "flight_in.modes", pa.table({"n": [2, 1, 1]})
    with pytest.raises(Error, match="NOT_FOUND"):
        ingest(adbc, name, data, "append")
    assert ingest(adbc, name, data, "create_append") == 3
    with pytest.raises(Error, match="ALREADY_EXISTS"):
        ingest(adbc, name, data, "create")
    assert ingest(adbc, name, data, "create_append") == 3
    assert (
        ingest(adbc, name, query(adbc, f"select * from {name} where n = 2"), "append")
        == 2
    )
    assert stored(adbc, name) == {"n": [2, 1, 1, 2, 1, 1, 2, 2]}
    assert ingest(adbc, name, pa.table({"s": ["a"]}), "replace") == 1
    assert stored(adbc, name) == {"s": ["a"]}
    assert ingest(adbc, name, data.to_batches()[0].slice(0, 0), "replace") == 0
    assert stored(adbc, name) == {"n": []}


def test_pandas(adbc: Any) -> None:
    frame = pd.DataFrame(EXACT).assign(
        kind=pd.Categorical(["a", "b", None]),
        small=pd.array([1, 2, None], dtype="Int8"),
        naive=pd.Timestamp(AT).tz_localize(None).as_unit("ns"),
        zoned=pd.Timestamp(AT).tz_convert("Asia/Kolkata"),
        nothing=None,
        took=pd.Timedelta(hours=1),
    )
    for mode in ["fail", "append", "replace"]:
        assert frame.to_sql("flight_pandas", adbc, if_exists=mode, index=False) == 3
    converted = {
        "kind": ["a", "b", None],
        "small": [1, 2, None],
        "naive": [AT] * 3,
        "zoned": [AT] * 3,
        "took": [HOUR] * 3,
    }
    assert stored(adbc, "flight_pandas") == EXACT | converted | {"nothing": [None] * 3}
    assert len(pd.read_sql_table("flight_pandas", adbc)) == 3


def test_polars(adbc: Any) -> None:
    frame = pl.DataFrame(EXACT).with_columns(
        kind=pl.Series(["a", "b", None], dtype=pl.Categorical),
        big=pl.lit(2**64 - 1, dtype=pl.UInt64),
        pair=pl.Series([[1, 2]] * 3, dtype=pl.Array(pl.Int16, 2)),
        clock=time(1, 2, 3),
        took=timedelta(hours=1),
    )
    converted = {
        "kind": ["a", "b", None],
        "big": [2**64 - 1] * 3,
        "pair": [[1, 2]] * 3,
        "clock": ["01:02:03"] * 3,
        "took": [HOUR] * 3,
    }
    assert ingest(adbc, "flight_in.polars", frame) == 3
    assert stored(adbc, "flight_in.polars") == EXACT | converted
    assert (
        frame.write_database(
            "flight_in.polars", adbc, engine="adbc", if_table_exists="replace"
        )
        == 3
    )
    assert stored(adbc, "flight_in.polars") == EXACT | converted


def test_concurrent_appends_of_large_batches_lose_no_row(
    stele: Stele, adbc: Any
) -> None:
    def append(count: int) -> int:
        with connect(stele) as connection:
            return ingest(
                connection,
                "flight_in.shared",
                pa.table({"n": range(count)}),
                "create_append",
            )

    counts = [70_000, 1000, 1000]
    with ThreadPoolExecutor() as pool:
        assert list(pool.map(append, counts)) == counts
    assert rows(adbc, "select count(*), count(distinct n) from flight_in.shared") == [
        (72_000, 70_000)
    ]


def test_bad_input(adbc: Any) -> None:
    name, key = "flight_in.keyed", {"stele.key": "id"}
    with pytest.raises(Error, match=r"dropped again.*row 2"):
        ingest(adbc, name, pa.table({"id": [1, None], "n": [1, 2]}, metadata=key))
    assert ingest(adbc, name, pa.table({"id": [1], "n": [1]}, metadata=key)) == 1
    for data, mode, message in [
        (pa.table({"n": [2]}), "append", "no 'id'"),
        (pa.table({"id": [2], "other": [2]}), "append", "other"),
        (
            pa.table({"id": [2, 3], "n": ["x", "3"]}),
            "append",
            "row 1.*1 rows were rejected, and 1 were stored",
        ),
        (pa.table({"n": [2]}, metadata=key), "replace", "no column 'id'"),
    ]:
        with pytest.raises(Error, match=message):
            ingest(adbc, name, data, mode)
    assert rows(adbc, f"select * from {name} order by id") == [(1, 1), (3, 3)]
    for table, mode in [
        ("system.runs", "append"),
        ("system.runs", "replace"),
        ("flight_in.No Name", "create"),
    ]:
        with pytest.raises(Error, match=table):
            ingest(adbc, table, pa.table({"n": [1]}), mode)


def test_failed_replace_keeps_the_old_rows(adbc: Any) -> None:
    name, key = "flight_in.replaced", {"stele.key": "id"}
    good = pa.table({"id": range(1000), "s": ["x" * 3000] * 1000}, metadata=key)
    bad = pa.table({"id": [None, 1], "s": ["a", "b"]}, metadata=key)
    long_key = pa.table({"id": ["x" * 100_000]}, metadata=key)
    ingest(adbc, name, pa.table({"n": [7]}))
    for data in [bad, pa.concat_tables([good, bad]), long_key]:
        with pytest.raises(Error, match=r"not replaced.*row"):
            ingest(adbc, name, data, "replace")
        assert stored(adbc, name) == {"n": [7]}
    assert ingest(adbc, name, good, "replace") == 1000

#!/usr/bin/env python3
"""Compares the time to read a table into pandas: from Stele by Flight SQL, and from PostgreSQL by psycopg.

Both servers hold the same rows and listen on loopback TCP. psycopg uses its C extension and binary results, and the garbage collector
is off, which favours it. PostgreSQL's rows are frozen, and Stele's are compacted. The two data frames are compared.

Run it with the Python of tests/clients, which has the drivers.
"""

import argparse
import gc
import io
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

sys.path += [str(Path(__file__).resolve().parents[1] / "tests" / folder) for folder in ("clients", ".")]

import numpy as np
import pandas as pd
import psycopg
import pyarrow as pa
from adbc_driver_flightsql import dbapi
from harness.server import TOKEN
from pyarrow import csv
from support import servers
from support.postgres import real_postgres

SELECT = "select id, at, kind, amount, score from events"
BATCH_ROWS, TARGET = 65536, 5.0


def make_table(rows: int) -> pa.Table:
    rng = np.random.default_rng(1)
    columns = {
        "id": np.arange(rows),
        "at": pa.array(1_767_225_600_000_000 + rng.integers(10**13, size=rows), pa.timestamp("us", "UTC")),
        "kind": pa.array(["view", "click", "purchase"]).take(rng.integers(3, size=rows)),
        "amount": rng.integers(10**5, size=rows),
        "score": rng.random(rows),
    }
    return pa.table(columns, metadata={"stele.key": "id"})


def load_postgres(connection: Any, table: pa.Table) -> None:
    connection.execute("set timezone = 'UTC'")
    connection.execute("create unlogged table events (id bigint, at timestamptz, kind text, amount bigint, score float8)")
    # Arrow formats times with a zone slowly.
    naive = table.set_column(1, "at", table["at"].cast(pa.timestamp("us")))
    with connection.cursor().copy("copy events from stdin (format csv, freeze)") as copy:
        for batch in naive.to_batches(BATCH_ROWS):
            text = io.BytesIO()
            csv.write_csv(batch, text, csv.WriteOptions(include_header=False))
            copy.write(text.getvalue())
    connection.commit()


def read_postgres(connection: Any) -> pd.DataFrame:
    with connection.cursor(binary=True) as cursor:
        rows = cursor.execute(SELECT).fetchall()
        return pd.DataFrame.from_records(rows, columns=[column.name for column in cursor.description])


def measure(name: str, read: Callable[[], pd.DataFrame], rounds: int) -> tuple[float, pd.DataFrame]:
    """The median seconds, and the last frame in key order."""
    seconds = []
    for _ in range(rounds):
        began = time.perf_counter()
        frame = read()
        seconds.append(time.perf_counter() - began)
    print(f"{name}: {len(frame):,} rows in {', '.join(f'{value:.2f}' for value in seconds)} s", flush=True)
    return statistics.median(seconds), frame.sort_values("id", ignore_index=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="an optimised build of stele")
    parser.add_argument("--rows", type=int, default=10_000_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    table = make_table(options.rows)
    credentials = {"adbc.flight.sql.authorization_header": f"Bearer {TOKEN}"} if TOKEN else {}
    gc.disable()
    with (
        tempfile.TemporaryDirectory() as folder,
        servers.up(str(options.binary.resolve()), Path(folder)) as stele,
        dbapi.connect(f"grpc://{stele.address}", db_kwargs=credentials, autocommit=True) as adbc,
        real_postgres() as postgres,
        psycopg.connect(postgres.url) as connection,
    ):
        began = time.perf_counter()
        with adbc.cursor() as cursor:
            cursor.adbc_ingest("events", table.to_reader(BATCH_ROWS))
        print(f"Bulk ingest: {options.rows / (time.perf_counter() - began):,.0f} rows/s", flush=True)
        load_postgres(connection, table)
        measure("Stele, before compaction", lambda: pd.read_sql(SELECT, adbc), 1)
        stele.cli("admin", "compact", "public.events")
        ours, our_frame = measure("Stele, Flight SQL", lambda: pd.read_sql(SELECT, adbc), options.rounds)
        theirs, their_frame = measure("PostgreSQL, psycopg", lambda: read_postgres(connection), options.rounds)
    if not (our_frame == their_frame).all(axis=None):
        sys.exit("the data frames differ")
    print(f"Flight SQL is {theirs / ours:.1f} times as fast (target: {TARGET})")


if __name__ == "__main__":
    main()

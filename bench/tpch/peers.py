"""The engines that Stele is compared with. Both run in this process, with their default number of threads."""

import importlib
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Protocol

import duckdb

from tpch.dataset import Dataset, Rows, literal


class Engine(Protocol):
    def load(self, dataset: Dataset) -> None:
        """Loads the CSV files into the engine's own storage."""

    def settle(self) -> None:
        """Waits for the end of background work."""

    def query(self, sql: str) -> Callable[[], Rows]:
        """Runs a query to its end. The result gives its rows as Python values, and that call is not timed."""


class DuckDb:
    """Tables in a database file, without primary keys."""

    def __init__(self, connection: duckdb.DuckDBPyConnection) -> None:
        self.connection = connection

    def load(self, dataset: Dataset) -> None:
        self.connection.execute("set enable_progress_bar = false; create schema tpch")
        for table in dataset.tables:
            self.connection.execute(f"create table tpch.{table.name} ({table.definition()})")
            self.connection.execute(f"copy tpch.{table.name} from {literal(dataset.file(table, 'csv'))} (header true)")
        self.connection.execute("checkpoint")

    def settle(self) -> None:
        pass

    def query(self, sql: str) -> Callable[[], Rows]:
        # `execute` alone may leave a part of the work to the fetch, so the time includes the conversion of the rows.
        rows = self.connection.execute(sql).fetchall()
        return lambda: rows


class DataFusion:
    """One local Parquet file for each table. Loading converts the CSV files."""

    def __init__(self, folder: Path) -> None:
        try:
            self.context = importlib.import_module("datafusion").SessionContext()
        except ModuleNotFoundError:
            sys.exit("the package `datafusion` is missing: install it with pip")
        self.folder = folder

    def load(self, dataset: Dataset) -> None:
        self.query("create schema tpch")
        for table in dataset.tables:
            csv, parquet = literal(dataset.file(table, "csv")), literal(self.folder / f"{table.name}.parquet")
            options = "options ('format.has_header' 'true')"
            self.query(f"create external table csv_{table.name} ({table.definition()}) stored as csv location {csv} {options}")
            self.query(f"copy csv_{table.name} to {parquet} stored as parquet options ('format.compression' 'snappy')")
            self.query(f"create external table tpch.{table.name} stored as parquet location {parquet}")

    def settle(self) -> None:
        pass

    def query(self, sql: str) -> Callable[[], Rows]:
        batches = self.context.sql(sql).collect()
        return lambda: [row for batch in batches for row in zip(*(column.to_pylist() for column in batch.columns), strict=True)]


@contextmanager
def duck_db(folder: Path) -> Iterator[Engine]:
    with duckdb.connect(str(folder / "peer.db"), config={"autoinstall_known_extensions": False}) as connection:
        yield DuckDb(connection)


@contextmanager
def data_fusion(folder: Path) -> Iterator[Engine]:
    yield DataFusion(folder)

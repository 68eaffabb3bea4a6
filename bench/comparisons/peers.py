"""The engines that Stele's queries are compared with. Both run in this process, with their default number of threads."""

import importlib
import time
from collections.abc import Callable
from pathlib import Path

import duckdb
from tpch.dataset import Rows, literal


class DuckDb:
    """Tables in memory, without primary keys."""

    def __init__(self, dataset: str) -> None:
        self.connection = duckdb.connect(config={"autoinstall_known_extensions": False})
        self.connection.execute(f"set enable_progress_bar = false; create schema {dataset}; use {dataset}")

    def query(self, sql: str) -> Callable[[], Rows]:
        # `execute` alone may leave a part of the work to the fetch, so the time includes the conversion of the rows.
        rows = self.connection.execute(sql).fetchall()
        return lambda: rows

    def cpu_seconds(self) -> float:
        return time.process_time()


class DataFusion:
    """One local Parquet file for each table."""

    def __init__(self, dataset: str, files: dict[str, Path]) -> None:
        package = importlib.import_module("datafusion")
        self.context = package.SessionContext(package.SessionConfig().with_default_catalog_and_schema("datafusion", dataset))
        for table, file in files.items():
            self.query(f"create external table {table} stored as parquet location {literal(file)}")

    def query(self, sql: str) -> Callable[[], Rows]:
        batches = self.context.sql(sql).collect()
        return lambda: [row for batch in batches for row in zip(*(column.to_pylist() for column in batch.columns), strict=True)]

    def cpu_seconds(self) -> float:
        return time.process_time()

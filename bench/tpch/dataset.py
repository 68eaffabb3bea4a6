"""A TPC-H or TPC-DS data set in a folder: Parquet and CSV files of each table, and a manifest with the schemas and the queries."""

import importlib.util
import json
import math
import re
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from datetime import datetime
from decimal import Decimal
from pathlib import Path

import duckdb

KEYS = {
    "region": ["r_regionkey"],
    "nation": ["n_nationkey"],
    "supplier": ["s_suppkey"],
    "customer": ["c_custkey"],
    "part": ["p_partkey"],
    "partsupp": ["ps_partkey", "ps_suppkey"],
    "orders": ["o_orderkey"],
    "lineitem": ["l_orderkey", "l_linenumber"],
}
TPCDS_KEYS = {
    "call_center": ["cc_call_center_sk"],
    "catalog_page": ["cp_catalog_page_sk"],
    "catalog_returns": ["cr_item_sk", "cr_order_number"],
    "catalog_sales": ["cs_item_sk", "cs_order_number"],
    "customer": ["c_customer_sk"],
    "customer_address": ["ca_address_sk"],
    "customer_demographics": ["cd_demo_sk"],
    "date_dim": ["d_date_sk"],
    "household_demographics": ["hd_demo_sk"],
    "income_band": ["ib_income_band_sk"],
    "inventory": ["inv_date_sk", "inv_item_sk", "inv_warehouse_sk"],
    "item": ["i_item_sk"],
    "promotion": ["p_promo_sk"],
    "reason": ["r_reason_sk"],
    "ship_mode": ["sm_ship_mode_sk"],
    "store": ["s_store_sk"],
    "store_returns": ["sr_item_sk", "sr_ticket_number"],
    "store_sales": ["ss_item_sk", "ss_ticket_number"],
    "time_dim": ["t_time_sk"],
    "warehouse": ["w_warehouse_sk"],
    "web_page": ["wp_web_page_sk"],
    "web_returns": ["wr_item_sk", "wr_order_number"],
    "web_sales": ["ws_item_sk", "ws_order_number"],
    "web_site": ["web_site_sk"],
}
# The primary keys of the specifications, by benchmark and table.
PRIMARY_KEYS = {"tpch": KEYS, "tpcds": TPCDS_KEYS}
MANIFEST = "manifest.json"
Rows = Sequence[Sequence[object]]


@dataclass
class Table:
    name: str
    # SQL types by column name.
    columns: dict[str, str]
    rows: int
    # The largest value of the first key column.
    max_key: int


@dataclass
class Dataset:
    folder: Path
    scale: float
    tables: list[Table]
    queries: dict[int, str]
    # `tpch` or `tpcds`, which is also the dataset of the tables.
    name: str

    @staticmethod
    def open(folder: Path) -> "Dataset":
        if not (folder / MANIFEST).exists():
            sys.exit(f"{folder} has no {MANIFEST}: generate the data with bench/tpch_data.py")
        manifest = json.loads((folder / MANIFEST).read_text())
        queries = {int(number): sql for number, sql in manifest["queries"].items()}
        tables = [Table(**table) for table in manifest["tables"]]
        return Dataset(folder.resolve(), manifest["scale"], tables, queries, manifest.get("name", "tpch"))

    def file(self, table: Table, extension: str) -> Path:
        path = self.folder / f"{table.name}.{extension}"
        if not path.exists():
            sys.exit(f"{path} is missing: generate the data again with bench/tpch_data.py, without --no-csv")
        return path

    def select(self, numbers: Sequence[int] | None) -> dict[int, str]:
        if unknown := set(numbers or ()) - self.queries.keys():
            sys.exit(f"{self.name} has no query {min(unknown)}: choose numbers from 1 to {len(self.queries)}")
        return {number: self.queries[number] for number in numbers or self.queries}


def literal(path: Path) -> str:
    """A path as a SQL string."""
    return "'" + str(path).replace("'", "''") + "'"


def qualify(sql: str) -> str:
    """Puts `tpch.` before the tables of FROM clauses. Queries 8 and 9 also have a column called `nation`."""
    in_from = False

    def replace(match: re.Match[str]) -> str:
        nonlocal in_from
        word = match[0].lower()
        if word in ("from", "join"):
            in_from = True
        elif word in ("select", "where", "on", "group", "order", ")"):
            in_from = False
        return f"tpch.{word}" if in_from and word in KEYS else match[0]

    return re.sub(r"'[^']*'|\w+|\)", replace, sql.strip().rstrip(";"))


def load_generator(connection: duckdb.DuckDBPyConnection, name: str) -> None:
    """Loads DuckDB's extension from its package on PyPI. Nothing is downloaded."""
    package = importlib.util.find_spec(f"duckdb_extension_{name}")
    files = Path(package.origin).parent.glob(f"extensions/v{duckdb.__version__}/*") if package and package.origin else []
    try:
        connection.execute(f"load {next(map(literal, files), name)}")
    except duckdb.Error as error:
        sys.exit(f"this DuckDB cannot generate {name} ({error}): pip install duckdb-extension-{name}")


def generate(folder: Path, scale: float, with_csv: bool, name: str = "tpch") -> None:
    """The queries of TPC-H name their dataset, and those of TPC-DS do not. The manifest is written last."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / MANIFEST).unlink(missing_ok=True)
    with (
        tempfile.TemporaryDirectory(dir=folder) as scratch,
        duckdb.connect(f"{scratch}/generator.db", config={"autoinstall_known_extensions": False}) as generator,
    ):
        load_generator(generator, name)
        queries = {number: sql.strip().rstrip(";") for number, sql in generator.execute(f"from {name}_queries()").fetchall()}
        if name == "tpch":
            queries = {number: qualify(sql) for number, sql in queries.items()}
            # The specification divides this fraction by the scale factor.
            queries[11] = queries[11].replace("0.0001000000", f"{0.0001 / scale:.10f}")
        generator.execute(f"set enable_progress_bar = false; call {'dbgen' if name == 'tpch' else 'dsdgen'}(sf = {scale})")
        tables = []
        for table, key in PRIMARY_KEYS[name].items():
            for extension in ("parquet", "csv") if with_csv else ("parquet",):
                generator.execute(f"copy {table} to {literal(folder / f'{table}.{extension}')}")
            columns = {column: kind for column, kind, *_ in generator.execute(f"describe {table}").fetchall()}
            [(rows, max_key)] = generator.execute(f"select count(*), max({key[0]}) from {table}").fetchall()
            tables.append(asdict(Table(table, columns, rows, max_key)))
    (folder / MANIFEST).write_text(json.dumps({"name": name, "scale": scale, "tables": tables, "queries": queries}, indent=1))


def is_same_answer(expected: Rows, found: Rows) -> bool:
    """Ignores the order of rows, because of ties. Engines round quotients to different numbers of digits."""

    def plain(value: object) -> float | str:
        if isinstance(value, int | float | Decimal):
            return float(value)
        return str(value.replace(tzinfo=None) if isinstance(value, datetime) else value)

    def normalize(rows: Rows) -> list[list[float | str]]:
        values = [[plain(value) for value in row] for row in rows]
        return sorted(values, key=lambda row: [value if isinstance(value, str) else f"{value:.2f}" for value in row])

    def is_same(a: float | str, b: float | str) -> bool:
        return math.isclose(a, b, rel_tol=1e-10, abs_tol=1e-4) if isinstance(a, float) and isinstance(b, float) else a == b

    pairs = zip(normalize(expected), normalize(found), strict=False)
    return len(expected) == len(found) and all(len(a) == len(b) and all(map(is_same, a, b)) for a, b in pairs)

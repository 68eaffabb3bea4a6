"""A TPC-H data set in a folder: one Parquet and one CSV file for each table, and a manifest with the schemas and the 22 queries."""

import json
import math
import re
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import asdict, dataclass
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

    def definition(self) -> str:
        return ", ".join(f"{column} {kind}" for column, kind in self.columns.items())


@dataclass
class Dataset:
    folder: Path
    scale: float
    tables: list[Table]
    queries: dict[int, str]

    @staticmethod
    def open(folder: Path) -> "Dataset":
        if not (folder / MANIFEST).exists():
            sys.exit(f"{folder} has no {MANIFEST}: generate the data with bench/tpch_data.py")
        manifest = json.loads((folder / MANIFEST).read_text())
        queries = {int(number): sql for number, sql in manifest["queries"].items()}
        return Dataset(folder.resolve(), manifest["scale"], [Table(**table) for table in manifest["tables"]], queries)

    def file(self, table: Table, extension: str) -> Path:
        path = self.folder / f"{table.name}.{extension}"
        if not path.exists():
            sys.exit(f"{path} is missing: generate the data again with bench/tpch_data.py, without --no-csv")
        return path

    def select(self, numbers: Sequence[int] | None) -> dict[int, str]:
        if unknown := set(numbers or ()) - self.queries.keys():
            sys.exit(f"TPC-H has no query {min(unknown)}: choose numbers from 1 to 22")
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


def generate(folder: Path, scale: float, with_csv: bool) -> None:
    """Needs DuckDB's `tpch` extension, which is never downloaded. The manifest is written last."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / MANIFEST).unlink(missing_ok=True)
    with (
        tempfile.TemporaryDirectory(dir=folder) as scratch,
        duckdb.connect(f"{scratch}/generator.db", config={"autoinstall_known_extensions": False}) as generator,
    ):
        try:
            queries = {number: qualify(sql) for number, sql in generator.execute("from tpch_queries()").fetchall()}
        except duckdb.Error as error:
            sys.exit(f"this DuckDB cannot generate TPC-H ({error}): use duckdb==1.1.3, which has the extension built in")
        # The specification divides this fraction by the scale factor.
        queries[11] = queries[11].replace("0.0001000000", f"{0.0001 / scale:.10f}")
        generator.execute(f"call dbgen(sf = {scale})")
        tables = []
        for name, key in KEYS.items():
            for extension in ("parquet", "csv") if with_csv else ("parquet",):
                generator.execute(f"copy {name} to {literal(folder / f'{name}.{extension}')}")
            columns = {column: kind for column, kind, *_ in generator.execute(f"describe {name}").fetchall()}
            [(rows, max_key)] = generator.execute(f"select count(*), max({key[0]}) from {name}").fetchall()
            tables.append(asdict(Table(name, columns, rows, max_key)))
    (folder / MANIFEST).write_text(json.dumps({"scale": scale, "tables": tables, "queries": queries}, indent=1))


def is_same_answer(expected: Rows, found: Rows) -> bool:
    """Ignores the order of rows, because of ties. Engines round quotients to different numbers of digits."""

    def normalize(rows: Rows) -> list[list[float | str]]:
        values = [[float(value) if isinstance(value, int | float | Decimal) else str(value) for value in row] for row in rows]
        return sorted(values, key=lambda row: [value if isinstance(value, str) else f"{value:.2f}" for value in row])

    def is_same(a: float | str, b: float | str) -> bool:
        return math.isclose(a, b, rel_tol=1e-12, abs_tol=1e-4) if isinstance(a, float) and isinstance(b, float) else a == b

    pairs = zip(normalize(expected), normalize(found), strict=False)
    return len(expected) == len(found) and all(len(a) == len(b) and all(map(is_same, a, b)) for a, b in pairs)

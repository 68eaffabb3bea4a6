"""Runs the 22 TPC-H queries on decimal columns, and compares the answers with PostgreSQL's. DuckDB generates the data."""

import os
import subprocess
import tempfile
from decimal import Decimal
from pathlib import Path

import duckdb
import engines
import pytest
from engines import Failure

SCALE = float(os.environ.get("STELE_TPCH_SCALE", "0.01"))
KEYS = {
    "region": "r_regionkey",
    "nation": "n_nationkey",
    "supplier": "s_suppkey",
    "customer": "c_custkey",
    "part": "p_partkey",
    "partsupp": "ps_partkey,ps_suppkey",
    "orders": "o_orderkey",
    "lineitem": "l_orderkey,l_linenumber",
}
# The columns that hold a quotient, by query. The two databases round a quotient to different numbers of digits.
QUOTIENTS = {1: {6, 7, 8}, 8: {1}, 14: {0}, 17: {0}}


def is_same(expected, found, is_quotient):
    if not isinstance(found, int | Decimal):
        return found == expected
    if expected is None or not is_quotient:
        return expected is not None and Decimal(expected) == found
    last_digit = Decimal(1).scaleb(max(Decimal(expected).as_tuple().exponent, Decimal(found).as_tuple().exponent))
    return abs(Decimal(expected) - found) <= min(last_digit, Decimal("1e-10"))


def load(generator, table, postgres, binary, stele, folder):
    file = folder / f"{table}.parquet"
    generator.execute(f"copy {table} to '{file}'; copy {table} to '{file}.csv' (header false)")
    command = [binary, "ingest", f"tpch.{table}", file, "--create", "--key", KEYS[table], "--url", f"http://{stele.address}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    columns = ", ".join(f"{name} {kind}" for name, kind, *_ in generator.execute(f"describe {table}").fetchall())
    script = [f"create table {table} ({columns}, primary key ({KEYS[table]}))", f"\\copy {table} from '{file}.csv' csv\nanalyze {table}"]
    assert postgres.run_all(script) == [[], []]


def generate():
    """A DuckDB connection with the tables and the queries."""
    package = pytest.importorskip("duckdb_extension_tpch")
    generator = duckdb.connect(config={"autoinstall_known_extensions": False})
    generator.load_extension(str(next(Path(package.__path__[0]).rglob("*.duckdb_extension"))))
    return generator.execute(f"call dbgen(sf = {SCALE})")


@pytest.mark.long
def test_tpch_on_decimals_has_the_exact_answers_of_postgresql(tmp_path):
    programs, binary = engines.postgres_programs(), os.environ.get("STELE")
    if programs is None or binary is None:
        pytest.skip("needs Debian's postgresql package, and the path of a stele binary in STELE")
    generator = generate()
    queries = {number: sql.strip().rstrip(";") for number, sql in generator.execute("from tpch_queries()").fetchall()}
    assert len(queries) == 22
    with (
        tempfile.TemporaryDirectory() as folder,
        engines.postgres(programs, Path(folder)) as postgres,
        engines.stele(Path(binary).resolve(), tmp_path) as stele,
    ):
        for table in KEYS:
            load(generator, table, postgres, binary, stele, tmp_path)
        postgres.run_all(["create index on lineitem (l_partkey)", "create index on orders (o_custkey)"])
        assert stele.run("select arrow_typeof(l_tax) from tpch.lineitem limit 1") == [["Decimal128(15, 2)"]]
        aliases = ", ".join(f"{table} as (select * from tpch.{table})" for table in KEYS)
        wrong, answered = {}, 0
        for number, sql in queries.items():
            [expected] = postgres.run_all([sql])
            found = stele.run(f"with {aliases}, {sql[4:]}" if sql.lower().startswith("with") else f"with {aliases} {sql}")
            answered += bool(expected)
            if isinstance(expected, Failure) or isinstance(found, Failure) or len(expected) != len(found):
                wrong[number] = (expected, found)
                continue
            for rows in zip(expected, found, strict=True):
                if not all(is_same(*values, at in QUOTIENTS.get(number, ())) for at, values in enumerate(zip(*rows, strict=True))):
                    wrong.setdefault(number, rows)
    assert wrong == {}
    assert answered >= 18, "too few queries have rows at this scale"

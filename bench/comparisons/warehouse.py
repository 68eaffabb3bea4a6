"""TPC-H and TPC-DS: loads with `stele ingest --create --key`, query times, stored bytes, and row reads meanwhile."""

import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from tpch import report, row_reads
from tpch.dataset import MANIFEST, PRIMARY_KEYS, Dataset, Table, generate, literal

from . import server, timing
from .peers import DataFusion, DuckDb
from .run import Run
from .server import Load, Stele
from .timing import DATAFUSION, DUCKDB, STELE, Engine

COMPARED_KEYS = 200_000
COPY_CHUNK_BYTES = 64 << 10
READ_RATE = 500
READ_ROWS = 20_000
# Processes count CPU time in steps of 10 ms, so a short query is repeated for this long.
CPU_SAMPLE_SECONDS = 2


def generate_tpch(run: Run, folder: Path, scale: float, with_csv: bool) -> None:
    """The generator's package requires an older DuckDB than the peer, so it is installed apart and runs in its own process."""
    packages = run.data / "tpch-generator"
    if not packages.is_dir():
        sys.exit(f"the generator of TPC-H is missing: pip install --target {packages} duckdb-extension-tpch")
    script = Path(__file__).resolve().parents[1] / "tpch_data.py"
    command = [sys.executable, str(script), str(folder), f"--scale={scale}", *([] if with_csv else ["--no-csv"])]
    subprocess.run(command, env={**os.environ, "PYTHONPATH": str(packages)}, check=True)


def dataset_of(run: Run, name: str, scale: float) -> Dataset:
    """Generates the files, and one SQL file for each query, unless an earlier run has."""
    folder = run.data / f"{name}-{scale:g}"
    with_csv = name == "tpch" and scale == run.scale
    if not (folder / MANIFEST).exists() or (with_csv and not (folder / "lineitem.csv").exists()):
        report.progress(f"generating {folder}")
        if name == "tpch":
            generate_tpch(run, folder, scale, with_csv)
        else:
            generate(folder, scale, with_csv, name)
        for number, sql in Dataset.open(folder).queries.items():
            (folder / f"{number}.sql").write_text(f"{sql};\n")
    return Dataset.open(folder)


def queries_of(run: Run, dataset: Dataset) -> dict[str, str]:
    """Query 78 of TPC-DS rounds quotients such as 23/40, which DuckDB computes as floats and rounds down. A factor removes these ties."""
    return {str(number): sql.replace("(ss_qty*1.00)", "(ss_qty*1.000001)") for number, sql in dataset.select(run.queries).items()}


def decimals(table: Table) -> dict[str, str]:
    return {column: kind for column, kind in table.columns.items() if kind.startswith("DECIMAL")}


def load_stele(stele: Stele, dataset: Dataset, extension: str) -> Load | None:
    """Returns `None` if a reused server has the tables."""

    def ingest() -> None:
        for table in dataset.tables:
            types = decimals(table) if extension == "csv" else {}
            options = [f"--type={column}={kind.lower()}" for column, kind in types.items()]
            key = ",".join(PRIMARY_KEYS[dataset.name][table.name])
            stele.command("ingest", f"{dataset.name}.{table.name}", dataset.file(table, extension), "--create", "--key", key, *options)

    report.progress(f"loading {dataset.folder}")
    load = None if stele.has_table(f"{dataset.name}.{dataset.tables[-1].name}") else stele.timed_load(ingest)
    stele.use(dataset.name)
    return load


def load_duckdb(duckdb: DuckDb, dataset: Dataset, extension: str) -> Load:
    start, cpu = time.perf_counter(), duckdb.cpu_seconds()
    for table in dataset.tables:
        duckdb.query(f"create table {table.name} ({', '.join(f'{column} {kind}' for column, kind in table.columns.items())})")
        duckdb.query(f"copy {table.name} from {literal(dataset.file(table, extension))} {'(header true)' if extension == 'csv' else ''}")
    return Load(time.perf_counter() - start, duckdb.cpu_seconds() - cpu)


def compare_loads(run: Run, title: str, ours: Load | None, theirs: Load, bound: float) -> None:
    if ours:
        rows = [[engine, f"{load.seconds:.2f}", f"{load.cpu_seconds:.2f}"] for engine, load in ((STELE, ours), (DUCKDB, theirs))]
        report.table(title, ["Engine", "Seconds", "CPU seconds"], rows)
        run.at_most(f"{title}: time ÷ DuckDB", ours.seconds / theirs.seconds, bound)


def parquet_files(dataset: Dataset) -> dict[str, Path]:
    return {table.name: dataset.file(table, "parquet") for table in dataset.tables}


def column_sum(run: Run, stele: Stele, duckdb: DuckDb, dataset: Dataset) -> None:
    sql = "select sum(ss_quantity) from store_sales"
    [rows] = [table.rows for table in dataset.tables if table.name == "store_sales"]
    timing.first_pass(run, "sum of a column", {STELE: stele}, {"sum": sql}, duckdb)
    stele.query(sql)
    count, cpu, end = 0, stele.cpu_seconds(), time.monotonic() + CPU_SAMPLE_SECONDS
    while time.monotonic() < end:
        stele.query(sql)
        count += 1
    run.at_most("sum of a nullable integer column: ns of CPU per value", (stele.cpu_seconds() - cpu) / count / rows * 1e9, 5)


def tpcds(run: Run) -> None:
    title, dataset, duckdb = f"TPC-DS SF{run.scale:g}", dataset_of(run, "tpcds", run.scale), DuckDb("tpcds")
    theirs, files = load_duckdb(duckdb, dataset, "parquet"), parquet_files(dataset)
    engines: dict[str, Engine] = {DATAFUSION: DataFusion(dataset.name, files), DUCKDB: duckdb}
    with server.up(run, title) as stele:
        compare_loads(run, f"{title}, load from Parquet", load_stele(stele, dataset, "parquet"), theirs, 4)
        over = timing.compare(run, title, {STELE: stele, **engines}, queries_of(run, dataset), {DATAFUSION: 0.8, DUCKDB: 2.5})
        if worst := sorted(over, key=over.__getitem__, reverse=True)[:5]:
            run.at_most(f"{title}: worst query ÷ DuckDB (worst first: {', '.join(worst)})", over[worst[0]], 8)
        stele.settle()
        column_sum(run, stele, duckdb, dataset)
        run.at_most(f"{title}: stored bytes ÷ Parquet", stele.stored_bytes() / sum(file.stat().st_size for file in files.values()), 1)


def tpch(run: Run) -> None:
    title = f"TPC-H SF{run.scale:g}"
    dataset, duckdb = dataset_of(run, "tpch", run.scale), DuckDb("tpch")
    theirs, files = load_duckdb(duckdb, dataset, "csv"), parquet_files(dataset)
    with server.up(run, title) as stele:
        engines: dict[str, Engine] = {STELE: stele, DATAFUSION: DataFusion(dataset.name, files), DUCKDB: duckdb}
        compare_loads(run, f"{title}, load from CSV", load_stele(stele, dataset, "csv"), theirs, 2)
        timing.compare(run, title, engines, queries_of(run, dataset), {DATAFUSION: 0.7, DUCKDB: 2})


def copy(run: Run) -> None:
    """Both tables are created in SQL with a primary key. `COPY` must refuse an existing key, and `stele ingest` overwrites it."""
    dataset = dataset_of(run, "tpch", run.scale)
    [table] = [table for table in dataset.tables if table.name == "lineitem"]
    columns = ", ".join(f"{column} {kind} not null" for column, kind in table.columns.items())
    file, key = dataset.file(table, "csv"), ", ".join(PRIMARY_KEYS[dataset.name][table.name])
    with server.up(run, "COPY") as stele:

        def send() -> None:
            with file.open("rb") as source, stele.connection.cursor().copy("copy copied from stdin (format csv, header)") as sink:
                while chunk := source.read(COPY_CHUNK_BYTES):
                    sink.write(chunk)

        for name in ("ingested", "copied"):
            stele.query(f"create table {name} ({columns}, primary key ({key}))")
        loads = {"stele ingest": stele.timed_load(lambda: stele.command("ingest", "public.ingested", file))}
        stele.settle()
        loads["COPY"] = stele.timed_load(send)
        rows = [[name, f"{load.seconds:.2f}", f"{load.cpu_seconds:.2f}"] for name, load in loads.items()]
        report.table(f"{table.rows} rows into a table with a primary key", ["Load", "Seconds", "CPU seconds"], rows)
        # One join of the whole tables would determine the peak memory.
        [(last,)] = stele.connection.execute("select max(l_orderkey) from ingested")
        equal = f"select count(*) from ingested join copied using ({', '.join(table.columns)}) where copied.l_orderkey between"
        ranges = [f"{first} and {first + COMPARED_KEYS - 1}" for first in range(0, last + 1, COMPARED_KEYS)]
        if sum(count for keys in ranges for (count,) in stele.connection.execute(f"{equal} {keys}".encode())) != table.rows:
            run.fail("COPY and `stele ingest` have stored different rows")


def latency(run: Run) -> None:
    """The reader takes CPU time from the loads and queries, so these are not timed here."""
    for name, extension in (("tpch", "csv"), ("tpcds", "parquet")):
        read_beside(run, dataset_of(run, name, run.scale), extension)


def read_beside(run: Run, dataset: Dataset, extension: str) -> None:
    with server.up(run, f"row reads beside {dataset.name}") as stele:
        stele.rest.post("/v1/tables", {"name": "app.users", "key": [{"id": "int64"}], "columns": {"name": "string"}})
        stele.rest.ingest("app.users", ({"id": key, "name": f"user {key}"} for key in range(1, READ_ROWS + 1)))
        phases: dict[str, Callable[[], object]] = {
            "load": lambda: load_stele(stele, dataset, extension),
            "queries": lambda: [stele.query(sql) for sql in queries_of(run, dataset).values()],
        }
        for phase, work in phases.items():
            reads = row_reads.measure(stele.process.address, READ_ROWS, READ_RATE, work, "/v1/tables/app.users/row?id=")
            run.at_most(f"row reads at {READ_RATE}/s during the {phase} of {dataset.name}: p99, ms", reads.percentile(0.99), 20)
            if reads.failures():
                run.fail(f"{reads.failures()} row reads failed during the {phase} of {dataset.name}")

"""The 22 TPC-H queries as plain SQL: the cost of changing ten orders, 0.1% of them and all of them, each with its lines."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from tpch import report
from tpch.dataset import KEYS, Dataset, literal

from .deployment import (
    Build,
    Change,
    Cost,
    Deployment,
    Target,
    mean,
    show_indexes,
    started,
)

CHANGES = ("ten", "some", "all")
TITLES = {"ten": "10 orders", "some": "0.1% of the orders", "all": "All orders"}
# Each query that reads orders or lines reads one of these columns.
ORDER = "o_custkey = o_custkey % {customers} + 1, o_totalprice = o_totalprice + 1, o_orderdate = o_orderdate + 1"
LINE = "l_quantity = l_quantity % 50 + 1, l_extendedprice = l_extendedprice + 1"
LINE += ", l_shipdate = l_shipdate + 1, l_receiptdate = l_receiptdate + 1"


@dataclass
class Measured:
    build: Cost
    changes: dict[str, Change]
    duckdb_seconds: dict[str, float]
    # The CPU that resuming a table and waiting for it costs without any change.
    resume_seconds: float = 0


def change(stele: Deployment, dataset: Dataset, kind: str) -> Change:
    """The changed orders are scattered over all keys."""
    rows = {table.name: table.rows for table in dataset.tables}
    count = {"ten": 10, "some": rows["orders"] // 1000, "all": rows["orders"]}[kind]
    stele.duckdb.execute(
        f"create or replace table chosen as select o_orderkey from tpch.orders order by hash(o_orderkey, {count}) limit {count}"
    )

    def write() -> None:
        stele.update("tpch.orders", ORDER.format(customers=rows["customer"]), "o_orderkey in (from chosen)")
        stele.update("tpch.lineitem", LINE, "l_orderkey in (from chosen)")

    return stele.change(write, with_background=kind == "all")


def measure(build: Build, parent: Path | None, dataset: Dataset, queries: dict[str, str], kinds: Sequence[str], check: bool) -> Measured:
    with started(build, parent) as stele:
        for table in dataset.tables:
            stele.load(f"tpch.{table.name}", KEYS[table.name], f"from {literal(dataset.file(table, 'parquet'))}")
        found = Measured(stele.deploy(*({table: sql} for table, sql in queries.items())), {}, {})
        if check:
            show_indexes(stele.indexes())
        for kind in kinds:
            report.progress(f"{TITLES[kind]}, refresh: {build.refresh or 'default'}")
            found.changes[kind] = change(stele, dataset, kind)
            found.duckdb_seconds = {table: stele.check(table) for table in queries} if check else {}
        found.resume_seconds = median(cost.cpu_seconds for cost in stele.change(lambda: None).tables.values())
        return found


def show(kind: str, found: Measured, baseline: Measured) -> list[Target]:
    """The baseline's runs are the rebuilds. Its write shows which part of the shared CPU is not the upkeep of indexes."""
    own, rebuilt = found.changes[kind], baseline.changes[kind]
    rebuild_rows = {run["table_name"]: run["rows_in"] for run in baseline.build.runs}
    rows, cpu, lines = {}, {}, []
    for table, cost in own.tables.items():
        seconds, rebuild = own.cpu_seconds(table, rebuilt.shared.cpu_seconds), rebuilt.tables[table]
        rows[table] = 100 * cost.rows / rebuild_rows[table]
        cpu[table] = seconds / rebuild.cpu_seconds if cost.runs and rebuild.runs else 0
        times = [f"{1000 * value:.0f}" for value in (seconds, rebuild.cpu_seconds, found.duckdb_seconds[table])]
        lines.append([table, cost.rows, f"{rows[table]:.3f}", *times, f"{cpu[table]:.3f}", cost.paths])
    header = ["Query", "Rows read", "% of a rebuild", "CPU, ms", "Rebuild, ms", "DuckDB's rebuild, ms", "CPU ÷ rebuild", "Path"]
    report.table(f"{TITLES[kind]} changed, with their lines", header, lines)
    print(f"\nThe write and the indexes took {own.shared.cpu_seconds:.2f} s, and the baseline's write {rebuilt.shared.cpu_seconds:.2f} s.")
    print(f"Each CPU time includes {1000 * found.resume_seconds:.0f} ms for resuming the table and waiting for it.")
    if kind == "ten":
        return [("TPC-H, 10 orders: queries that read 2% of a rebuild's rows or more", sum(share >= 2 for share in rows.values()), 2)]
    return [(f"TPC-H, {TITLES[kind].lower()}: CPU ÷ rebuild, geometric mean", mean(list(cpu.values())), 0.1 if kind == "some" else 1.5)]


def run(
    build: Build, baseline: Build, parent: Path | None, data: Path, numbers: Sequence[int] | None, kinds: Sequence[str]
) -> list[Target]:
    dataset = Dataset.open(data)
    # A table needs a name for each column.
    named = {
        number: sql.replace("sum(l_quantity)\nFROM", "sum(l_quantity) as quantity\nFROM") for number, sql in dataset.select(numbers).items()
    }
    queries = {f"app.q{number:02}": sql for number, sql in named.items()}
    found, before = measure(build, parent, dataset, queries, kinds, True), measure(baseline, parent, dataset, queries, kinds, False)
    targets = [target for kind in kinds for target in show(kind, found, before)]
    own, plain = ({run["table_name"]: run for run in measured.build.runs} for measured in (found, before))
    lines = [[table, own[table]["cpu_ms"], plain[table]["cpu_ms"], own[table].get("state_bytes") or 0] for table in queries]
    seconds = [round(1000 * measured.build.cpu_seconds) for measured in (found, before)]
    lines.append(["All, with indexes and background work", *seconds, found.build.total("state_bytes")])
    report.table(f"First builds at scale factor {dataset.scale:g}", ["Query", "CPU, ms", "Baseline, ms", "State, bytes"], lines)
    return [*targets, ("First build of TPC-H ÷ baseline, CPU", found.build.cpu_seconds / before.build.cpu_seconds, 1.5)]

"""Compares Stele with PostgreSQL on generated relational queries. Exits with 1 after a difference or an unclear refusal."""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import processes
from harness.rest import wait_for
from relational import derived, schema
from relational.outcomes import FAILURES, Tally, judge
from relational.queries import Queries
from wire import Connection, is_sorted, reference

PROGRESS_QUERIES = 1000


@dataclass(frozen=True)
class Databases:
    gateway: processes.Process
    postgres: Connection
    stele: Connection
    # Precedes each query.
    hint: str

    def load(self, seed: int) -> None:
        for dataset, layout in schema.LAYOUTS.items():
            schema.create(seed, dataset, layout, self.postgres, self.stele, self.gateway.rest)

    def queries(
        self, seed: int, numbers: Iterable[int], every_layout: bool = False, size: int | None = None
    ) -> Iterator[tuple[str, str, str]]:
        """Yields each query, its outcome and the details. The layouts take turns, unless `every_layout` is set."""
        datasets = list(schema.LAYOUTS)
        for number in numbers:
            for dataset in datasets if every_layout else [datasets[number % len(datasets)]]:
                query = Queries(seed, number, dataset, size).statement()
                yield f"{number}: {query.sql(dataset)}", *self.compare(query.sql(dataset), query.is_sorted)

    def listed(self, file: Path, layouts: Iterable[str]) -> Iterator[tuple[str, str, str]]:
        """As `queries`, for a file with one query per line. Its table names have no dataset."""
        queries = [line for line in file.read_text().splitlines() if line and not line.startswith("--")]
        for dataset in layouts:
            for connection in (self.postgres, self.stele):
                connection.must(f"set search_path = {dataset}")
            yield from ((f"{dataset}: {sql}", *self.compare(sql, is_sorted(sql))) for sql in queries)

    def compare(self, sql: str, ordered: bool = False) -> tuple[str, str]:
        return judge(self.postgres.run(sql), self.stele.run(self.hint + sql), ordered)

    def derived_tables(self, seed: int, numbers: Iterable[int]) -> Iterator[tuple[str, str, str]]:
        return derived.compare(seed, numbers, self.postgres, self.stele, self.gateway.rest)


@contextmanager
def databases(binary: Path, distributed: bool = False, runs: bool = True) -> Iterator[Databases]:
    """Both databases, without tables."""
    options = [*processes.FREE_PG_PORT, f"--runs={str(runs).lower()}"]
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        if distributed:
            gateway = stack.enter_context(processes.cluster(binary, folder, gateway_options=options, master_count=1)).gateway
            wait_for("the stage workers", lambda: gateway.rest.metric("stele_stage_workers") == 2)
        else:
            gateway = stack.enter_context(processes.up(binary, folder, "--workers=2", *options))
        stele = stack.enter_context(closing(Connection("127.0.0.1", gateway.pg_port)))
        yield Databases(gateway, stack.enter_context(reference()), stele, "/*+ tasks(3) */ " * distributed)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stele", type=Path, default=os.environ.get("STELE", "target/debug/stele"), help="the binary (default: $STELE)")
    parser.add_argument("--seed", type=int, default=1, help="decides the rows and the queries (default: 1)")
    parser.add_argument("--first", type=int, default=0, help="the number of the first query (default: 0)")
    parser.add_argument("--count", type=int, default=1000, help="the number of queries (default: 1000)")
    parser.add_argument("--size", type=int, help="the most joins, subqueries and the like in a query (default: from 1 to 5)")
    parser.add_argument("--every-layout", action="store_true", help="run each query on all layouts of the tables")
    parser.add_argument("--distributed", action="store_true", help="run the queries in stages on a cluster")
    parser.add_argument("--derived", action="store_true", help="deploy the queries as derived tables, and change their inputs")
    parser.add_argument("--file", type=Path, help="run the queries of this file instead, one per line")
    options = parser.parse_args()
    seed, numbers, tally = options.seed, range(options.first, options.first + options.count), Tally()
    with databases(options.stele.resolve(), options.distributed, options.derived) as both:
        if options.derived:
            results = both.derived_tables(seed, numbers)
        else:
            both.load(seed)
            results = (
                both.listed(options.file, schema.LAYOUTS if options.every_layout else ["plain"])
                if options.file
                else both.queries(seed, numbers, options.every_layout, options.size)
            )
        start = time.monotonic()
        try:
            for query, outcome, detail in results:
                tally.add(query, outcome, detail)
                if outcome in FAILURES:
                    print(f"{outcome}: {query}\n    -> {detail[:300]}", file=sys.stderr)
                if tally.counts.total() % PROGRESS_QUERIES == 0:
                    print(f"{tally.counts.total()} in {time.monotonic() - start:.0f} s: {dict(tally.counts)}", file=sys.stderr)
        finally:
            print(tally.report())
    return int(tally.failures > 0)


if __name__ == "__main__":
    sys.exit(main())

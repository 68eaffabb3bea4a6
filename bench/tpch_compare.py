#!/usr/bin/env python3
"""Compares TPC-H on `stele up` and on a cluster with DataFusion on local Parquet and with DuckDB: load time and query time.

The engines take turns for each load and each query, in a rotating order, so that noise affects all of them alike. An untimed first
pass warms the caches and checks every answer against DuckDB's. The exit code is 1 if an answer differs or a target is missed.

Needs Linux, a data set from tpch_data.py, and `duckdb`, `datafusion` and `pyarrow` from PyPI.
"""

import argparse
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack
from importlib.metadata import version
from pathlib import Path

from tpch import peers, report, stele
from tpch.dataset import Dataset, is_same_answer
from tpch.peers import Engine

DUCKDB, DATAFUSION, UP, CLUSTER = "DuckDB", "DataFusion", "stele up", "Stele cluster"
# The query time of each deployment over DataFusion's, and its load time over DuckDB's.
MAX_RATIOS = {UP: 1.0, CLUSTER: 1.3}
MAX_LOAD_RATIO = 3.0
Starter = Callable[[Path], AbstractContextManager[Engine]]
# Seconds by engine, one value for each round.
Times = dict[str, list[float]]


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("binary", type=Path, help="an optimized `stele`")
    parser.add_argument("data", type=Path, help="the folder of the data set")
    parser.add_argument("--servers", type=report.positive, default=3, help="tablet servers of the cluster")
    parser.add_argument("--rounds", type=report.positive, default=5, help="timed runs of each query")
    parser.add_argument("--load-rounds", type=report.positive, default=3, help="loads of each engine")
    parser.add_argument("--queries", type=int, nargs="+", help="query numbers; all 22 without it")
    parser.add_argument("--dir", type=Path, help="the parent of the engines' folders; the system's temporary folder without it")
    return parser.parse_args()


def rotated(names: Sequence[str], turn: int) -> list[str]:
    return [*names[turn % len(names) :], *names[: turn % len(names)]]


def load_all(starters: dict[str, Starter], dataset: Dataset, folder: Path, turn: int, loads: Times, stack: ExitStack) -> dict[str, Engine]:
    """Starts and loads a new instance of each engine, and adds the times to `loads`."""
    engines = {}
    for name in rotated(list(starters), turn):
        report.progress(f"load {turn + 1}: {name}")
        own = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=folder)))
        engines[name] = stack.enter_context(starters[name](own))
        start = time.perf_counter()
        engines[name].load(dataset)
        loads[name].append(time.perf_counter() - start)
        engines[name].settle()
    return {name: engines[name] for name in starters}


def wrong_answers(engines: dict[str, Engine], queries: dict[int, str]) -> list[str]:
    wrong = []
    for number, sql in queries.items():
        report.progress(f"check: query {number}")
        answers = {name: engine.query(sql)() for name, engine in engines.items()}
        wrong += [f"query {number} on {name}" for name, rows in answers.items() if not is_same_answer(answers[DUCKDB], rows)]
    return wrong


def time_queries(engines: dict[str, Engine], queries: dict[int, str], rounds: int) -> dict[int, Times]:
    times: dict[int, Times] = {number: {name: [] for name in engines} for number in queries}
    for turn in range(rounds):
        report.progress(f"round {turn + 1}")
        for number, sql in queries.items():
            for name in rotated(list(engines), turn + number):
                start = time.perf_counter()
                engines[name].query(sql)
                times[number][name].append(time.perf_counter() - start)
    return times


def print_results(loads: Times, times: dict[int, Times]) -> bool:
    """Returns whether all targets are met."""
    names = list(loads)
    rows = [(str(number), own) for number, own in times.items()] + [("load", loads)]
    report.table("Seconds", ["Query", *names], [[label, *(report.spread(own[name]) for name in names)] for label, own in rows])
    queries = {name: sum(statistics.median(own[name]) for own in times.values()) for name in names}
    load = {name: statistics.median(loads[name]) for name in names}
    totals = {"queries": queries, "load": load, "load and queries": {name: load[name] + queries[name] for name in names}}
    cells = [
        [work, name, f"{seconds[name]:.2f}", *(f"{seconds[name] / seconds[peer]:.2f}×" for peer in (DATAFUSION, DUCKDB))]
        for work, seconds in totals.items()
        for name in names
    ]
    report.table("Sums of medians", ["Work", "Engine", "Seconds", f"Over {DATAFUSION}", f"Over {DUCKDB}"], cells)
    ratios = [(f"{name}: query time over DataFusion's", queries[name] / queries[DATAFUSION], most) for name, most in MAX_RATIOS.items()]
    return report.targets([*ratios, (f"{UP}: load time over DuckDB's", load[UP] / load[DUCKDB], MAX_LOAD_RATIO)])


def main() -> None:
    arguments = parse_arguments()
    dataset, binary = Dataset.open(arguments.data), arguments.binary.resolve()
    queries = dataset.select(arguments.queries)
    starters: dict[str, Starter] = {
        DATAFUSION: peers.data_fusion,
        DUCKDB: peers.duck_db,
        UP: lambda folder: stele.up(binary, folder),
        CLUSTER: lambda folder: stele.cluster(binary, folder, arguments.servers),
    }
    loads: Times = {name: [] for name in starters}
    with tempfile.TemporaryDirectory(dir=arguments.dir) as folder, ExitStack() as running:
        for turn in range(arguments.load_rounds):
            # The instances of the last round answer the queries.
            running.close()
            engines = load_all(starters, dataset, Path(folder).resolve(), turn, loads, running)
        wrong = wrong_answers(engines, queries)
        times = time_queries(engines, queries, arguments.rounds)
    print(f"TPC-H SF{dataset.scale:g} on {report.machine()}. The cluster has {arguments.servers} tablet servers.")
    print(f"DataFusion {version('datafusion')}, DuckDB {version('duckdb')}, {stele.run_command([binary, '--version']).strip()}.")
    is_met = print_results(loads, times)
    if wrong:
        sys.exit(f"these answers differ from DuckDB's: {', '.join(wrong)}")
    sys.exit(0 if is_met else 1)


if __name__ == "__main__":
    main()

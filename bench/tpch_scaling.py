#!/usr/bin/env python3
"""Measures how TPC-H spreads over tablet servers: CPU time and bytes of each process, and the latency of row reads meanwhile.

All processes share one machine, so elapsed time says nothing about scaling. CPU time and bytes do, and are projected to a larger cluster.
Each cluster is loaded anew. An untimed first pass warms the caches, and checks that every cluster gives the answers of the first one.
The exit code is 1 if an answer differs, a stage worker restarts, or a target is missed.

Needs Linux, `ss` from iproute2, a data set from tpch_data.py, and `duckdb` from PyPI.
"""

import argparse
import shutil
import statistics
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from tpch import report, row_reads, stele
from tpch.dataset import Dataset, Rows, is_same_answer
from tpch.projection import Cost, project
from tpch.usage import Meter, Part, Usage

MIB = 1 << 20
MAX_GATEWAY_PERCENT = 10.0
MAX_IMBALANCE = 1.5
MAX_P99_MILLISECONDS = 20.0
IDLE_READ_SECONDS = 10
UNDER_LOAD = "while TPC-H runs"


@dataclass
class Measurement:
    servers: int
    # Of one pass.
    usage: dict[Part, Usage]
    elapsed_seconds: float
    answers: dict[int, Rows]
    reads: dict[str, row_reads.Latencies]
    worker_restarts: int

    def cost(self) -> Cost:
        def seconds(role: str) -> float:
            return self.usage[role, False].cpu_seconds + self.usage[role, True].cpu_seconds

        servers = [seconds(f"server {n}") for n in range(1, self.servers + 1)]
        sent = sum(usage.sent_bytes for (role, _), usage in self.usage.items() if role.startswith("server"))
        return Cost(self.servers, seconds("gateway"), sum(servers), max(servers) / statistics.mean(servers), sent)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("binary", type=Path, help="an optimized `stele`")
    parser.add_argument("data", type=Path, help="the folder of the data set")
    parser.add_argument("--servers", type=report.positive, nargs="+", default=[1, 2, 4, 8], help="the sizes of the clusters")
    parser.add_argument("--target-servers", type=report.positive, default=4, help="the size at which targets and row reads are measured")
    parser.add_argument("--project-to", type=report.positive, default=100, help="the size of the projected cluster")
    parser.add_argument("--passes", type=report.positive, default=1, help="measured passes over the queries")
    parser.add_argument("--read-rate", type=report.positive, default=500, help="row reads per second")
    parser.add_argument("--queries", type=int, nargs="+", help="query numbers; all 22 without it")
    parser.add_argument("--stage-memory-bytes", type=report.positive, default=2 << 30, help="the memory limit of each stage worker")
    parser.add_argument("--dir", type=Path, help="the parent of the clusters' folders; the system's temporary folder without it")
    arguments = parser.parse_args()
    if arguments.target_servers not in arguments.servers:
        parser.error("--target-servers must be one of --servers")
    if shutil.which("ss") is None:
        parser.error("`ss` is not on the PATH: install iproute2")
    return arguments


def measure_reads(cluster: stele.Stele, dataset: Dataset, queries: dict[int, str], rate: int) -> dict[str, row_reads.Latencies]:
    [customers] = [table.max_key for table in dataset.tables if table.name == "customer"]
    return {
        "idle": row_reads.measure(cluster.address, customers, rate, lambda: time.sleep(IDLE_READ_SECONDS)),
        UNDER_LOAD: row_reads.measure(cluster.address, customers, rate, lambda: [cluster.query(sql) for sql in queries.values()]),
    }


def measure(arguments: argparse.Namespace, dataset: Dataset, servers: int) -> Measurement:
    queries, options = dataset.select(arguments.queries), ["--stage-memory-bytes", str(arguments.stage_memory_bytes)]
    with (
        tempfile.TemporaryDirectory(dir=arguments.dir) as folder,
        stele.cluster(arguments.binary.resolve(), Path(folder).resolve(), servers, options) as cluster,
    ):
        report.progress(f"{servers} servers: load")
        cluster.load(dataset, "parquet")
        cluster.settle()
        report.progress(f"{servers} servers: queries")
        answers = {number: cluster.query(sql)() for number, sql in queries.items()}
        meter, start = Meter(cluster.roles), time.perf_counter()
        for sql in [*queries.values()] * arguments.passes:
            cluster.query(sql)
            meter.sample()
        elapsed, usage = (time.perf_counter() - start) / arguments.passes, meter.average(arguments.passes)
        measurement = Measurement(servers, usage, elapsed, answers, {}, 0)
        # Printed at once, so that a later failure does not lose the results of a long run.
        print_processes(measurement)
        if servers == arguments.target_servers:
            measurement.reads = measure_reads(cluster, dataset, queries, arguments.read_rate)
            print_reads(measurement.reads, arguments.read_rate)
        measurement.worker_restarts = cluster.worker_restarts()
        return measurement


def print_processes(measurement: Measurement) -> None:
    rows = []
    for (role, is_workers), usage in measurement.usage.items():
        if (role, is_workers) != ("master", True):
            name = f"{role}, {'query workers' if role == 'gateway' else 'stage worker'}" if is_workers else role
            sizes = (usage.sent_bytes, usage.received_bytes, usage.local_bytes)
            rows.append([name, f"{usage.cpu_seconds:.2f}", *(f"{size / MIB:.1f}" for size in sizes)])
    header = ["Process", "CPU seconds", "MiB sent", "MiB received", "MiB from its own server or worker"]
    report.table(f"One pass on {measurement.servers} tablet servers ({measurement.elapsed_seconds:.1f} s elapsed)", header, rows)


def print_scaling(costs: list[Cost], project_to: int) -> None:
    labelled = [(str(cost.servers), cost) for cost in costs]
    if projected := project(costs, project_to):
        labelled.append((f"{project_to} (projection)", projected))
    rows = [
        [
            label,
            f"{cost.gateway_seconds:.2f}",
            f"{cost.gateway_share():.1%}",
            f"{cost.servers_seconds:.2f}",
            f"{cost.busiest_seconds():.2f}",
            f"{cost.imbalance:.2f}×",
            f"{cost.servers_sent_bytes / cost.servers / MIB:.1f}",
            f"{costs[0].critical_seconds() / cost.critical_seconds():.1f}×",
        ]
        for label, cost in labelled
    ]
    seconds = ["Gateway CPU s", "Gateway share", "CPU s of all servers", "CPU s of the busiest", "Busiest over mean"]
    report.table("Scaling", ["Tablet servers", *seconds, "MiB sent per server", "Modelled speedup"], rows)
    print("\nThe modelled speedup compares the CPU time of the gateway plus that of the busiest server. It ignores network time.")
    if projected is None:
        print("A projection needs two cluster sizes above 1.")


def print_reads(reads: dict[str, row_reads.Latencies], rate: int) -> None:
    rows = [
        [phase, len(own.milliseconds), own.failures(), *(f"{own.percentile(share):.1f}" for share in (0.5, 0.99, 1))]
        for phase, own in reads.items()
    ]
    report.table(f"Row reads at {rate}/s", ["Phase", "Reads", "Failed", "p50 ms", "p99 ms", "Maximum ms"], rows)


def problems(measurements: list[Measurement]) -> list[str]:
    found = []
    for own in measurements:
        differing = [number for number, rows in own.answers.items() if not is_same_answer(measurements[0].answers[number], rows)]
        found += [f"query {number} has another answer on {own.servers} servers" for number in differing]
        if own.worker_restarts:
            found.append(f"stage workers restarted {own.worker_restarts} times on {own.servers} servers: raise --stage-memory-bytes")
        if failures := sum(latencies.failures() for latencies in own.reads.values()):
            found.append(f"{failures} row reads failed")
    return found


def main() -> None:
    arguments = parse_arguments()
    dataset = Dataset.open(arguments.data)
    print(f"TPC-H SF{dataset.scale:g} on {report.machine()}.")
    measurements = [measure(arguments, dataset, servers) for servers in sorted(set(arguments.servers))]
    print_scaling([measurement.cost() for measurement in measurements], arguments.project_to)
    [target] = [measurement for measurement in measurements if measurement.servers == arguments.target_servers]
    is_met = report.targets(
        [
            (f"gateway's percentage of the CPU time, {target.servers} servers", target.cost().gateway_share() * 100, MAX_GATEWAY_PERCENT),
            (f"busiest server over the mean, {target.servers} servers", target.cost().imbalance, MAX_IMBALANCE),
            (f"p99 of row reads in ms, {UNDER_LOAD}", target.reads[UNDER_LOAD].percentile(0.99), MAX_P99_MILLISECONDS),
        ]
    )
    sys.exit("\n".join(problems(measurements)) or (0 if is_met else 1))


if __name__ == "__main__":
    main()

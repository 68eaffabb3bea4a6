#!/usr/bin/env python3
"""Compares a metrics table with VictoriaMetrics: remote write throughput, CPU, memory, stored bytes and PromQL latency.

Both servers get the same requests, one server after the other. bench/metrics.md describes the method.
It needs `victoria-metrics`, and the packages of tests/clients/requirements.txt.
"""

import argparse
import json
import math
import shutil
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlencode

from metrics_load import METRICS, Workload, requests
from metrics_servers import Server, Stele, VictoriaMetrics

HEADERS = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy", "X-Prometheus-Remote-Write-Version": "0.1.0"}
SENDERS = 8
# Each round asks for other series. The functions have the same definition in both servers.
QUERIES = {
    "One series": (200, 'max_over_time(cpu_percent{instance="host-%(host)d:9100"}[1m])'),
    "All metrics of a host": (100, 'last_over_time({instance="host-%(host)d:9100"}[1m])'),
    "A metric of a rack": (100, 'avg_over_time(load1{rack="rack-%(rack)d"}[1m])'),
    "A metric of 1% of the hosts": (30, 'sum by (region) (max_over_time(requests_total{service="service-%(round)d"}[1m]))'),
    "A metric of 10% of the hosts": (9, 'avg by (service) (avg_over_time(cpu_percent{region="region-%(round)d"}[1m]))'),
    "A whole metric": (3, "max by (region) (max_over_time(open_connections[1m]))"),
}


@dataclass
class Results:
    figures: dict[str, float] = field(default_factory=dict)
    checksums: dict[str, float] = field(default_factory=dict)

    def add(self, name: str, value: float) -> None:
        self.figures[name] = value
        print(f"{name}: {value:,.2f}", file=sys.stderr)


def send(server: Server, bodies: list[bytes]) -> None:
    """Sends the requests in order, and repeats those that get 503, as Prometheus does."""
    connection = server.connect()
    for body in bodies:
        while True:
            connection.request("POST", "/api/v1/write", body, HEADERS | server.headers)
            response = connection.getresponse()
            answer = response.read()
            if response.status != 503:
                break
            time.sleep(0.03)
        if response.status >= 300:
            sys.exit(f"a write returned {response.status}: {answer[:500]!r}")


def write(server: Server, scrapes: list[list[bytes]]) -> float:
    """Returns the seconds until all requests are acknowledged. A series always has the same sender."""
    started = time.perf_counter()
    with ThreadPoolExecutor(SENDERS) as pool:
        list(pool.map(lambda sender: send(server, [body for scrape in scrapes for body in scrape[sender::SENDERS]]), range(SENDERS)))
    return time.perf_counter() - started


def time_queries(server: Server, workload: Workload, state: str, results: Results) -> None:
    connection = server.connect()
    span = {"start": workload.start_ms // 1000 + 60, "end": workload.end_ms // 1000, "step": 60}
    for name, (rounds, template) in QUERIES.items():
        times, checksum = [], 0.0
        for number in range(rounds):
            host = (number * 7919 + len(results.checksums) * 41) % workload.hosts
            query = template % {"round": number, "host": host, "rack": host // 40}
            path = "/api/v1/query_range?" + urlencode({"query": query, **span})
            started = time.perf_counter()
            answer = server.get(path, connection)
            times.append(time.perf_counter() - started)
            checksum += sum(float(value) for series in json.loads(answer)["data"]["result"] for _, value in series["values"])
        results.add(f"{name}, {state}, ms", statistics.median(times) * 1000)
        results.checksums[f"{name}, {state}"] = checksum


def count_samples(server: Server, workload: Workload) -> int:
    queries = [urlencode({"query": f"sum(count_over_time({name}[1d]))", "time": workload.end_ms // 1000}) for name in METRICS]
    return sum(round(float(json.loads(server.get(f"/api/v1/query?{query}"))["data"]["result"][0]["value"][1])) for query in queries)


def measure(server: Server, workload: Workload, scrapes: list[list[bytes]]) -> Results:
    results, samples = Results(), workload.series * workload.scrapes
    results.add("New series/s", workload.series / write(server, scrapes[:1]))
    server.wait_until_idle()
    cpu = -server.cpu_seconds()
    results.add("Samples/s", (samples - workload.series) / write(server, scrapes[1:]))
    if isinstance(server, VictoriaMetrics):
        # Its queries miss the samples that are still buffered.
        server.flush()
    server.wait_until_idle()
    cpu += server.cpu_seconds()
    results.add("Peak memory, MiB", server.peak_memory() / 2**20)
    time_queries(server, workload, "after the load", results)
    cpu -= server.cpu_seconds()
    server.flush()
    server.wait_until_idle()
    results.add("Samples per CPU-second", (samples - workload.series) / (cpu + server.cpu_seconds()))
    server.stop()
    results.add("Bytes per sample, flushed", server.stored_bytes() / samples)
    server.start()
    server.compact()
    server.wait_until_idle()
    time_queries(server, workload, "compacted", results)
    if (stored := count_samples(server, workload)) != samples:
        sys.exit(f"{server.binary} has {stored} of {samples} samples")
    results.add("Bytes per sample, compacted", server.stored_bytes() / samples)
    results.add("Samples/s, first scrape after a restart", workload.series / write(server, scrapes[-1:]))
    return results


def run(kind: type[Server], binary: str, workload: Workload, scrapes: list[list[bytes]]) -> Results:
    with tempfile.TemporaryDirectory() as folder, kind(binary, Path(folder, "data")) as server:
        return measure(server, workload, scrapes)


def report(ours: Results, theirs: Results) -> None:
    print("| Measure | Stele | VictoriaMetrics | Ratio |\n|---|---:|---:|---:|")
    for name, value in ours.figures.items():
        peer, digits = theirs.figures[name], 0 if value >= 100 else 2
        print(f"| {name} | {value:,.{digits}f} | {peer:,.{digits}f} | {value / peer:.2f} |")
    if different := [name for name, value in ours.checksums.items() if not math.isclose(value, theirs.checksums[name], rel_tol=1e-9)]:
        sys.exit(f"the servers' answers differ: {different}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="an optimised stele")
    parser.add_argument("--hosts", type=int, default=100_000, help=f"servers, each with {len(METRICS)} series (default: 100000)")
    parser.add_argument("--scrapes", type=int, default=120, help="samples of each series, 6 to 8640 (default: 120)")
    parser.add_argument("--batch", type=int, default=5000, help="samples in a request (default: 5000)")
    parser.add_argument("--shuffled", action="store_true", help="send the series in random order, and not host by host")
    options = parser.parse_args()
    if min(options.hosts, options.batch) < 1 or not 6 <= options.scrapes <= 8640:
        parser.error("--hosts and --batch must be positive, and --scrapes from 6 to 8640")
    if not (peer := shutil.which("victoria-metrics")):
        parser.error("victoria-metrics was not found: `bench/all.sh FOLDER metrics` installs it")
    # VictoriaMetrics treats the samples of the last 30 s specially in queries, so the workload ends before them.
    start = (int(time.time()) - options.scrapes * 10) // 60 * 60 - 60
    workload = Workload(options.hosts, options.scrapes, options.batch, options.shuffled, start * 1000)
    scrapes = list(requests(workload))
    report(run(Stele, options.binary, workload, scrapes), run(VictoriaMetrics, peer, workload, scrapes))


if __name__ == "__main__":
    main()

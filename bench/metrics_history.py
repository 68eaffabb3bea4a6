#!/usr/bin/env python3
"""Compares hourly roll-ups with VictoriaMetrics over a year of Kubernetes pods: PromQL latency, memory and stored bytes.

bench/metrics.md describes the method. It needs `victoria-metrics`, and the packages of tests/clients/requirements.txt.
"""

import argparse
import json
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlencode

import numpy as np
import pyarrow
from metrics import Results, report, write
from metrics_load import EMPTY_SAMPLE, METRICS, field, label, values
from metrics_servers import TABLE, Server, Stele, VictoriaMetrics

HOUR, DAY = 3600, 86_400
POD_DAYS = 30
PODS_PER_REQUEST = 100
# The samples of a series in one request. A `field` holds no more.
SAMPLES_PER_SERIES = 720
ROLLUP = f"{TABLE}_hourly"
S = TypeVar("S", bound=Server)


@dataclass(frozen=True)
class History:
    pods: int
    days: int
    interval: int
    end: int


def pod_labels(slot: int, day: int) -> bytes:
    """One pod in ten belongs to a StatefulSet. The others are replaced every POD_DAYS."""
    app, suffix = f"app-{slot // 10}", (slot * 7919 + (day + slot // 10) // POD_DAYS * 104_729) % 2**20 if slot % 10 else 0
    labels = {
        "container": app,
        "image": f"example.com/{app}:1.4",
        "job": "kubelet",
        "namespace": f"team-{slot // 10 % 20}",
        "node": f"node-{(slot + suffix) % 50}",
        "pod": f"{app}-{suffix:x}",
    }
    return b"".join(label(*pair) for pair in labels.items())


def requests(history: History) -> Iterator[list[bytes]]:
    """The compressed bodies for a day or less at a time."""
    scrapes, names = values(history.pods, np.random.default_rng(1)), [label("__name__", name) for name in METRICS]
    for day in range(history.days):
        labels = [name + pod for pod in (pod_labels(slot, day) for slot in range(history.pods)) for name in names]
        seconds = history.end - (history.days - day) * DAY + np.arange(7, DAY, history.interval)
        for times in np.array_split(seconds * 1000, -(-len(seconds) // SAMPLES_PER_SERIES)):
            samples = np.tile(np.frombuffer(field(2, EMPTY_SAMPLE), np.uint8), (len(labels), len(times), 1))
            samples[:, :, 3:11] = np.stack(list(islice(scrapes, len(times))), axis=1)[:, :, None].view(np.uint8)
            samples[:, :, 12:] = times[:, None] >> np.arange(0, 42, 7) & 127 | np.array([128] * 5 + [0])
            series = [field(1, own + encoded.tobytes()) for own, encoded in zip(labels, samples, strict=True)]
            step = PODS_PER_REQUEST * len(names)
            yield [pyarrow.compress(b"".join(series[at : at + step]), "snappy", asbytes=True) for at in range(0, len(series), step)]


@contextmanager
def loaded(kind: type[S], binary: str, history: History, results: Results) -> Iterator[S]:
    with tempfile.TemporaryDirectory() as folder:
        server = kind(binary, Path(folder, "data"))
        try:
            seconds = sum(write(server, [bodies]) for bodies in requests(history))
            results.add("Samples/s", history.pods * len(METRICS) * history.days * DAY / history.interval / seconds)
            server.flush()
            yield server
        finally:
            server.stop()


def roll_up(server: Stele) -> None:
    server.rest.call("PUT", f"/v1/tables/{TABLE}", {"name": TABLE, "metrics": {"retention": {"raw": "5s", "hourly": "5y"}}})
    while server.rest.sql(f"select 1 from {TABLE} limit 1"):
        time.sleep(1)
    server.admin("compact", ROLLUP)


def time_queries(server: Server, history: History, results: Results) -> None:
    """The restart resets the peak memory."""
    server.stop()
    server.start()
    server.wait_until_idle()
    one = [f'max_over_time(cpu_percent{{pod="app-{n % -(-history.pods // 10)}-0"}}[1h])' for n in range(21)]
    # PromQL drops the metric name, so the metrics of a pod cannot share a selector.
    every = " + ".join(f"sum by (namespace) (avg_over_time({name}[1h]))" for name in METRICS)
    for name, queries, days in [("One series, all days", one, history.days), ("All series, 30 days", [every] * 5, min(history.days, 30))]:
        times, checksum = [], 0.0
        for query in queries:
            parameters = urlencode({"query": query, "start": history.end - days * DAY + HOUR, "end": history.end, "step": HOUR})
            started = time.perf_counter()
            answer = server.get(f"/api/v1/query_range?{parameters}")
            times.append(time.perf_counter() - started)
            checksum += sum(float(value) for series in json.loads(answer)["data"]["result"] for _, value in series["values"])
        if not checksum:
            sys.exit(f"{name}: {server.binary} returned no data")
        results.add(f"{name}, ms", statistics.median(times) * 1000)
        results.checksums[name] = checksum
    results.add("Peak memory of the queries, MiB", server.peak_memory() / 2**20)


def rollup_share(binary: str, history: History) -> float:
    with loaded(Stele, binary, history, Results()) as server:
        server.compact()
        samples = server.table_bytes(TABLE)
        roll_up(server)
        return server.table_bytes(ROLLUP) / samples


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="an optimised stele")
    parser.add_argument("--pods", type=int, default=1000, help=f"pods at any time, each with {len(METRICS)} series (default: 1000)")
    parser.add_argument("--days", type=int, default=365, help="1 to 450 (default: 365)")
    parser.add_argument("--interval", type=int, default=900, choices=[15, 60, 300, 900], help="seconds between samples (default: 900)")
    options = parser.parse_args()
    if options.pods < 1 or not 1 <= options.days <= 450:
        parser.error("--pods must be positive, and --days from 1 to 450")
    if not (peer := shutil.which("victoria-metrics")):
        parser.error("victoria-metrics was not found: install it as bench/metrics.md describes")
    history = History(options.pods, options.days, options.interval, (int(time.time()) // DAY - 3) * DAY)
    ours, theirs = Results(), Results()
    with loaded(Stele, options.binary, history, ours) as stele:
        roll_up(stele)
        time_queries(stele, history, ours)
    with loaded(VictoriaMetrics, peer, history, theirs) as other:
        other.compact()
        other.wait_until_idle()
        time_queries(other, history, theirs)
    report(ours, theirs)
    share = rollup_share(options.binary, History(min(history.pods, 20), min(history.days, 30), 15, history.end))
    print(f"\nRoll-ups take {share:.1%} of the bytes of 15-second samples.")


if __name__ == "__main__":
    main()

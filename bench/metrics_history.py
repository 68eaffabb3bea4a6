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
from dataclasses import asdict, dataclass, replace
from functools import cache
from itertools import islice
from pathlib import Path
from urllib.parse import urlencode

import numpy as np
import pyarrow
from metrics import Results, report, write
from metrics_load import EMPTY_SAMPLE, METRICS, field, label, time_words, values
from metrics_servers import TABLE, Server, Stele, VictoriaMetrics
from numpy.typing import NDArray

HOUR, DAY = 3600, 86_400
POD_DAYS = 30
PODS_PER_REQUEST = 100
# The samples of a series in one request. A `field` holds no more.
SAMPLES_PER_SERIES = 720
ROLLUP = f"{TABLE}_hourly"
# An encoded sample. The last 8 bytes hold the end of the value, the tag of the time, and the time.
SAMPLE = np.dtype({"names": ["header", "value", "time"], "formats": ["S3", "<f8", "<i8"], "offsets": [0, 3, 10]})


@dataclass(frozen=True)
class History:
    pods: int
    days: int
    interval: int
    end: int

    @property
    def series_hours(self) -> int:
        return self.pods * len(METRICS) * self.days * 24


@cache
def pod_labels(slot: int, generation: int) -> bytes:
    """One pod in ten belongs to a StatefulSet, and keeps its name in every generation."""
    app, suffix = f"app-{slot // 10}", (slot * 7919 + generation * 104_729) % 2**20 if slot % 10 else 0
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
        pods = [pod_labels(slot, (day + slot // 10) // POD_DAYS) for slot in range(history.pods)]
        seconds = history.end - (history.days - day) * DAY + np.arange(7, DAY, history.interval)
        for times in np.array_split(seconds * 1000, -(-len(seconds) // SAMPLES_PER_SERIES)):
            template = np.zeros(len(times), SAMPLE)
            template["header"], template["time"] = field(2, EMPTY_SAMPLE)[:3], time_words(times)
            heads = [series_head(name, pod, template.nbytes) for pod in pods for name in names]
            scraped, step = np.array(list(islice(scrapes, len(times)))).T, PODS_PER_REQUEST * len(names)
            yield [body(heads[at : at + step], template.tobytes(), scraped[at : at + step]) for at in range(0, len(heads), step)]


@cache
def series_head(name: bytes, pod: bytes, sample_bytes: int) -> bytes:
    """A TimeSeries message up to its samples."""
    return field(1, name + pod + bytes(sample_bytes))[:-sample_bytes]


def body(heads: list[bytes], template: bytes, scraped: NDArray[np.float64]) -> bytes:
    samples = memoryview(bytearray(template) * len(heads))
    np.frombuffer(samples, SAMPLE).reshape(scraped.shape)["value"] = scraped
    size = len(template)
    message = b"".join([part for at, head in enumerate(heads) for part in (head, samples[at * size : (at + 1) * size])])
    return bytes(pyarrow.compress(message, "snappy", asbytes=True))


def load(servers: list[Server], history: History) -> list[float]:
    """The servers take turns with each request. Returns the CPU seconds of each, up to its final flush."""
    before = [server.cpu_seconds() for server in servers]
    for bodies in requests(history):
        for server in servers:
            write(server, [bodies])
    for server in servers:
        server.flush()
        server.wait_until_idle()
    return [server.cpu_seconds() - used for server, used in zip(servers, before, strict=True)]


def roll_up(server: Stele) -> None:
    server.rest.call("PUT", f"/v1/tables/{TABLE}", {"name": TABLE, "metrics": {"retention": {"raw": "5s", "hourly": "5y"}}})
    while server.rest.sql(f"select 1 from {TABLE} limit 1"):
        time.sleep(1)
    server.admin("compact", ROLLUP)


def prepare(binary: str, peer: str, folder: Path, history: History) -> None:
    """Fills both servers, and prints what that has cost."""
    samples = history.series_hours * HOUR / history.interval
    with Stele(binary, folder / "stele") as stele:
        with VictoriaMetrics(peer, folder / "peer") as other:
            report(*(Results({"Samples per CPU-second": samples / seconds}) for seconds in load([stele, other], history)))
            other.compact()
            other.wait_until_idle()
        before = stele.cpu_seconds()
        roll_up(stele)
        size, rate = stele.table_bytes(ROLLUP) / history.series_hours, history.series_hours / (stele.cpu_seconds() - before)
        print(f"\nStele has made {rate:,.0f} roll-ups per CPU-second, of {size:.1f} bytes each.")
    share = rollup_share(binary, History(min(history.pods, 20), min(history.days, 30), 15, history.end))
    print(f"Roll-ups take {share:.1%} of the bytes of 15-second samples.\n")


def time_queries(server: Server, history: History) -> Results:
    results = Results()
    server.wait_until_idle()
    one = [f'max_over_time(cpu_percent{{pod="app-{n % -(-history.pods // 10)}-0"}}[1h])' for n in range(21)]
    # PromQL drops the metric name, so the metrics of a pod cannot share a selector.
    every = " + ".join(f"sum by (namespace) (avg_over_time({name}[1h]))" for name in METRICS)
    for name, queries, days in [("One series, all days", one, history.days), ("All series, 30 days", [every] * 5, min(history.days, 30))]:
        times, checksum, before = [], 0.0, server.cpu_seconds()
        for query in queries:
            parameters = urlencode({"query": query, "start": history.end - days * DAY + HOUR, "end": history.end, "step": HOUR})
            started = time.perf_counter()
            answer = server.get(f"/api/v1/query_range?{parameters}")
            times.append(time.perf_counter() - started)
            checksum += sum(float(value) for series in json.loads(answer)["data"]["result"] for _, value in series["values"])
        if not checksum:
            sys.exit(f"{name}: {server.binary} returned no data")
        results.add(f"{name}, ms", statistics.median(times) * 1000)
        results.add(f"{name}, CPU ms", max(server.cpu_seconds() - before, 0.01) / len(queries) * 1000)
        results.checksums[name] = checksum
    results.add("Peak memory of the queries, MiB", server.peak_memory() / 2**20)
    return results


def rollup_share(binary: str, history: History) -> float:
    with tempfile.TemporaryDirectory() as folder, Stele(binary, Path(folder, "data")) as server:
        load([server], history)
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
    parser.add_argument("--dir", type=Path, help="keep the data in this folder, so that later runs only repeat the queries")
    options = parser.parse_args()
    if options.pods < 1 or not 1 <= options.days <= 450:
        parser.error("--pods must be positive, and --days from 1 to 450")
    if not (peer := shutil.which("victoria-metrics")):
        parser.error("victoria-metrics was not found: install it as bench/metrics.md describes")
    history = History(options.pods, options.days, options.interval, (int(time.time()) // DAY - 3) * DAY)
    with tempfile.TemporaryDirectory() as temporary:
        folder = options.dir or Path(temporary)
        folder.mkdir(parents=True, exist_ok=True)
        marker = folder / "history.json"
        if not any(folder.iterdir()):
            prepare(options.binary, peer, folder, history)
            marker.write_text(json.dumps(asdict(history)))
        stored = History(**json.loads(marker.read_text())) if marker.exists() else None
        if stored is None or stored != replace(history, end=stored.end):
            parser.error(f"{folder} holds no finished load with these options: empty it, or name another --dir")
        with Stele(options.binary, folder / "stele") as stele:
            ours = time_queries(stele, stored)
        with VictoriaMetrics(peer, folder / "peer") as other:
            report(ours, time_queries(other, stored))


if __name__ == "__main__":
    main()

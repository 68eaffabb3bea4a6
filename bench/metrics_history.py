#!/usr/bin/env python3
"""Compares hourly roll-ups with VictoriaMetrics over a year of Kubernetes pods: PromQL latency, memory and stored bytes.

bench/metrics.md describes the method. It needs `victoria-metrics`, and the packages of tests/clients/requirements.txt.
"""

import argparse
import json
import math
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
SUM_DAYS = 30
# The default limit of the Helm chart. Stele derives its memory settings from it.
CHART_MEMORY = {"STELE_MEMORY_LIMIT_BYTES": str(2 << 30)}
ROLLUP = f"{TABLE}_hourly"
# An encoded sample. The last 8 bytes hold the end of the value, the tag of the time, and the time.
SAMPLE = np.dtype({"names": ["header", "value", "time"], "formats": ["S3", "<f8", "<i8"], "offsets": [0, 3, 10]})


@dataclass(frozen=True)
class History:
    pods: int
    days: int
    interval: int
    end: int
    thin_peer: bool = False

    @property
    def series_hours(self) -> int:
        return self.pods * len(METRICS) * self.days * 24


@dataclass
class Progress:
    """The state of a load, and its costs so far."""

    days: int = 0
    is_finished: bool = False
    load_cpu: float = 0
    peer_cpu: float = 0
    rollup_cpu: float = 0
    peak_memory: int = 0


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


def requests(history: History, first_day: int = 0) -> Iterator[list[list[bytes]]]:
    """The compressed bodies of each day, in rounds that have each series once."""
    scrapes = islice(values(history.pods, np.random.default_rng(1)), first_day * DAY // history.interval, None)
    names = [label("__name__", name) for name in METRICS]
    for day in range(first_day, history.days):
        rounds = []
        pods = [pod_labels(slot, (day + slot // 10) // POD_DAYS) for slot in range(history.pods)]
        seconds = history.end - (history.days - day) * DAY + np.arange(7, DAY, history.interval)
        for times in np.array_split(seconds * 1000, -(-len(seconds) // SAMPLES_PER_SERIES)):
            template = np.zeros(len(times), SAMPLE)
            template["header"], template["time"] = field(2, EMPTY_SAMPLE)[:3], time_words(times)
            heads = [series_head(name, pod, template.nbytes) for pod in pods for name in names]
            scraped, step = np.array(list(islice(scrapes, len(times)))).T, PODS_PER_REQUEST * len(names)
            rounds.append([body(heads[at : at + step], template.tobytes(), scraped[at : at + step]) for at in range(0, len(heads), step)])
        yield rounds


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


def load(stele: Stele, peer: VictoriaMetrics, history: History, progress: Progress, deadline: float) -> None:
    """The servers take turns with each day. Their CPU time includes a final flush."""
    for rounds in requests(history, progress.days):
        is_thin = history.thin_peer and progress.days < history.days - SUM_DAYS
        write(stele, rounds)
        write(peer, [bodies[:1] for bodies in rounds] if is_thin else rounds)
        progress.days += 1
        if time.monotonic() > deadline:
            break
    for server in (stele, peer):
        server.flush()
        server.wait_until_idle()
    progress.load_cpu += stele.cpu_seconds()
    progress.peer_cpu += peer.cpu_seconds()
    progress.peak_memory = max(progress.peak_memory, stele.peak_memory())
    if progress.days == history.days:
        peer.compact()
        peer.wait_until_idle()


def roll_up(server: Stele, progress: Progress, deadline: float = math.inf) -> None:
    before = server.cpu_seconds()
    server.rest.call("PUT", f"/v1/tables/{TABLE}", {"name": TABLE, "metrics": {"retention": {"raw": "5s", "hourly": "5y"}}})
    while not progress.is_finished and time.monotonic() < deadline:
        time.sleep(2)
        if not server.rest.sql(f"select 1 from {TABLE} limit 1"):
            server.admin("compact", ROLLUP)
            progress.is_finished = True
        progress.peak_memory = max(progress.peak_memory, server.peak_memory())
    progress.rollup_cpu += server.cpu_seconds() - before


def prepare(stele: Stele, peer: str, history: History, progress: Progress, deadline: float) -> None:
    """Fills both servers, until the deadline at most."""
    if progress.days < history.days:
        with VictoriaMetrics(peer, stele.folder.with_name("peer")) as other:
            load(stele, other, history, progress, deadline)
    if time.monotonic() < deadline:
        roll_up(stele, progress, deadline)


def report_costs(stele: Stele, history: History, progress: Progress) -> None:
    samples = history.series_hours * HOUR / history.interval
    if not history.thin_peer:
        report(*(Results({"Samples per CPU-second": samples / seconds}) for seconds in (progress.load_cpu, progress.peer_cpu)))
    size, rate = stele.table_bytes(ROLLUP) / history.series_hours, history.series_hours / progress.rollup_cpu
    print(f"\nStele has stored {samples / progress.load_cpu:,.0f} samples per CPU-second.")
    print(f"It has made {rate:,.0f} roll-ups per CPU-second, of {size:.1f} bytes each. Its peak memory was {progress.peak_memory >> 20} MiB.")
    share = rollup_share(stele.binary, History(min(history.pods, 20), min(history.days, 30), 15, history.end))
    print(f"Roll-ups take {share:.1%} of the bytes of 15-second samples.\n")


def time_queries(server: Server, history: History) -> Results:
    results = Results()
    server.wait_until_idle()
    # These pods are in the first request, and keep their names. No series is read twice, if there are enough pods.
    apps = math.ceil(min(history.pods, PODS_PER_REQUEST) / 10)
    one = [f'max_over_time({METRICS[n % 7]}{{pod="app-{n % apps}-0"}}[1h])' for n in range(21)]
    # PromQL drops the metric name, so the metrics of a pod cannot share a selector.
    every = " + ".join(f"sum by (namespace) (avg_over_time({name}[1h]))" for name in METRICS)
    cases = [("One series, all days", one, history.days), (f"All series, {SUM_DAYS} days", [every] * 5, min(history.days, SUM_DAYS))]
    for name, queries, days in cases:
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
        for rounds in requests(history):
            write(server, rounds)
        server.flush()
        server.compact()
        samples = server.table_bytes(TABLE)
        roll_up(server, Progress())
        return server.table_bytes(ROLLUP) / samples


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="an optimised stele")
    parser.add_argument("--pods", type=int, default=1000, help=f"pods at any time, each with {len(METRICS)} series (default: 1000)")
    parser.add_argument("--days", type=int, default=365, help="1 to 450 (default: 365)")
    parser.add_argument("--interval", type=int, default=900, choices=[15, 60, 300, 900], help="seconds between samples (default: 900)")
    parser.add_argument("--dir", type=Path, help="keep the data in this folder, so that later runs only repeat the queries")
    parser.add_argument("--pause-after", type=float, default=math.inf, metavar="SECONDS", help="pause the load; the next run resumes it")
    parser.add_argument(
        "--thin-peer", action="store_true", help=f"give VictoriaMetrics only {PODS_PER_REQUEST} pods before the last {SUM_DAYS} days"
    )
    options = parser.parse_args()
    if options.pause_after < math.inf and not options.dir:
        parser.error("--pause-after needs --dir")
    if options.pods < 1 or not 1 <= options.days <= 450:
        parser.error("--pods must be positive, and --days from 1 to 450")
    if not (peer := shutil.which("victoria-metrics")):
        parser.error("victoria-metrics was not found: install it as bench/metrics.md describes")
    history = History(options.pods, options.days, options.interval, (int(time.time()) // DAY - 3) * DAY, options.thin_peer)
    with tempfile.TemporaryDirectory() as temporary:
        folder = options.dir or Path(temporary)
        folder.mkdir(parents=True, exist_ok=True)
        marker, progress = folder / "history.json", Progress()
        if any(folder.iterdir()):
            stored = json.loads(marker.read_text()) if marker.exists() else None
            if stored is None or History(**stored[0]) != (history := replace(history, end=stored[0]["end"])):
                parser.error(f"{folder} holds no load with these options: empty it, or name another --dir")
            progress = Progress(**stored[1])
        if not progress.is_finished:
            with Stele(options.binary, folder / "stele", CHART_MEMORY) as stele:
                prepare(stele, peer, history, progress, time.monotonic() + options.pause_after)
                marker.write_text(json.dumps([asdict(history), asdict(progress)]))
                if not progress.is_finished:
                    sys.exit(f"paused with {progress.days} days loaded: run the command again to resume")
                report_costs(stele, history, progress)
        with Stele(options.binary, folder / "stele", CHART_MEMORY) as stele:
            ours = time_queries(stele, history)
        with VictoriaMetrics(peer, folder / "peer") as other:
            report(ours, time_queries(other, history))


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Compares the puts, CPU and failover of one load of random users on few and on many tablets. See tablet-puts.md."""

import argparse
import asyncio
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from faults.events import USERS, Load, Shape
from faults.ingest import CpuMeter, report
from faults.slow_store import URL, slow_store
from harness import processes
from harness.rest import wait_for

MAX_PUTS_RATIO, MAX_CPU_RATIO, MAX_FAILOVER_SECONDS = 2, 1.5, 15
REQUESTS_PER_SECOND = 50
PRINTED_REFUSALS = 10


def puts(cluster: processes.Cluster) -> float:
    lines = (
        line
        for server in cluster.servers
        for line in server.rest.text("GET", "/metrics").splitlines()
    )
    return sum(
        float(line.split()[-1])
        for line in lines
        if line.startswith("stele_object_requests_total") and 'operation="put' in line
    )


def wal_commits_and_flushes(cluster: processes.Cluster) -> tuple[float, float]:
    def total(name: str) -> float:
        return sum(server.rest.metric(name) for server in cluster.servers)

    return total("stele_wal_commits_total"), total("stele_flushes_total")


def failover_seconds(cluster: processes.Cluster) -> float:
    def tablets() -> list[dict[str, object]]:
        return list(cluster.rest.get("/v1/cluster")["tablets"])

    def has_failed_over() -> bool:
        time.sleep(0.4)
        now = tablets()
        return (
            all(tablet["open"] for tablet in now)
            and {tablet["server"] for tablet in now} < owners
        )

    owners, began = {tablet["server"] for tablet in tablets()}, time.monotonic()
    cluster.servers[0].kill()
    wait_for("the failover", has_failed_over, 300)
    return time.monotonic() - began


def measure(
    given: argparse.Namespace, tablets: int, folder: Path
) -> tuple[float, float, float]:
    """Puts per second, microseconds of CPU per event, and the seconds of a failover. A lost event ends the benchmark."""
    split_at = tuple(f"u{USERS * n // tablets:05d}" for n in range(1, tablets))
    shape, options = (
        Shape(
            given.rate,
            given.rate // REQUESTS_PER_SECOND,
            is_random=True,
            has_time_column=True,
            split_at=split_at,
        ),
        ["--stage-worker=false"],
    )
    with (
        slow_store(given.minio, folder, given.latency_ms) as variables,
        processes.cluster(
            given.binary,
            folder,
            given.servers,
            master_count=1,
            server_options=options,
            store=URL,
            variables=variables,
        ) as cluster,
    ):
        load = Load(cluster.rest, "raw.events", shape)
        before, meter, began = puts(cluster), CpuMeter(cluster), time.monotonic()
        sent = asyncio.run(load.offer(given.seconds))
        rate, micros = (
            (puts(cluster) - before) / (time.monotonic() - began),
            meter.micros_per_event(load.stored_events),
        )
        commits, flushes = wal_commits_and_flushes(cluster)
        print(f"  {commits:.0f} WAL commits and {flushes:.0f} flushes in {time.monotonic() - began:.0f} s", flush=True)
        seconds = failover_seconds(cluster)
        print(
            f"{tablets} tablets: {rate:.1f} puts/s, failover in {seconds:.1f} s, {sum(bool(one.error) for one in sent)} requests refused",
            flush=True,
        )
        for one in [one for one in sent if one.error][:PRINTED_REFUSALS]:
            print(f"  request {one.number}: {one.error}", flush=True)
        load.check(sent)
    return rate, micros, seconds


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--minio", type=Path, required=True, help="the minio binary")
    parser.add_argument(
        "--tablets", type=int, nargs=2, default=[20, 2000], metavar=("FEW", "MANY")
    )
    parser.add_argument(
        "--servers", type=int, default=6, help="tablet servers, at least 2"
    )
    parser.add_argument(
        "--rate", type=int, default=25_000, help="events per second, from 50 to 50,000"
    )
    parser.add_argument(
        "--latency-ms", type=int, default=80, help="added to every request to the store"
    )
    parser.add_argument(
        "--seconds",
        type=int,
        default=600,
        help="duration of each load; a tablet may not flush in the first 180",
    )
    given, results = parser.parse_args(), []
    for tablets in given.tablets:
        with tempfile.TemporaryDirectory() as folder:
            results.append(measure(given, tablets, Path(folder)))
    (few_puts, few_micros, _), (many_puts, many_micros, seconds) = results
    met = report(
        many_puts <= MAX_PUTS_RATIO * few_puts,
        f"{many_puts / few_puts:.2f} times the puts",
    )
    met &= report(
        many_micros <= MAX_CPU_RATIO * few_micros,
        f"{many_micros / few_micros:.2f} times the CPU",
    )
    met &= report(seconds <= MAX_FAILOVER_SECONDS, f"failover in {seconds:.1f} s")
    return 0 if met else 1


if __name__ == "__main__":
    sys.exit(main())

"""The load cases of `wal.py`. Each prints its figures, and returns whether they meet the targets."""

import asyncio
import itertools
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from harness.processes import Cluster
from harness.replicated import owner
from harness.rest import wait_for
from tpch.usage import cpu_seconds

from .events import Load, Sent, Shape, percentiles

SMALL_REQUESTS = Shape(5000, batch=50, split_at=())
SHAPES = {
    "steady": SMALL_REQUESTS,
    "frozen": SMALL_REQUESTS,
    "kill": Shape(25_000),
    "random": Shape(25_000, clients=32, is_random=True),
    "spike": Shape(100_000),
}
MAX_P50_MS, MAX_P99_MS, MAX_FAILOVER_SECONDS, MAX_RECOVERY_SECONDS = 10, 50, 5, 7
MAX_CPU_MICROS = {"object": 15, "replicated": 19}
# The rate is back once this many seconds in a row each store 90% of it.
STABLE_SECONDS = 5


def report(met: bool, figures: str) -> bool:
    print(f"  {'ok' if met else 'MISSED'}: {figures}", flush=True)
    return met


class CpuMeter:
    def __init__(self, cluster: Cluster) -> None:
        self._roles = {"gateway": [cluster.gateway], "tablet servers": cluster.servers, "masters": cluster.masters}
        self._before = self._seconds()

    def _seconds(self) -> dict[str, float]:
        return {role: sum(cpu_seconds({one.address: one.pid for one in processes}).values()) for role, processes in self._roles.items()}

    def micros_per_event(self, events: int) -> float:
        micros = {role: (now - self._before[role]) * 1e6 / max(events, 1) for role, now in self._seconds().items()}
        print("  CPU per event:", ", ".join(f"{role} {value:.1f} µs" for role, value in micros.items()))
        return sum(micros.values())


def run(name: str, cluster: Cluster, load: Load, log: str, seconds: int) -> bool:
    if name == "kill":
        return _kill(cluster, load, log, seconds)
    peer, meter = cluster.servers[(owner(cluster, load.table) + 1) % len(cluster.servers)], CpuMeter(cluster)
    if name == "frozen":
        peer.signal(signal.SIGSTOP)
    sent = asyncio.run(load.offer(seconds))
    meter.micros_per_event(load.stored_events)
    if name == "frozen":
        peer.kill()
    p50, p99 = percentiles(sent)
    met = report(load.shape != SMALL_REQUESTS or (p50 <= MAX_P50_MS and p99 <= MAX_P99_MS), f"p50 {p50:.1f} ms, p99 {p99:.1f} ms")
    return _all_stored(load, sent) and met


def _all_stored(load: Load, sent: list[Sent]) -> bool:
    errors = [one.error for one in sent if one.error]
    load.check(sent)
    return report(not errors, " ".join([f"{len(errors)} of {len(sent)} requests refused, no acknowledged event lost", *errors[:1]]))


def _kill(cluster: Cluster, load: Load, log: str, seconds: int) -> bool:
    victim, server, meter = cluster.servers[owner(cluster, load.table)], cluster.rest.tablets(load.table)[0]["server"], CpuMeter(cluster)
    with ThreadPoolExecutor(1) as pool:
        sending = pool.submit(lambda: asyncio.run(load.offer(seconds + MAX_RECOVERY_SECONDS + STABLE_SECONDS)))
        time.sleep(seconds)
        micros, unflushed = meter.micros_per_event(load.stored_events), victim.rest.metric("stele_memtable_bytes")
        killed = time.monotonic()
        victim.kill()
        wait_for("the failover", lambda: all(t["open"] and t["server"] != server for t in cluster.rest.get("/v1/cluster")["tablets"]))
        opened, sent = time.monotonic() - killed, sending.result()
    # Each request has events for all tablets of the table.
    accepted = max(opened, min((one.ended - killed for one in sent if one.due > killed and not one.error), default=float("inf")))
    recovered = _recovery([one.ended - killed for one in sent if not one.error], accepted, load.shape)
    p50, p99 = percentiles([one for one in sent if one.ended < killed])
    met = report(micros <= MAX_CPU_MICROS[log], f"before the kill, {micros:.1f} µs per event, p50 {p50:.1f} ms, p99 {p99:.1f} ms")
    figures = f"{unflushed / 2**20:.0f} MiB unflushed; all tablets are open after {opened:.1f} s, and acknowledge writes after {accepted:.1f} s"
    met &= report(accepted <= MAX_FAILOVER_SECONDS, figures)
    met &= report(recovered <= MAX_RECOVERY_SECONDS, f"90% of the rate from {recovered:.1f} s on")
    return _all_stored(load, sent) and met


def _recovery(stored_at: list[float], earliest: float, shape: Shape) -> float:
    def is_back(start: float) -> bool:
        return all(sum(0 <= at - start - n < 1 for at in stored_at) * shape.batch >= 0.9 * shape.rate for n in range(STABLE_SECONDS))

    return next(filter(is_back, itertools.takewhile(lambda at: at < max(stored_at), itertools.count(earliest, 0.1))), float("inf"))

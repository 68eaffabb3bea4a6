#!/usr/bin/env python3
"""Measures commit latency and failover for a kind of WAL, with three zones and a slow object store. See cluster.md."""

import argparse
import json
import os
import signal
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from faults import deployment, workload
from faults.slow_store import URL, slow_store
from harness import processes
from harness.replicated import FAULTS, TABLE, Ledger, owner, wait_until_whole
from harness.rest import RestError

EVENTS, EVENTS_PER_REQUEST, EVENT_BYTES = "raw.events", 50, 400
MAX_CLIENTS = 128
MAX_P50_MS, MAX_P99_MS, MAX_FAILOVER_SECONDS = 10, 50, 5
CASES = ["steady", "frozen", *FAULTS]


def latency(name: str, cluster: processes.Cluster, rate: int, seconds: int) -> bool:
    """The load is open-loop: a request's latency counts from the time at which it was due."""

    def send(due: float) -> float | None:
        events = ({"id": os.urandom(8).hex(), "v": os.urandom(EVENT_BYTES // 2).hex()} for _ in range(EVENTS_PER_REQUEST))
        body = "\n".join(map(json.dumps, events))
        time.sleep(max(0, due - time.monotonic()))
        try:
            stored = json.loads(cluster.rest.text("POST", f"/v1/tables/{EVENTS}/ingest", body))["rows"]
        except RestError:
            return None
        return (time.monotonic() - due) * 1000 if stored == EVENTS_PER_REQUEST else None

    writer = owner(cluster, EVENTS)

    def commits() -> list[float]:
        return [cluster.servers[writer].rest.metric(f"stele_wal_commit_duration_seconds_{part}") for part in ("sum", "count")]

    peer, before, began = cluster.servers[(writer + 1) % 3], commits(), time.monotonic() + 1
    with ThreadPoolExecutor(MAX_CLIENTS) as pool:
        sending = pool.map(send, [began + event / rate for event in range(0, rate * seconds, EVENTS_PER_REQUEST)])
        if name == "frozen":
            time.sleep(max(0, began - time.monotonic()))
            peer.signal(signal.SIGSTOP)
        results = list(sending)
    if name == "frozen":
        peer.kill()
    percentiles, failed = statistics.quantiles([ms for ms in results if ms], n=100, method="inclusive"), results.count(None)
    met = percentiles[49] <= MAX_P50_MS and percentiles[98] <= MAX_P99_MS and not failed
    print(f"{name}: {'ok' if met else 'MISSED'}; p50 {percentiles[49]:.1f} ms, p99 {percentiles[98]:.1f} ms, {failed} of {len(results)} failed")
    spent, count = (now - then for now, then in zip(commits(), before, strict=True))
    print(f"  a commit of the WAL itself took {spent / count * 1000:.1f} ms on average")
    return met


def failover(name: str, cluster: processes.Cluster, ledger: Ledger, folder: Path, checker: Path | None) -> bool:
    """Only the loss of one server has a target for its time. A lost row ends the benchmark."""
    with ledger.writing(), workload.clients([cluster.rest] * 2) as history:
        time.sleep(1)
        began = time.monotonic()
        FAULTS[name](cluster, folder)
        ledger.wait_for_writes(2)
        cluster.rest.wait_for_tablets()
        seconds = time.monotonic() - began
        time.sleep(2)
    linearizable = checker and workload.is_linearizable(checker.resolve(), history, folder / f"{name}.jsonl")
    met = linearizable is not False and (name != "volume" or seconds <= MAX_FAILOVER_SECONDS)
    print(f"{name}: {'ok' if met else 'MISSED'}; all tablets serve after {seconds:.1f} s, no row lost, {len(history)} operations, {linearizable=}")
    return met


def reset_registers(cluster: processes.Cluster) -> None:
    """Puts the checker's rows on the server that the faults hit, with their first values."""
    rest, table = cluster.rest, deployment.TABLE
    [tablet], target = rest.tablets(table), rest.tablets(TABLE)[0]["server"]
    if tablet["server"] != target:
        rest.ended(rest.post("/v1/admin/procedures", {"procedure": "move", "tablet": tablet["id"], "to": target})["id"])
    rest.ingest(table, [{"k": key, "v": 0} for key in deployment.KEYS])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--minio", type=Path, required=True, help="the minio binary")
    parser.add_argument("--checker", type=Path, help="the binary of bench/faults/checker; without it, histories are not checked")
    parser.add_argument("--log", choices=["replicated", "object"], default="replicated")
    parser.add_argument("--case", action="append", choices=CASES, help="default: all; the master cases need --log replicated")
    parser.add_argument("--latency-ms", type=int, default=80, help="added to every request to the store")
    parser.add_argument("--rate", type=int, default=5000, help="events per second in the latency cases")
    parser.add_argument("--seconds", type=int, default=60, help="duration of each latency case")
    parser.add_argument("--keep", type=Path, help="a new folder that keeps logs, data and histories")
    given, met = parser.parse_args(), True
    with ExitStack() as stack:
        folder = Path(given.keep or stack.enter_context(tempfile.TemporaryDirectory())).resolve()
        variables, options = stack.enter_context(slow_store(given.minio, folder, given.latency_ms)), ["--stage-worker=false"]
        roles = processes.cluster(given.binary, folder, 3, given.log, server_options=options, store=URL, zones=True, variables=variables)
        cluster = stack.enter_context(roles)
        ledger = Ledger(cluster.rest)
        cluster.rest.post("/v1/tables", {"name": EVENTS, "key": [{"id": "string"}], "columns": {"v": "string"}})
        cluster.rest.post("/v1/tables", {"name": deployment.TABLE, "key": [{"k": "string"}], "columns": {"v": "int64"}})
        for name in given.case or [name for name in CASES if given.log == "replicated" or not name.startswith("master")]:
            wait_until_whole(cluster)
            if name in FAULTS:
                reset_registers(cluster)
                met &= failover(name, cluster, ledger, folder, given.checker)
            else:
                met &= latency(name, cluster, given.rate, given.seconds)
    return 0 if met else 1


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""Measures commit latency, CPU, spikes and failover for a kind of WAL, with three zones and a slow object store. See wal.md."""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from faults import deployment, ingest, stale_reads, workload
from faults.events import Load
from faults.slow_store import URL, slow_store
from harness import processes
from harness.replicated import FAULTS, TABLE, Ledger, wait_until_whole

DEFAULT_CASES = ["steady", "frozen", "kill", *stale_reads.CASES, *FAULTS]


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
    met = linearizable is not False and (name != "volume" or seconds <= ingest.MAX_FAILOVER_SECONDS)
    return ingest.report(met, f"all tablets serve after {seconds:.1f} s, no row lost, {len(history)} operations, {linearizable=}")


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
    parser.add_argument("--case", action="append", choices=[*ingest.SHAPES, *stale_reads.CASES, *FAULTS], help="default: all but random and spike")
    parser.add_argument("--latency-ms", type=int, default=80, help="added to every request to the store")
    parser.add_argument("--servers", type=int, choices=[1, 3], default=3, help="tablet servers; the faults need 3")
    parser.add_argument("--read-replicas", type=int, choices=[0, 1, 2], default=1, help="of the table of the stale cases")
    parser.add_argument("--seconds", type=int, default=60, help="duration of each load")
    parser.add_argument("--keep", type=Path, help="a new folder that keeps logs, data and histories")
    given, met = parser.parse_args(), True
    with ExitStack() as stack:
        folder = Path(given.keep or stack.enter_context(tempfile.TemporaryDirectory())).resolve()
        variables, options = stack.enter_context(slow_store(given.minio, folder, given.latency_ms)), ["--stage-worker=false"]
        roles = processes.cluster(
            given.binary, folder, given.servers, given.log, server_options=options, store=URL, zones=True, variables=variables
        )
        cluster = stack.enter_context(roles)
        ledger = Ledger(cluster.rest)
        cluster.rest.post("/v1/tables", {"name": deployment.TABLE, "key": [{"k": "string"}], "columns": {"v": "int64"}})
        cases = given.case or [name for name in DEFAULT_CASES if given.log == "replicated" or not name.startswith("master")]
        for number, name in enumerate(cases):
            print(name, flush=True)
            wait_until_whole(cluster)
            if name in FAULTS:
                reset_registers(cluster)
                met &= failover(name, cluster, ledger, folder, given.checker)
            elif name in stale_reads.CASES:
                met &= stale_reads.run(name, cluster, f"raw.profiles{number}", given.read_replicas)
            else:
                load = Load(cluster.rest, f"raw.events{number}", ingest.SHAPES[name])
                met &= ingest.run(name, cluster, load, given.log, given.seconds)
    return 0 if met else 1


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""Cuts links of a cluster of real processes, measures the outage while each cut lasts, and checks that the history is linearizable.

Needs root, iproute2, nftables, MinIO and the checker in bench/faults/checker. Wrong clocks need libfaketime. See cluster.md.
"""

import argparse
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from faults import workload
from faults.deployment import (
    DERIVED,
    GATEWAYS,
    KEYS,
    SERVERS,
    STORE,
    Deployment,
    Settings,
)
from faults.network import Network, isolate
from harness.rest import wait_for

MAX_OUTAGE_SECONDS = 15
WARM_UP_SECONDS = 2
# Longer than a leader takes to declare a server dead.
AFTERMATH_SECONDS = 8


@dataclass(frozen=True)
class Case:
    inject: Callable[[Deployment], None]
    seconds: float = 25
    masters: int = 3
    # No request may fail, and no tablet server may restart.
    is_seamless: bool = False
    derives: bool = False


def split_masters(cluster: Deployment) -> None:
    """The leader keeps one follower of four. A server dies too, so that service returns only under a new leader."""
    leader = cluster.leader()
    stopped, _, *lost = [master for master in cluster.masters if master != leader]
    cluster.processes[stopped].kill()
    cluster.network.cut(leader, lost)
    cluster.processes[SERVERS[0]].kill()


def block_leader(cluster: Deployment) -> None:
    """A server dies too, as in `split_masters`."""
    cluster.network.block_port(cluster.leader())
    cluster.processes[SERVERS[0]].kill()


def stop_masters(cluster: Deployment) -> None:
    for master in cluster.masters:
        cluster.processes[master].kill()


def isolate_runner(cluster: Deployment) -> None:
    """Cuts the first gateway from the masters at a time when it runs the derived table."""
    rest, other = cluster.rest(), cluster.processes[GATEWAYS[1]]
    other.signal(signal.SIGSTOP)
    runs = rest.metric("stele_derived_runs_total")
    wait_for("the first gateway to take the table", lambda: rest.metric("stele_derived_runs_total") > runs)
    wait_for("its next run", lambda: rest.get("/v1/derived")["tables"][0]["state"] == "running")
    cluster.network.cut(GATEWAYS[0], cluster.masters)
    other.signal(signal.SIGCONT)


CASES = {
    "server-store": Case(lambda cluster: cluster.network.cut(SERVERS[0], [STORE])),
    "server-gateways": Case(lambda cluster: cluster.network.cut(SERVERS[0], GATEWAYS)),
    "server-masters": Case(lambda cluster: cluster.network.cut(SERVERS[0], cluster.masters)),
    "five-masters": Case(split_masters, masters=5),
    "leader-port": Case(block_leader),
    "runner-masters": Case(isolate_runner, derives=True),
    "no-masters": Case(stop_masters, seconds=120, is_seamless=True),
}


def derived_value(cluster: Deployment) -> object:
    return wait_for("a derived row", lambda: cluster.rest(GATEWAYS[1]).get(f"/v1/tables/{DERIVED}/row?k={KEYS[0]}"))["v"]


def longest_standstill(cluster: Deployment, seconds: float) -> float:
    """Watches the derived table, and returns the most seconds for which it did not change."""
    began = changed = time.monotonic()
    longest, last = 0.0, derived_value(cluster)
    while time.monotonic() < began + seconds:
        time.sleep(0.2)
        value = derived_value(cluster)
        longest = max(longest, time.monotonic() - changed)
        if value != last:
            changed, last = time.monotonic(), value
    return longest


def run(name: str, cluster: Deployment, checker: Path, folder: Path) -> bool:
    """Prints the results of one case, and returns whether it meets its targets."""
    case, standstill = CASES[name], 0.0
    if case.derives:
        cluster.derive()
        derived_value(cluster)
    incarnations = [server["incarnation"] for server in cluster.servers()]
    with workload.clients([cluster.rest(gateway) for gateway in GATEWAYS]) as history:
        time.sleep(WARM_UP_SECONDS)
        case.inject(cluster)
        start = time.monotonic_ns()
        if case.derives:
            standstill = longest_standstill(cluster, case.seconds)
        else:
            time.sleep(case.seconds)
        end = time.monotonic_ns()
        problems = cluster.rest(GATEWAYS[1]).get("/v1/admin/overview")["attention"]
        cluster.heal()
        time.sleep(AFTERMATH_SECONDS)
    outage, failed = workload.longest_outage(history, start, end), sum(operation.result is None for operation in history)
    restarted = incarnations != [server["incarnation"] for server in cluster.servers()]
    linearizable = workload.is_linearizable(checker, history, folder / "history.jsonl")
    met = linearizable and max(outage, standstill) <= MAX_OUTAGE_SECONDS and not (case.is_seamless and (failed or restarted))
    print(f"{name}: {'ok' if met else 'MISSED'}; outage {outage:.1f} s, {failed} of {len(history)} failed, {linearizable=}, {restarted=}")
    if case.derives:
        print(f"  the derived table stood still for {standstill:.1f} s")
    print("".join(f"  status: {problem['message']}\n" for problem in problems), end="", flush=True)
    return met


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--minio", type=Path, required=True, help="the minio binary")
    parser.add_argument("--checker", type=Path, required=True, help="the binary of bench/faults/checker")
    parser.add_argument("--case", action="append", choices=list(CASES), help="default: all")
    parser.add_argument("--skew", type=int, default=0, help="seconds by which the clocks of a master, a server and a gateway are wrong")
    parser.add_argument("--server-option", action="append", default=[], help="such as --server-option=--log=disk")
    parser.add_argument("--keep", type=Path, help="a new folder that keeps logs, data and histories")
    arguments = parser.parse_args()
    isolate()
    network, met = Network(), True
    settings = Settings(arguments.binary.resolve(), arguments.minio.resolve(), arguments.skew, arguments.server_option)
    for name in arguments.case or CASES:
        with ExitStack() as stack:
            folder = Path(arguments.keep or stack.enter_context(tempfile.TemporaryDirectory())).resolve() / name
            met &= run(name, Deployment(settings, network, CASES[name].masters, folder, stack), arguments.checker.resolve(), folder)
    return 0 if met else 1


if __name__ == "__main__":
    sys.exit(main())

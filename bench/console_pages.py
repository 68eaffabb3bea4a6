#!/usr/bin/env python3
"""Measures the admin console on a large cluster: the load time and requests of each page, and the master's memory and CPU.

Needs Linux, Playwright for Python, and `chromium` on the PATH.
"""

import argparse
import json
import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness import data, processes
from harness.browser import Console, View, chromium, views
from harness.processes import Cluster, Process
from harness.rest import RestError, wait_for
from playwright.sync_api import Browser, expect

REPEATS = 3
SETUP_SECONDS = 1200
IDLE_SECONDS = 20
MIB = 1 << 20


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("binary", help="the stele binary, preferably a release build")
    parser.add_argument("--tablets", type=int, default=10_000, help="tablets of the large raw table, up to 20,000")
    parser.add_argument("--derived", type=int, default=10_000, help="derived tables; those outside the chain and the fan-in form 10 layers")
    parser.add_argument("--chain", type=int, default=1000, help="length of the chain")
    parser.add_argument("--fan-in", type=int, default=1000, help="inputs of the widest table, up to 2,000")
    parser.add_argument("--load-seconds", type=int, default=60, help="duration of the writes to all tablets")
    parser.add_argument("--log", choices=["object", "disk"], default="object", help="where the tablet servers keep their WAL")
    arguments = parser.parse_args()
    if min(arguments.tablets, arguments.chain, arguments.fan_in, arguments.load_seconds) < 1:
        parser.error("sizes and durations must be at least 1")
    if arguments.derived <= arguments.chain + arguments.fan_in:
        parser.error("--derived must exceed the sum of --chain and --fan-in")
    return arguments


def grow(cluster: Cluster, table: str, tablets: int, graph: dict[str, list[str]]) -> None:
    started, rest = time.monotonic(), cluster.rest
    data.create_table(rest, table, split_at=[[n] for n in range(1, tablets)])
    try:
        data.apply_graph(rest, graph)
    except RestError as error:
        # On a small machine, the gateway may need more than its 10 s to receive the new catalog.
        if "was carried out" not in str(error):
            raise
    wait_for("the definitions", lambda: len(rest.get("/v1/dag/status")["tables"]) >= len(graph), SETUP_SECONDS)
    rest.wait_for_tablets(SETUP_SECONDS)
    rest.ingest(table, [{"user_id": 0, "n": 0, "v": "x"}])

    def is_reported() -> bool:
        tables = cluster.follower().rest.get("/v1/dag/status")["tables"]
        return sum(entry["state"] != "unknown" for entry in tables) >= len(graph)

    wait_for("the states of all derived tables", is_reported, SETUP_SECONDS)
    print(f"{tablets:,} tablets in {table} and {len(graph):,} derived tables are ready after {time.monotonic() - started:.0f} s")


def all_views(table: str) -> list[View]:
    return [
        *views(table, "fan.sink"),
        View("derived-chain", "derived?select=chain.*", ".dag-canvas canvas"),
        View("derived-fan-in", "derived?around=fan.sink&table=fan.sink", ".dag-panel"),
    ]


def logged_in(browser: Browser, process: Process, width: int = 1280) -> Console:
    """The token goes straight into the tab's storage, because the login form would fill the browser's cache."""
    console = Console(browser, f"http://{process.address}", width)
    if token := process.rest.token:
        console.page.add_init_script(f"if (location.host) sessionStorage.setItem('stele.token /', {json.dumps(token)})")
    return console


def measure(browser: Browser, process: Process, view: View, repeats: int) -> tuple[list[float], int]:
    """Returns the milliseconds of each load and the number of REST requests. The first load has an empty browser cache."""
    console = logged_in(browser, process, 1440)
    times = [console.show(view) for _ in range(1 + repeats)]
    requests = len(console.api_urls())
    console.close()
    return times, requests


def cpu_seconds(process: Process) -> float:
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def print_memory(when: str, master: Process) -> None:
    resident = int(Path(f"/proc/{master.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    print(f"leader {when}: {resident / MIB:.0f} MiB resident, {master.rest.metric('stele_telemetry_bytes') / MIB:.1f} MiB of telemetry")


def measure_idle(master: Process) -> None:
    before = cpu_seconds(master)
    time.sleep(IDLE_SECONDS)
    print(f"leader, idle: {(cpu_seconds(master) - before) / IDLE_SECONDS:.1%} of a core")
    print_memory("when idle", master)


def load_all_tablets(cluster: Cluster, tablets: int, seconds: int) -> None:
    """Writes one row to every tablet, at most once a second."""
    leader = cluster.leader()
    started, before, rounds = time.monotonic(), cpu_seconds(leader), 0
    while time.monotonic() - started < seconds:
        rounds += 1
        try:
            cluster.rest.ingest("raw.large", ({"user_id": user, "n": rounds, "v": "x"} for user in range(tablets)))
        except RestError as error:
            if "resource_exhausted" not in str(error):
                raise
            print(f"round {rounds} was throttled before it reached every tablet")
        time.sleep(max(0.0, started + rounds - time.monotonic()))
    print(f"leader, during {rounds} writes to each tablet: {(cpu_seconds(leader) - before) / (time.monotonic() - started):.1%} of a core")
    print_memory("after the writes", leader)


def measure_hot_user(browser: Browser, cluster: Cluster) -> None:
    data.create_table(cluster.rest, "raw.hot")
    console = logged_in(browser, cluster.gateway)
    console.open("heatmap?table=raw.hot")
    started = time.monotonic()
    for round_number in range(3):
        data.write_skewed(cluster.rest, "raw.hot", 50, [user for user in range(100) if user != 50], round_number)
    expect(console.page.locator(".heat .hottest")).to_have_text("user_id=50")
    expect(console.card("Hottest keys").locator("tbody td").first).to_have_text("user_id=50")
    print(f"a user with 1,000 times the writes of the others is shown and named after {time.monotonic() - started:.0f} s")
    console.close()


def main() -> None:
    arguments = parse_arguments()
    layered = arguments.derived - arguments.chain - arguments.fan_in - 1
    graph = data.layers(layered) | data.chain(arguments.chain) | data.fan_in(arguments.fan_in)
    with (
        tempfile.TemporaryDirectory() as folder,
        processes.cluster(arguments.binary, Path(folder), 3, arguments.log) as cluster,
        chromium() as browser,
    ):
        grow(cluster, "raw.small", 1, data.chain(1) | data.fan_in(1))
        small = {view.name: measure(browser, cluster.gateway, view, 0)[1] for view in all_views("raw.small")}
        grow(cluster, "raw.large", arguments.tablets, graph)
        measure_idle(cluster.leader())
        load_all_tablets(cluster, arguments.tablets, arguments.load_seconds)

        print(
            f"\n| Page | Server | First load, ms | Median of {REPEATS} more, ms | Requests | On a small cluster |\n|---|---|---|---|---|---|"
        )
        for role, process in [("gateway", cluster.gateway), ("master", cluster.follower())]:
            for view in all_views("raw.large"):
                if role == "gateway" or not view.needs_gateway:
                    (first, *later), requests = measure(browser, process, view, REPEATS)
                    print(f"| {view.name} | {role} | {first:.0f} | {statistics.median(later):.0f} | {requests} | {small[view.name]} |")
        print()
        measure_hot_user(browser, cluster)
        print_memory("at the end", cluster.leader())


if __name__ == "__main__":
    main()

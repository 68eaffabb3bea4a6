"""The soak: one long history beside the steady workload, with periodic kills, backups and erasures, and samples of resource use."""

import itertools
import json
import os
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path
from statistics import mean

from history.families import FAMILIES
from history.family import Family, Step
from history.model import ORDERS
from history.runner import candidates
from history.world import World
from support.servers import Stele

from .trends import Trend
from .workload import EVENTS, Workload, prepare

# The families that provide random steps. Most others lose data on purpose, or keep dropped tables and snapshots for days.
RANDOM_FAMILIES = ("tables", "writes", "dml", "metrics", "rollups", "declarations", "feeds", "exports", "tablets", "replicas", "scrubs")
# A restart would hide a leak, so these are killed only during the warm-up.
SURVIVORS = ("master", "server0", "gateway0")
VICTIMS = ("server1", "gateway1", "updater")
# Small enough to fill during the warm-up.
SERVER_MEMORY = {"STELE_CACHE_BYTES": 16 << 20, "STELE_MEMTABLE_BYTES": 32 << 20, "STELE_SERIES_MEMTABLE_BYTES": 32 << 20}
MAX_PERIOD_SECONDS, MIN_PERIODS, SAMPLES = 180, 6, 360
# Without a pause between random steps, their checks take most of the CPU and determine the clients' latency.
PAUSE_PER_PERIOD = 0.04
# Most objects are garbage that is younger than this, and would hide a slow leak.
GARBAGE_SECONDS = 900
MIB = 1 << 20


def _process_tree(pid: int) -> list[Path]:
    """The `/proc` folders of a process and of its workers."""
    folders = [Path(f"/proc/{pid}")]
    for other in Path("/proc").glob("[0-9]*"):
        with suppress(FileNotFoundError, ProcessLookupError):
            if f"\nPPid:\t{pid}\n" in (other / "status").read_text():
                folders.append(other)
    return folders


def _anonymous_mib(process: Path) -> float:
    _, resident, shared, *_ = map(int, (process / "statm").read_text().split())
    return (resident - shared) * os.sysconf("SC_PAGE_SIZE") / MIB


def _files(folder: Path) -> list[Path]:
    return [Path(parent, name) for parent, _, names in os.walk(folder) for name in names]


def _is_old(path: Path) -> bool:
    try:
        return time.time() - path.stat().st_mtime > GARBAGE_SECONDS
    except FileNotFoundError:
        return False


class Soak:
    _world: World
    workload: Workload

    def __init__(self, seconds: float, seed: int) -> None:
        self._seconds, self._seed, self._started = seconds, seed, 0.0
        self._samples: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
        self._background = ExitStack()
        own = Family("soak", declarations=[self._declare], setups=[self._shrink_servers], endings=[self._verify])
        self.families = [*FAMILIES.values(), own]

    def _declare(self, world: World) -> None:
        # A history's own clients are for one thread.
        gateways = [Stele(one.binary, one.folder, one.process, one.admin_token) for one in world.deployment.gateways]
        self._world, self.workload = world, Workload(gateways, world.database)
        world.model.files |= prepare(world.database)

    def _shrink_servers(self, world: World) -> None:
        for server in (world.deployment.processes[name] for name in ("server0", "server1")):
            server.stop()
            server.set_variables({name: str(value) for name, value in SERVER_MEMORY.items()})
            server.start()
            world.deployment.wait_until_serving()

    def _verify(self, _: World) -> None:
        self.workload.verify()

    def _elapsed(self) -> float:
        return time.monotonic() - self._started

    def steps(self) -> Iterator[Step]:
        """The load and the sampler run from the first step to the last."""
        self._start_background()
        self._world.is_under_load = True
        random = candidates(self._seed, [FAMILIES[name] for name in RANDOM_FAMILIES])
        period = min(MAX_PERIOD_SECONDS, self._seconds / MIN_PERIODS)
        yield Step("declarations.subject", {"table": ORDERS, "route": "apply"})
        for number in itertools.takewhile(lambda _: self._elapsed() < self._seconds, itertools.count()):
            yield from self._periodic_steps(number)
            while self._elapsed() < min((number + 1) * period, self._seconds):
                self.workload.raise_failure()
                yield next(random)
                time.sleep(period * PAUSE_PER_PERIOD)
        self._background.close()
        self._world.is_under_load = False

    def _periodic_steps(self, number: int) -> Iterator[Step]:
        victims = SURVIVORS + VICTIMS if self._elapsed() < self._seconds / 6 else VICTIMS
        yield Step("sources.write", {"rows": [[number % 12, number % 3, number % 100]]})
        yield Step("backups.back_up", {})
        yield Step("backups.verify_and_delete_oldest", {})
        yield Step("erasures.erase", {"number": number % 3})
        self._spread_tablets()
        yield Step("processes.restart", {"process": victims[number % len(victims)], "how": "kill"})

    def _spread_tablets(self) -> None:
        """The cluster of a history does not rebalance, so a restarted server would get no load."""
        tablets = self._world.get(f"/v1/admin/tablets?table={EVENTS}")["tablets"]
        if len({tablet["server"] for tablet in tablets}) == 1:
            for tablet in tablets[::2]:
                self._world.cli("admin", "move", str(tablet["id"]))

    def _start_background(self) -> None:
        self._started, stopping = time.monotonic(), threading.Event()
        # After a failed step, the load must end before the cluster does.
        self._world.stack.enter_context(self._background)
        self._background.enter_context(self.workload.running())
        sampler = self._background.enter_context(ThreadPoolExecutor(1)).submit(self._sample_until, stopping)
        self._background.callback(sampler.result)
        self._background.callback(stopping.set)

    def _sample_until(self, stopping: threading.Event) -> None:
        with (self._world.folder / "samples.jsonl").open("w", buffering=1) as log:
            while not stopping.wait(max(2, self._seconds / SAMPLES)):
                for subject, unit, value in self._measure():
                    self._samples[subject, unit].append((self._elapsed(), value))
                    print(json.dumps([round(self._elapsed()), subject, unit, round(value, 1)]), file=log)

    def _measure(self) -> Iterator[tuple[str, str, float]]:
        """Skips a measure whose process or file disappears meanwhile."""
        for name in SURVIVORS:
            with suppress(FileNotFoundError, ProcessLookupError):
                tree = _process_tree(self._world.deployment.processes[name].pid)
                yield name, "memory MiB", sum(map(_anonymous_mib, tree))
                yield name, "open files", sum(len(os.listdir(process / "fd")) for process in tree)
        with suppress(FileNotFoundError):
            yield "Raft state", "disk MiB", sum(path.stat().st_size for path in _files(self._world.folder / "master")) / MIB
        objects = _files(self._world.folder / "bucket")
        yield "store", "objects", len(objects)
        yield "store, old", "objects", sum(map(_is_old, objects))
        for client, seconds in self.workload.take_latencies().items():
            yield f"{client}, mean", "latency ms", 1000 * mean(seconds)
            yield f"{client}, max", "latency ms", 1000 * max(seconds)

    def trends(self) -> list[Trend]:
        return [Trend.of(subject, unit, samples, self._seconds) for (subject, unit), samples in sorted(self._samples.items())]

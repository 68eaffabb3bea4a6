"""The soak: one long history beside the steady workload, with periodic kills, backups and erasures, and samples of resource use."""

import itertools
import time
from collections.abc import Iterator
from contextlib import ExitStack

from history.families import FAMILIES
from history.family import Family, Step
from history.model import ORDERS
from history.runner import candidates
from history.world import World
from support.servers import Stele

from .sampler import Sampler
from .workload import EVENTS, Workload, prepare

# The families that provide random steps. Most others lose data on purpose, or keep dropped tables and snapshots for days.
RANDOM_FAMILIES = ("tables", "writes", "dml", "metrics", "rollups", "declarations", "feeds", "exports", "tablets", "replicas", "scrubs")
# A restart would hide a leak, so these are killed only during the warm-up.
SURVIVORS = ("master", "server0", "gateway0")
VICTIMS = ("server1", "gateway1", "updater")
# Small enough to fill during the warm-up.
SERVER_MEMORY = {"STELE_CACHE_BYTES": 16 << 20, "STELE_MEMTABLE_BYTES": 32 << 20, "STELE_SERIES_MEMTABLE_BYTES": 32 << 20}
MAX_PERIOD_SECONDS, MIN_PERIODS = 180, 6
# Without a pause between random steps, their checks take most of the CPU and determine the clients' latency.
PAUSE_PER_PERIOD = 0.04


class Soak:
    _world: World
    workload: Workload
    sampler: Sampler

    def __init__(self, seconds: float, seed: int) -> None:
        self._seconds, self._seed, self._started = seconds, seed, 0.0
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
        self._started = time.monotonic()
        # After a failed step, the load must end before the cluster does.
        self._world.stack.enter_context(self._background)
        self._background.enter_context(self.workload.running())
        folder, survivors = self._world.folder, {name: self._world.deployment.processes[name] for name in SURVIVORS}
        self.sampler = Sampler(folder, folder / "master", survivors, self.workload, self._seconds)
        self._background.enter_context(self.sampler.running())

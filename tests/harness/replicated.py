"""A cluster with `log: replicated` in three zones, a writer that remembers acknowledgements, and the faults that it must survive."""

import http.client
import itertools
import shutil
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from .processes import Cluster, Process
from .rest import DEADLINE_SECONDS, Rest, RestError, wait_for

TABLE = "raw.acknowledged"
# What the master leader logs as it reaches each step of a takeover.
SEAL_STEPS = {"dead": "is declared dead", "fenced": "sealing the replicas", "sealed": "storing the tail", "ended": "fenced the WAL"}


def live_servers(rest: Rest) -> list[Any]:
    return [server for server in rest.get("/v1/admin/servers")["servers"] if server["live"]]


def wait_until_whole(cluster: Cluster) -> None:
    """Starts the processes that were killed, and waits until every replicated WAL has all its replicas."""

    def is_whole() -> bool:
        sets = {server["id"]: server["wal_replicas"] for server in live_servers(cluster.rest) if server["wal_replicas"] is not None}
        return len(sets) < 2 or all(set(replicas) == sets.keys() for replicas in sets.values())

    cluster.recover()
    wait_for("whole replica sets", is_whole)


def owner(cluster: Cluster, table: str = TABLE) -> int:
    """The position in `cluster.servers` of the server of a table's first tablet."""

    def addresses() -> list[str]:
        return [server["address"] for server in live_servers(cluster.rest) if server["id"] == cluster.rest.tablets(table)[0]["server"]]

    return [server.address for server in cluster.servers].index(wait_for(f"an owner of {table}", addresses)[0])


class Ledger:
    """Writes rows with new keys to a table of one tablet."""

    def __init__(self, rest: Rest) -> None:
        self._rest, self._ids = rest, itertools.count()
        self.acknowledged: list[int] = []
        rest.post("/v1/tables", {"name": TABLE, "key": [{"id": "int64"}], "columns": {"v": "string"}})

    def wait_for_writes(self, count: int = 10) -> None:
        wanted = len(self.acknowledged) + count
        wait_for("acknowledged writes", lambda: len(self.acknowledged) >= wanted)

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Writes before, during and after the block. Then it checks that no acknowledged row is lost."""
        stop = threading.Event()

        def write() -> None:
            while not stop.wait(0.02):
                with suppress(RestError, OSError, http.client.HTTPException):
                    self._rest.ingest(TABLE, [{"id": (key := next(self._ids)), "v": "x"}])
                    self.acknowledged.append(key)

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                self.wait_for_writes()
                yield
                self.wait_for_writes()
            finally:
                stop.set()
            writer.result()
        stored = {key for (key,) in wait_for("the rows", lambda: self._rest.sql(f"select id from {TABLE}"))}
        assert not set(self.acknowledged) - stored, f"acknowledged rows are lost: {sorted(set(self.acknowledged) - stored)}"


def lose_volumes(cluster: Cluster, folder: Path, *positions: int) -> None:
    _kill([cluster.servers[n] for n in positions])
    for n in positions:
        shutil.rmtree(folder / f"server{n}")


def _kill(processes: list[Process]) -> None:
    with ThreadPoolExecutor(len(processes)) as pool:
        list(pool.map(Process.kill, processes))


def _lose_server(cluster: Cluster, folder: Path) -> None:
    lose_volumes(cluster, folder, owner(cluster))


def _lose_zone(cluster: Cluster, folder: Path) -> None:
    zone = owner(cluster)
    _kill([cluster.masters[zone], cluster.servers[zone]])
    lose_volumes(cluster, folder, zone)


def _kill_everything(cluster: Cluster, _: Path) -> None:
    everything = [*cluster.servers, *cluster.masters, cluster.gateway]
    _kill(everything)
    with ThreadPoolExecutor(len(everything)) as pool:
        list(pool.map(Process.start, everything))


def _interrupt_seal(message: str, cluster: Cluster, folder: Path) -> None:
    leader, deadline = cluster.leader(), time.monotonic() + DEADLINE_SECONDS
    before = leader.output().count(message)
    _lose_server(cluster, folder)
    while leader.output().count(message) == before:
        assert time.monotonic() < deadline, f"the leader has not logged '{message}'"
        time.sleep(0.001)
    leader.kill()


# After each of these, the cluster serves again without the processes that are still down.
FAULTS: dict[str, Callable[[Cluster, Path], None]] = {
    "volume": _lose_server,
    "zone": _lose_zone,
    "everything": _kill_everything,
    **{f"master-{step}": partial(_interrupt_seal, message) for step, message in SEAL_STEPS.items()},
}

"""A seeded random workload, during which the connector, a tablet server and the other database are killed."""

import os
import random
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from typing import Any, Protocol

from harness.processes import Process
from harness.rest import wait_for
from support import LONG
from support.servers import Cluster

from .sources import DEADLINE_SECONDS, Connector, pod

SEED = int(os.environ.get("STELE_TEST_SEED", "1"))
STEP_PAUSE_SECONDS = 0.01


class Database(Protocol):
    """The other side of a connector. `step` is never called between `kill` and `start`."""

    def step(self, rng: random.Random) -> None:
        """Makes one random change: at the database for a source, and in Stele for an export."""

    def rows(self) -> Any:
        """Its rows, in the form and the order of the rows that they are compared with."""

    def kill(self) -> None: ...

    def start(self) -> None: ...


@contextmanager
def repeating(step: Callable[[], object]) -> Iterator[AbstractContextManager[bool]]:
    """Calls `step` in the background, except while the yielded lock is held. Its failure is raised at the end."""
    stop, lock = threading.Event(), threading.Lock()

    def repeat() -> None:
        while not stop.wait(STEP_PAUSE_SECONDS):
            with lock:
                step()

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            yield lock
        finally:
            stop.set()
            running.result()


def wait_for_progress(connector: Connector) -> None:
    before = connector.status()["rows"]
    connector.wait_until("more rows", lambda status: status["state"] == "streaming" and status["rows"] > before)


def server_of(cluster: Cluster, table: str) -> Process:
    """The tablet server of a table's first tablet."""
    owner = wait_for("an owner", lambda: cluster.rest.tablets(table)[0]["server"])
    address = next(server["address"] for server in cluster.rest.get("/v1/admin/servers")["servers"] if server["id"] == owner)
    return next(server for server in cluster.roles.servers if server.address == address)


def run_with_kills(cluster: Cluster, connector: Connector, database: Database, stele_rows: Callable[[], Any]) -> None:
    """Runs the workload from before the snapshot, and compares both sides at the end. Deploy the connector with `runner: pod`."""
    print(f"STELE_TEST_SEED={SEED}")
    changes, faults = random.Random(SEED), random.Random(SEED)
    with pod(cluster) as worker:
        with repeating(lambda: database.step(changes)) as quiet:
            victims = ["connector", "tablet server", "database"] * (3 if LONG else 1)
            faults.shuffle(victims)
            for victim in victims:
                wait_for_progress(connector)
                if victim == "database":
                    with quiet:
                        database.kill()
                        database.start()
                else:
                    process = worker if victim == "connector" else server_of(cluster, connector.status()["tables"][0]["table"])
                    process.kill()
                    process.start()
                connector.catch_up()
            wait_for_progress(connector)
        connector.catch_up()
        if connector.kind == "export":
            wait_for("the last version to be exported", lambda: stele_rows() == database.rows(), DEADLINE_SECONDS)
        assert database.rows()
        assert stele_rows() == database.rows()
        assert connector.dead_letters() == []

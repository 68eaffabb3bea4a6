"""A metrics table against a dictionary, through seeded writes, deletes, maintenance and crashes."""

import json
import math
import random
import struct
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from urllib.parse import urlencode

import pytest
from harness.rest import wait_for
from support import LONG, servers
from support.metrics import STALE, Metrics

# A metric name, a host and a time in milliseconds.
Key = tuple[str, str, int]

MIDNIGHT = 1_706_745_600_000
NAMES = ["cpu", "cpu_total", "disk"]
HOSTS = ["a", "ab", 'quo"te', "ü"]
# Both sides of a month's end, an earlier day, and two hours that will always be in the future.
TIMES = [start + step * 15_000 for start in (MIDNIGHT, MIDNIGHT - 3 * 86_400_000, 7_200_000_000_000) for step in range(-4, 4)]
SPECIAL = [STALE, math.nan, math.inf, -math.inf, 0.0, -0.0, 5e-324, 1.7976931348623157e308]
SEEDS = range(6 if LONG else 1)


def bits(value: float) -> bytes:
    return struct.pack(">d", value)


def timestamp(millis: int) -> str:
    return datetime.fromtimestamp(millis // 1000, UTC).isoformat()


def stored(metrics: Metrics) -> dict[Key, bytes]:
    series = metrics.read([("__name__", "=~", ".+")])
    samples = [((labels["__name__"], labels["host"], time), bits(value)) for labels, samples in series for time, value in samples]
    assert len(dict(samples)) == len(samples), "two values at one time"
    return dict(samples)


class Scenario:
    def __init__(self, server: servers.Stele, table: str, seed: int) -> None:
        self.server, self.table, self.random = server, table, random.Random(seed)
        self.metrics = Metrics.create(server, table)
        self.model: dict[Key, bytes] = {}
        self.batches: list[list[tuple[Key, float]]] = []
        self.copies: dict[str, dict[Key, bytes]] = {}
        self.split_keys = self.random.sample([(name, host, time) for name in NAMES for host in HOSTS for time in TIMES], 50)

    def key(self) -> Key:
        return (self.random.choice(NAMES), self.random.choice(HOSTS), self.random.choice(TIMES))

    def admin(self, *arguments: object) -> None:
        self.server.cli("admin", *map(str, arguments))

    def write(self) -> None:
        """Sends a new batch or repeats an old one, in a new order."""
        values = [*SPECIAL, *(round(self.random.uniform(-99, 99), self.random.choice([0, 2, 15])) for _ in range(40))]
        self.batches.append([(self.key(), value) for value in values])
        batch = self.random.choice(self.batches[-3:])
        self.random.shuffle(batch)
        self.metrics.write(({"__name__": name, "host": host}, [(time, value)]) for (name, host, time), value in batch)
        self.model |= {key: bits(value) for key, value in batch}

    def change_rows(self) -> None:
        changes: list[object] = []
        for _ in range(12):
            name, host, time = key = self.key()
            row = {"name": name, "labels": {"zone": "", "host": host}, "time": timestamp(time)}
            if self.random.random() < 0.5:
                changes.append({"key": row, "delete": "row"})
                self.model.pop(key, None)
            else:
                value = self.random.choice([None, 1.5, self.random.random()])
                changes.append({"set": row | {"value": value}})
                self.model[key] = bits(STALE if value is None else value)
        answer = self.server.rest.post(f"/v1/tables/{self.table}/rows?mode=replace", {"rows": changes})
        assert "error" not in json.dumps(answer), answer

    def delete_metric(self) -> None:
        name = self.random.choice(NAMES)
        self.server.rest.call("DELETE", f"/v1/tables/{self.table}/rows?name={name}")
        self.model = {key: value for key, value in self.model.items() if key[0] != name}

    def delete_times(self) -> None:
        (name, host, _), (start, end) = self.key(), sorted(self.random.sample(TIMES, 2))
        labels = json.dumps({"zone": "", "host": host})
        query = urlencode({"name": name, "labels": labels, "from": timestamp(start), "to": timestamp(end)})
        self.server.rest.call("DELETE", f"/v1/tables/{self.table}/rows?{query}")
        self.model = {key: value for key, value in self.model.items() if not (name, host, start) <= key < (name, host, end)}

    def split(self) -> None:
        """Splits within a series. Only the tablet that has the key accepts that."""
        name, host, time = self.split_keys.pop()
        refusals = []
        for tablet in self.server.rest.tablets(self.table):
            try:
                return self.admin("split", tablet["id"], "--at", json.dumps([name, {"host": host}, timestamp(time)]))
            except AssertionError as refusal:
                refusals.append(refusal)
        raise AssertionError(refusals)

    def merge(self) -> None:
        if len(self.server.rest.tablets(self.table)) == 1:
            self.split()
            self.write()
        tablets = self.server.rest.tablets(self.table)
        at = self.random.randrange(1, len(tablets))
        self.admin("merge", tablets[at - 1]["id"], tablets[at]["id"])

    def copy(self, way: str) -> None:
        name, source = f"{self.table}_{len(self.copies)}", self.table
        self.copies[name] = dict(self.model)
        if way == "snapshot":
            source = f"{self.table}@s{len(self.copies)}"
            self.admin("snapshot", "create", self.table, "--name", f"s{len(self.copies)}")
            self.write()
            self.admin("compact", self.table)
        elif way == "backup":
            source = (self.server.folder / name).as_uri()
            self.admin("backup", self.table, source)
        self.admin("clone" if way == "clone" else "restore", source, name)

    def run(self, crash: Callable[[], None]) -> None:
        steps: list[Callable[[], None]] = [self.change_rows, self.delete_times, partial(self.admin, "flush", self.table)] * 3
        steps += [self.split, self.split, self.merge, self.delete_metric, partial(self.admin, "compact", self.table), crash]
        steps += [partial(self.copy, way) for way in ("clone", "snapshot", "backup")]
        steps *= 2 if LONG else 1
        self.random.shuffle(steps)
        for step in [*steps, partial(self.admin, "compact", self.table)]:
            self.write()
            if step is crash:
                self.change_rows()
                self.delete_times()
            step()
            assert stored(self.metrics) == self.model, step
        for table, expected in (self.copies | {self.table: self.model}).items():
            assert stored(Metrics.of(self.server, table)) == expected, table
            (counts,) = self.server.rest.sql(f"select count(*) as samples, count(value) as live from {table}")
            assert counts == [len(expected), sum(value != bits(STALE) for value in expected.values())]


def restart(server: servers.Stele) -> None:
    server.process.kill()
    server.process.start()
    server.rest.wait_for_tablets()


@pytest.mark.parametrize("seed", SEEDS)
def test_one_process_with_the_wal_on_disk(binary: str, tmp_path: Path, seed: int) -> None:
    with servers.up(binary, tmp_path, "--log=disk") as server:
        Scenario(server, "model.samples", seed).run(partial(restart, server))


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.long
def test_failover_with_the_wal_in_the_object_store(cluster: servers.Cluster, seed: int) -> None:
    table = f"model.failover{seed}"

    def fail_over() -> None:
        owner = cluster.rest.tablets(table)[0]["server"]
        (address,) = (server["address"] for server in cluster.rest.get("/v1/admin/servers")["servers"] if server["id"] == owner)
        next(server for server in cluster.roles.servers if server.address == address).kill()
        wait_for("the failover", lambda: all(tablet["server"] != owner for tablet in cluster.rest.tablets(table)))
        cluster.rest.wait_for_tablets()
        cluster.roles.recover()

    Scenario(cluster, table, 100 + seed).run(fail_over)


@pytest.mark.parametrize("log", [pytest.param("disk", marks=pytest.mark.long), "object"])
def test_acknowledged_samples_survive_a_kill_during_writes_and_flushes(binary: str, tmp_path: Path, log: str) -> None:
    with servers.up(binary, tmp_path, f"--log={log}", "--series-memtable-bytes=200000") as server, ThreadPoolExecutor() as pool:
        metrics, stop = Metrics.create(server, "model.killed"), threading.Event()

        def send(name: str) -> dict[Key, bytes]:
            acknowledged: dict[Key, bytes] = {}
            while not stop.is_set():
                time = MIDNIGHT + len(acknowledged)
                metrics.write(({"__name__": name, "host": str(host)}, [(time, host / 4)]) for host in range(200))
                acknowledged |= {(name, str(host), time): bits(host / 4) for host in range(200)}
            return acknowledged

        senders = [pool.submit(send, name) for name in NAMES]
        try:
            for _ in range(5 if LONG else 1):
                wait_for("flushes", lambda: server.rest.metric("stele_flushes_total") >= 5)
                restart(server)
        finally:
            stop.set()
        expected = {key: value for sender in senders for key, value in sender.result().items()}
        assert expected
        assert stored(metrics) == expected

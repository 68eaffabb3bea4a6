"""Isolation: Porcupine checks a list-append history of transactions through two gateways, with killed gateways and cut links.

A group is the rows with one id in three tables. A transaction appends a unique token to two or three rows of a group, and a reader
gets all three in one statement. READ COMMITTED is not linearizable in general. Here any two writers of a group share a row, which
orders their commits. With atomic commits and strongly consistent reads, each group must therefore be linearizable.
Nothing is required across groups, or across the statements of a reader.
"""

import itertools
import json
import os
import random
import shutil
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import psycopg
import pytest
from harness import processes
from harness.link import behind_links, live_servers
from harness.rest import DEADLINE_SECONDS, wait_for

FAULT_SECONDS = int(os.environ.get("STELE_CUT_FAULT_SECONDS", "0"))
pytestmark = [
    pytest.mark.skipif(not FAULT_SECONDS, reason="the Porcupine check needs STELE_CUT_FAULT_SECONDS, which .ci/long sets"),
    pytest.mark.skipif("STELE" not in os.environ, reason="the Porcupine check needs the path of a stele binary in STELE"),
    pytest.mark.skipif(not shutil.which("go"), reason="the Porcupine check needs go in PATH"),
]
TABLES = range(3)
COMMITTING = ("block", "query string", "for update", "savepoint")
# Each happens at least once, even if that takes more than FAULT_SECONDS.
FAULTS = ("cut", "kill", "cut and kill")


@dataclass
class Operation:
    """One atomic step: it finds `reads`, and appends `token` in the tables `writes`. The outcome is ok, aborted or unknown."""

    kind: str
    group: int
    token: str = ""
    writes: list[int] = field(default_factory=list)
    reads: dict[int, str] = field(default_factory=dict)
    outcome: str = "aborted"
    error: str = ""
    sent: int = field(default_factory=time.monotonic_ns)
    answered: int = 0


def connect(gateway):
    return psycopg.connect(host="127.0.0.1", port=gateway.pg_port, user="stele", autocommit=True, prepare_threshold=None)


def append(op, text):
    return "; ".join(f"update t{table} set x = x || '{text}' where id = {op.group}" for table in op.writes)


def begin(sql, op):
    """Runs a transaction up to its last request, and returns that request."""
    # Half of a token is an intermediate value, which no reader may see.
    halves = f"{append(op, op.token[:-1])}; {append(op, op.token[-1])}"
    if op.kind == "query string":
        return halves
    sql.execute("begin")
    if op.kind == "for update":
        for table in op.writes:
            (op.reads[table],) = sql.execute(f"select x from t{table} where id = {op.group} for update").fetchone()
        for table, value in op.reads.items():
            sql.execute(f"update t{table} set x = %s where id = {op.group}", [value + op.token])
    else:
        sql.execute(halves)
    if op.kind == "savepoint":
        sql.execute(f"savepoint s; {append(op, 'undone')}; rollback to s")
    return "rollback" if op.kind == "rollback" else "commit"


class Workload:
    """The clients and their history."""

    def __init__(self, gateways):
        self.gateways, self.history, self.groups = gateways, [], 0
        self.committing = {gateway: threading.Event() for gateway in gateways}
        self._numbers, self._stop, self._clients = itertools.count(), threading.Event(), []

    def add_groups(self):
        """Clients use the newest four groups, so that values stay short."""
        with connect(self.gateways[0]) as sql:
            for table in TABLES:
                sql.execute(f"insert into t{table} select g, '' from generate_series({self.groups}, {self.groups + 3}) g")
        self.groups += 4

    @contextmanager
    def _recorded(self, op):
        try:
            yield op
        except psycopg.Error as error:
            op.error = f"{error.sqlstate}: {error}"
            # Any other error from the gateway promises that nothing was written.
            if error.sqlstate and "The commit may have succeeded" not in op.error:
                op.outcome = "aborted"
            raise
        finally:
            op.answered = time.monotonic_ns()
            self.history.append(op)

    def read(self, sql, group):
        with self._recorded(Operation("read", group)) as op:
            columns = ", ".join(f"(select x from t{table} where id = {group}) as x{table}" for table in TABLES)
            op.reads, op.outcome = dict(enumerate(sql.execute(f"select {columns}").fetchone())), "ok"

    def _write(self, gateway, sql, group):
        kind, tables = random.choice([*COMMITTING, "rollback"]), sorted(random.sample(TABLES, random.choice([2, 3])))
        with self._recorded(Operation(kind, group, f"<{next(self._numbers)}>", tables)) as op:
            last = begin(sql, op)
            if last == "rollback":
                sql.execute(last)
                return
            op.outcome = "unknown"
            if last == "commit":
                self.committing[gateway].set()
            sql.execute(last)
            op.outcome = "ok"

    def _client(self, gateway, work):
        while not self._stop.wait(0.05):
            try:
                if gateway.is_running():
                    with connect(gateway) as sql:
                        while not self._stop.wait(random.uniform(0, 0.02)):
                            work(sql, self.groups - random.randint(1, 4))
            except psycopg.OperationalError:
                continue

    @contextmanager
    def running(self):
        with ThreadPoolExecutor(4 * len(self.gateways)) as pool:
            for gateway in self.gateways:
                works = [self.read, *[partial(self._write, gateway)] * 3]
                self._clients += [pool.submit(self._client, gateway, work) for work in works]
            try:
                yield
            finally:
                self._stop.set()
                for client in self._clients:
                    client.result()

    def advance(self):
        def has_advanced():
            counts = Counter(op.kind for op in self.history[start:] if op.outcome == "ok")
            return counts["for update"] >= 3 and all(counts[kind] for kind in ("read", *COMMITTING))

        start = len(self.history)
        wait_for("reads and commits of every kind", has_advanced, 180)

    def wait_for_commit(self, gateway):
        """Returns when a commit is probably under way."""
        self.committing[gateway].clear()
        assert self.committing[gateway].wait(DEADLINE_SECONDS), f"no client of {gateway.address} has sent a COMMIT"
        time.sleep(random.uniform(0, 0.02))


@contextmanager
def linked_cluster(folder):
    """Yields a cluster, its gateways and its links."""
    binary = os.environ["STELE"]
    with ExitStack() as stack:
        cluster = stack.enter_context(processes.cluster(binary, folder, gateway_options=processes.FREE_PG_PORT, master_count=1))
        links = stack.enter_context(behind_links(cluster))
        command = [binary, "gateway", "--masters", cluster.masters[0].address, "--workers=2", *processes.FREE_PG_PORT]
        second = stack.enter_context(processes.Process(command, folder / "second.log"))
        processes.wait_until_ready(second)
        yield cluster, [cluster.gateway, second], links


def create_tables(cluster):
    """Spreads the tables over the servers, so that a cut separates the participants of a commit."""
    with connect(cluster.gateway) as sql:
        for table, server in zip(TABLES, itertools.cycle(live_servers(cluster))):
            sql.execute(f"create table t{table} (id bigint primary key, x text not null)")
            cluster.rest.wait_for_tablets()
            (tablet,) = cluster.rest.tablets(f"public.t{table}")
            if tablet["server"] != server["id"]:
                order = {"procedure": "move", "tablet": tablet["id"], "to": server["id"]}
                assert cluster.rest.ended(cluster.rest.post("/v1/admin/procedures", order)["id"])["step"] == "done"


def inject(fault, workload, links):
    gateway = random.choice(workload.gateways)
    workload.wait_for_commit(gateway)
    with ExitStack() as stack:
        if "cut" in fault:
            stack.enter_context(random.choice(links).cut())
            # After 5 s, a tablet may abort the transaction of a silent gateway.
            time.sleep(random.choice([0.2, 1, 2, 7]))
        if "kill" in fault:
            gateway.kill()
    if not gateway.is_running():
        gateway.start()
        processes.wait_until_ready(gateway)


@pytest.fixture(scope="module")
def history(checker, tmp_path_factory):
    with linked_cluster(tmp_path_factory.mktemp("isolation")) as (cluster, gateways, links):
        create_tables(cluster)
        workload, faults, injected = Workload(gateways), itertools.cycle(FAULTS), []
        workload.add_groups()
        end = time.monotonic() + FAULT_SECONDS
        with workload.running():
            workload.advance()
            while time.monotonic() < end or len(injected) < len(FAULTS):
                injected.append(next(faults))
                inject(injected[-1], workload, links)
                workload.advance()
                if len(injected) % len(FAULTS) == 0:
                    workload.add_groups()
        for gateway in gateways:
            with connect(gateway) as sql:
                for group in range(workload.groups):
                    workload.read(sql, group)
    print(Counter(injected), Counter(f"{op.kind} {op.outcome}" for op in workload.history))
    return workload.history


@pytest.fixture(scope="module")
def checker(tmp_path_factory):
    binary, module = tmp_path_factory.mktemp("porcupine") / "checker", Path(__file__).parents[2] / "bench/faults/checker"
    subprocess.run(["go", "build", "-buildvcs=false", "-o", binary, "./transactions"], cwd=module, check=True)
    return binary


@pytest.fixture
def check(checker, tmp_path):
    """A function that returns "Ok" for a history, or else the checker's message."""

    def run(history):
        path = tmp_path / "history.jsonl"
        path.write_text("".join(json.dumps(vars(op)) + "\n" for op in history))
        result = subprocess.run([checker, path], capture_output=True, text=True, check=False)
        return result.stderr if result.returncode else "Ok"

    return run


def test_porcupine_finds_no_anomaly(history, check):
    assert check(history) == "Ok"


def rewrite_reads(history, old, new, tables=TABLES):
    return [replace(op, reads={t: x.replace(old, new) if t in tables else x for t, x in op.reads.items()}) for op in history]


def rewrite(history, victim, **changes):
    return [replace(op, **changes) if op is victim else op for op in history]


ANOMALIES = {
    "aborted read": lambda history, op: rewrite(history, op, outcome="aborted"),
    "intermediate read": lambda history, op: rewrite_reads(history, op.token, op.token[:-1]),
    "lost update": lambda history, op: rewrite_reads(history, op.token, ""),
    "partial commit": lambda history, op: rewrite_reads(history, op.token, "", op.writes[:1]),
    "partial unknown commit": lambda history, op: rewrite_reads(rewrite(history, op, outcome="unknown"), op.token, "", op.writes[:1]),
    "repeated commit": lambda history, op: rewrite_reads(history, op.token, op.token * 2),
    "stale read": lambda history, op: [*history, replace(history[-1], group=op.group, reads=op.reads)],
    "stale locked read": lambda history, op: rewrite(history, op, reads=dict.fromkeys(op.reads, "")),
    # The read overlaps the commit, so each of its values alone is legal.
    "fractured read": lambda history, op: [
        *history,
        replace(op, writes=[], reads=op.reads | {op.writes[0]: op.reads[op.writes[0]] + op.token}),
    ],
}


@pytest.fixture
def victim(history):
    return next(op for op in history if op.kind == "for update" and op.outcome == "ok" and any(op.reads.values()))


@pytest.mark.parametrize("anomaly", ANOMALIES)
def test_porcupine_rejects_a_doctored_history(history, victim, check, anomaly):
    verdict = check(ANOMALIES[anomaly](history, victim))
    assert f"group {victim.group} " in verdict and "is Illegal" in verdict


def test_an_unknown_commit_may_apply_late_or_never(history, victim, check):
    late = rewrite(history, victim, outcome="unknown", sent=0, answered=1)
    assert check(late) == check(rewrite_reads(late, victim.token, "")) == "Ok"

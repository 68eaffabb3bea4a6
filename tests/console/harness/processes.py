"""`stele` processes on loopback, and a cluster of them."""

import os
import re
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from .rest import DEADLINE_SECONDS, Rest, wait_for

LISTENING = r"listening on (\S+)\n"


def environment() -> dict[str, str]:
    """This process's environment without Stele's settings and without HTTP proxies."""
    return {name: value for name, value in os.environ.items() if not name.startswith("STELE_") and not name.lower().endswith("_proxy")}


class Process:
    """A server. The first group of `ready` finds its address in its output, which goes to `log`. A restart keeps the address."""

    def __init__(self, command: list[str], log: Path, ready: str = LISTENING, seconds: float = DEADLINE_SECONDS) -> None:
        self.address = "127.0.0.1:0"
        self._command, self._log, self._ready, self._seconds = command, log, ready, seconds
        self.start()

    def start(self) -> None:
        with self._log.open("ab") as log:
            self._offset = log.tell()
            # With this variable a role exits when its stdin closes, so it does not outlive a killed test run.
            variables = environment() | {"STELE_END_WITH_STDIN": "1"}
            command = [*self._command, "--listen", self.address]
            self._child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, env=variables)

        def announced() -> re.Match[str] | None:
            output = self.output()
            if not self.is_running():
                raise AssertionError(f"{command} has exited:\n{output}")
            return re.search(self._ready, output)

        try:
            self.address = wait_for(f"the address in {self._log}", announced, self._seconds)[1]
        except BaseException:
            self.kill()
            raise

    @property
    def pid(self) -> int:
        return self._child.pid

    @property
    def rest(self) -> Rest:
        return Rest(self.address)

    def output(self) -> str:
        """What the process has printed since it last started."""
        return self._log.read_bytes()[self._offset :].decode(errors="replace")

    def is_running(self) -> bool:
        return self._child.poll() is None

    def signal(self, number: int) -> None:
        self._child.send_signal(number)

    def kill(self) -> None:
        self._child.kill()
        self._child.wait()
        if self._child.stdin:
            self._child.stdin.close()


def wait_until_ready(gateway: Process) -> None:
    wait_for("an answer to SQL", lambda: gateway.rest.sql("select count(*) from system.runs"))


@contextmanager
def up(binary: str, folder: Path) -> Iterator[Process]:
    process = Process([binary, "up", "--dir", str(folder / "data")], folder / "up.log")
    try:
        wait_until_ready(process)
        yield process
    finally:
        process.kill()


class Cluster:
    """Three masters, tablet servers with their WAL in the object store, and a gateway. Tablets split and move only on request."""

    def __init__(self, masters: list[Process], servers: list[Process], gateway: Process) -> None:
        self.masters, self.servers, self.gateway = masters, servers, gateway
        self.rest = gateway.rest

    def leader(self) -> Process:
        def find() -> list[Process]:
            leading = [master["address"] for master in self.rest.get("/v1/admin/masters")["masters"] if master["leads"]]
            return [master for master in self.masters if master.address in leading and master.is_running()]

        return wait_for("a leader", find)[0]

    def follower(self) -> Process:
        leader = self.leader()
        return next(master for master in self.masters if master is not leader)

    def recover(self) -> None:
        """Starts the processes that were killed, and waits until the cluster serves."""
        for process in [*self.masters, *self.servers, self.gateway]:
            if not process.is_running():
                process.start()

        def count(kind: str, flag: str) -> int:
            return sum(process[flag] for process in self.rest.get(f"/v1/admin/{kind}")[kind])

        wait_for("all masters to vote", lambda: count("masters", "votes") == len(self.masters))
        wait_for("all tablet servers", lambda: count("servers", "live") == len(self.servers))
        wait_until_ready(self.gateway)
        self.rest.wait_for_tablets()
        for master in self.masters:
            wait_for_leader(master)


def wait_for_leader(master: Process) -> None:
    wait_for(f"{master.address} to reach the leader", lambda: master.rest.get("/v1/admin/servers") and master.rest.get("/v1/tables"))


@contextmanager
def cluster(
    binary: str, folder: Path, servers: int = 2, log: str = "object", gateway_options: Sequence[str] = (), options: Sequence[str] = ()
) -> Iterator[Cluster]:
    def storage(name: str) -> list[str]:
        return ["--data-dir", str(folder / name), "--store", str(folder / "bucket")]

    with ExitStack() as stack:
        masters: list[Process] = []

        def start(name: str, *arguments: str) -> Process:
            known = ["--masters", ",".join(master.address for master in masters)] if masters else []
            process = Process([binary, *arguments, *known, *options], folder / f"{name}.log")
            stack.callback(process.kill)
            return process

        subprocess.run([binary, "master", "init", *storage("master0")], env=environment(), check=True, stdout=subprocess.DEVNULL)
        for name in ("master0", "master1", "master2"):
            masters.append(start(name, "master", "--automatic", "false", *storage(name)))
        tablet_servers = [start(f"server{n}", "tabletserver", "--log", log, *storage(f"server{n}")) for n in range(servers)]
        started = Cluster(masters, tablet_servers, start("gateway", "gateway", "--workers", "2", *gateway_options))
        started.recover()
        yield started

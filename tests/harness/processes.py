"""`stele` processes on loopback, and a cluster of them."""

import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from .rest import DEADLINE_SECONDS, Rest, wait_for
from .server import TOKEN, Server, environment, free_port

LISTENING = r"listening on (\S+)\n"
FREE_PG_PORT = ("--pg-listen", "127.0.0.1:0")


class Process(Server):
    """A role on a free port. The first group of `ready` finds its address in its output. A restart keeps the address."""

    def __init__(
        self,
        command: Sequence[str | Path],
        log: Path,
        ready: str = LISTENING,
        seconds: float = DEADLINE_SECONDS,
        variables: Mapping[str, str] | None = None,
        **options: Any,
    ) -> None:
        # With this variable a role exits when its stdin closes, so it does not outlive a killed test run.
        variables = {"STELE_END_WITH_STDIN": "1", **(variables or {})}
        super().__init__([*command, "--listen", f"127.0.0.1:{free_port()}"], log, ready, seconds, variables, **options)
        self.address = self._command[-1] = self.announced(ready)

    @property
    def port(self) -> int:
        return int(self.address.rpartition(":")[2])

    @property
    def pg_port(self) -> int:
        return int(self.announced(r"postgresql://\S+:(\d+)/"))

    @property
    def rest(self) -> Rest:
        return Rest(self.address, TOKEN)


def wait_until_ready(gateway: Process, token: str | None = None, ca_file: Path | None = None) -> None:
    wait_for("an answer to SQL", lambda: Rest(gateway.address, token or TOKEN, ca_file).sql("select count(*) from system.runs"))


@contextmanager
def up(
    binary: str | Path,
    folder: Path,
    *options: str,
    token: str | None = None,
    ca_file: Path | None = None,
    variables: Mapping[str, str] | None = None,
) -> Iterator[Process]:
    """`stele up` with its data and its log in `folder`. A `token` turns authentication on. `ca_file` is for options that turn TLS on."""
    if token:
        (folder / "token").write_text(token)
        options += (f"--admin-token-file={folder}/token",)
    with Process([binary, "up", "--dir", folder / "data", *options], folder / "up.log", variables=variables) as process:
        wait_until_ready(process, token, ca_file)
        yield process


class Cluster:
    """Masters, tablet servers and a gateway. By default, tablets split and move only on request."""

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
    binary: str | Path,
    folder: Path,
    servers: int = 2,
    log: str = "object",
    gateway_options: Sequence[str] = (),
    options: Sequence[str] = (),
    *,
    master_count: int = 3,
    server_options: Sequence[str] = (),
    workers: int | None = 2,
    automatic: bool = False,
    store: str | None = None,
    zones: bool = False,
    variables: Mapping[str, str] | None = None,
) -> Iterator[Cluster]:
    """`options` and `variables` go to every role. Without `workers`, the gateway chooses their number.

    With `zones`, the n-th master and the n-th tablet server share a zone.
    """

    def zone(n: int) -> list[str]:
        return ["--zone", f"zone{n}"] if zones else []

    def storage(name: str) -> list[str]:
        return ["--data-dir", str(folder / name), "--store", store or str(folder / "bucket")]

    with ExitStack() as stack:
        masters: list[Process] = []

        def start(name: str, *arguments: str) -> Process:
            known = ["--masters", ",".join(master.address for master in masters)] if masters else []
            return stack.enter_context(Process([binary, *arguments, *known, *options], folder / f"{name}.log", variables=variables))

        env = environment() | dict(variables or {})
        subprocess.run([binary, "master", "init", *storage("master0")], env=env, check=True, stdout=subprocess.DEVNULL)
        for n in range(master_count):
            masters.append(start(f"master{n}", "master", "--automatic", str(automatic).lower(), *storage(f"master{n}"), *zone(n)))
        tablet_servers = [
            start(f"server{n}", "tabletserver", "--log", log, *storage(f"server{n}"), *zone(n), *server_options) for n in range(servers)
        ]
        sizing = [] if workers is None else [f"--workers={workers}"]
        started = Cluster(masters, tablet_servers, start("gateway", "gateway", *sizing, *gateway_options))
        started.recover()
        yield started

"""MinIO, masters, three tablet servers and two gateways, each on a host of a private network."""

import subprocess
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.processes import LISTENING
from harness.rest import Rest, wait_for
from harness.server import TOKEN, Server, environment

from .network import Network

STORE, SERVERS, GATEWAYS = "store", ("server1", "server2", "server3"), ("gateway1", "gateway2")
TABLE, DERIVED = "raw.registers", "app.registers"
# One row for each tablet, and at first one tablet for each server.
KEYS = ("a", "b", "c")
# The directions in which clocks are wrong. The other hosts are the majority.
SKEWED = {"master1": 1, "server1": -1, "gateway2": 1}
USER, PASSWORD = "bench", "bench-password"


@dataclass(frozen=True)
class Settings:
    binary: Path
    minio: Path
    skew_seconds: int
    server_options: Sequence[str]


def _wrong_clock(seconds: int) -> list[str]:
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
    return ["env", f"LD_PRELOAD={library}", f"FAKETIME={seconds:+d}", "FAKETIME_DONT_FAKE_MONOTONIC=1", "FAKETIME_DISABLE_SHM=1"]


class Deployment:
    """`stack` ends the processes."""

    def __init__(self, settings: Settings, network: Network, masters: int, folder: Path, stack: ExitStack) -> None:
        self.network, self._settings, self._folder, self._stack = network, settings, folder, stack
        self.masters = [f"master{n}" for n in range(1, masters + 1)]
        self.processes: dict[str, Server] = {}
        self._variables = {
            **dict.fromkeys(("MINIO_ROOT_USER", "AWS_ACCESS_KEY_ID"), USER),
            **dict.fromkeys(("MINIO_ROOT_PASSWORD", "AWS_SECRET_ACCESS_KEY"), PASSWORD),
            **dict.fromkeys(("MINIO_UPDATE", "MINIO_BROWSER"), "off"),
            **dict.fromkeys(("AWS_ALLOW_HTTP", "AWS_EC2_METADATA_DISABLED"), "true"),
            "AWS_ENDPOINT": f"http://{network.address(STORE)}",
            "HOME": str(folder),
        }
        (folder / "objects/stele").mkdir(parents=True)
        self._start(STORE, [settings.minio, "server", f"--address={network.address(STORE)}", folder / "objects"], "")
        wait_for("MinIO", lambda: self.rest(STORE).text("GET", "/minio/health/cluster") is not None)
        self._start_roles()
        self._create_table()

    def _start(self, host: str, command: Sequence[str | Path], ready: str) -> None:
        skew = SKEWED.get(host, 0) * self._settings.skew_seconds
        command = ["ip", "netns", "exec", host, *(_wrong_clock(skew) if skew else []), *command]
        server = Server(command, self._folder / f"{host}.log", ready, variables=self._variables, start_new_session=True)
        self.processes[host] = self._stack.enter_context(server)

    def _start_roles(self) -> None:
        masters = ",".join(map(self.network.address, self.masters))

        def start(host: str, role: str, ready: str, *options: str) -> None:
            storage = [] if role == "gateway" else [f"--data-dir={self._folder / host}", "--store=s3://stele/bench"]
            addresses = [f"--listen={self.network.address(host)}", f"--masters={masters}"]
            self._start(host, [self._settings.binary, role, *addresses, *storage, *options], ready)

        for host in self.masters:
            start(host, "master", "", "--bootstrap=true", "--automatic=false")
        for host in SERVERS:
            start(host, "tabletserver", LISTENING, "--stage-worker=false", "--disk-cache-bytes=0", *self._settings.server_options)
        for host in GATEWAYS:
            start(host, "gateway", LISTENING, f"--name={host}")
        self.wait_until_ready()

    def _create_table(self) -> None:
        rest = self.rest()
        rest.post("/v1/tables", {"name": TABLE, "key": [{"k": "string"}], "columns": {"v": "int64"}, "split_at": [[key] for key in KEYS[1:]]})
        rest.ingest(TABLE, [{"k": key, "v": 0} for key in KEYS])
        ids = {server["address"]: server["id"] for server in self.servers()}
        for tablet, host in zip(rest.tablets(TABLE), SERVERS, strict=True):
            if tablet["server"] != (target := ids[self.network.address(host)]):
                self._cli("admin", "move", str(tablet["id"]), f"--to={target}")
        rest.wait_for_tablets()

    def _cli(self, *arguments: str | Path) -> None:
        command = [self._settings.binary, *arguments, f"--url=http://{self.rest().address}"]
        subprocess.run(command, env=environment(), check=True, stdout=subprocess.DEVNULL)

    def derive(self) -> None:
        (definitions := self._folder / "project/derived").mkdir(parents=True)
        (definitions / "registers.yaml").write_text(f"name: {DERIVED}\nkey: {{partition: [k]}}\nsql: select k, v from {TABLE}\n")
        self._cli("derived", "apply", definitions.parent)

    def rest(self, host: str = GATEWAYS[0]) -> Rest:
        return Rest(self.network.address(host), None if host == STORE else TOKEN)

    def servers(self) -> Any:
        return wait_for("the list of servers", lambda: self.rest().get("/v1/admin/servers")["servers"])

    def leader(self) -> str:
        [address] = [master["address"] for master in self.rest().get("/v1/admin/masters")["masters"] if master["leads"]]
        return next(host for host in self.masters if self.network.address(host) == address)

    def wait_until_ready(self) -> None:
        hosts = [*self.masters, *SERVERS, *GATEWAYS]
        wait_for("all processes to be ready", lambda: all(self.rest(host).text("GET", "/readyz") is not None for host in hosts), 120)

    def heal(self) -> None:
        self.network.heal()
        for process in self.processes.values():
            if not process.is_running():
                process.start()
        self.wait_until_ready()

"""The cluster of one history: a master, two tablet servers and two gateways, with authentication and mutual TLS."""

import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

from harness.processes import FREE_PG_PORT, Process
from harness.rest import DEADLINE_SECONDS, Rest, wait_for
from harness.server import Server, environment
from support.programs import run
from support.servers import ADMIN_TOKEN

from .gateway import Gateway

# The usual one, under which a file is readable by all unless its creator prevents that.
UMASK = 0o022
DATA_FOLDERS = ("master", "server0", "server1", "bucket")
# Tables this small would keep no state. With this, each run of a table with `refresh: auto` takes a random path.
RANDOM_PATHS = {"STELE_TEST_REFRESH_PATH": "random"}
# After a restore, gateways wait up to a minute for an erasure that a paused or failed table holds up.
READY_SECONDS = 60 + 2 * DEADLINE_SECONDS


class Deployment:
    """`stack` ends the processes. Tablets split and move only on request."""

    def __init__(self, binary: str, folder: Path, stack: ExitStack) -> None:
        self.binary, self.folder, self._stack = binary, folder, stack
        self.processes: dict[str, Server] = {}
        run(binary, "certs", "create", "--dir", folder / "tls")
        (folder / "token").write_text(ADMIN_TOKEN)
        files = {"ca": "ca.crt", "cert": "cluster.crt", "key": "cluster.key"}
        self._shared = [f"--cluster-{option}-file={folder}/tls/{file}" for option, file in files.items()]
        auth, store = f"--admin-token-file={folder}/token", f"--store={folder}/bucket"
        run("sh", "-c", f'umask {UMASK:03o} && exec "$@"', "sh", binary, "master", "init", f"--data-dir={folder}/master", store)
        self.master = self._start("master", "master", "--automatic=false", f"--data-dir={folder}/master", store, auth)
        self._shared.append(f"--masters={self.master.address}")
        options = (store, "--stage-worker=false", "--log", "object")
        self._servers = [self._start(name, "tabletserver", f"--data-dir={folder}/{name}", *options) for name in ("server0", "server1")]
        # One gateway executes runs in worker processes. The other does so itself, which is cheaper.
        workers = {"gateway0": 4, "gateway1": 0}
        gateways = [self._start(name, "gateway", f"--name={name}", f"--workers={n}", auth, *FREE_PG_PORT) for name, n in workers.items()]
        self.gateways = [Gateway(binary, folder, process, ADMIN_TOKEN) for process in gateways]
        for gateway in self.gateways:
            stack.callback(gateway.connection.close)
        self.wait_until_serving()

    def _start(self, name: str, *arguments: str) -> Process:
        process = Process([self.binary, *arguments, *self._shared], self.folder / f"{name}.log", variables=RANDOM_PATHS, umask=UMASK)
        self.processes[name] = self._stack.enter_context(process)
        return process

    def storage(self, name: str) -> list[str]:
        return [f"--data-dir={self.folder}/{name}", f"--store={self.folder}/bucket"]

    def extra_server(self, name: str, *options: str) -> Process:
        """A further tablet server, which the caller ends."""
        command = [self.binary, "tabletserver", *self.storage(name), "--stage-worker=false", *options, *self._shared]
        return Process(command, self.folder / f"{name}.log", umask=UMASK)

    def run_role(self, role: str, name: str) -> "subprocess.CompletedProcess[str]":
        """Starts a role that is expected to exit, on the data folder `name`."""
        command = [self.binary, role, "--listen=127.0.0.1:0", *self.storage(name), *self._shared]
        return subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False)

    def restore(self, repository: str) -> None:
        """Kills all processes, deletes the bucket and all data folders, and starts again from a repository."""
        for process in self.processes.values():
            process.kill()
        for name in DATA_FOLDERS:
            shutil.rmtree(self.folder / name)
        run(self.binary, "master", "restore", f"--from={repository}", f"--listen={self.master.address}", *self.storage("master"))
        for process in self.processes.values():
            process.start()
        self.wait_until_serving()

    def start_updater(self, table: str) -> None:
        command = [self.binary, "updater", "--watch", f"--table={table}", *self._shared]
        updater = Server(command, self.folder / "updater.log", variables={"STELE_END_WITH_STDIN": "1", **RANDOM_PATHS})
        self.processes["updater"] = self._stack.enter_context(updater)

    def wait_until_serving(self) -> None:
        for process in [self.master, *self._servers, *(gateway.process for gateway in self.gateways)]:
            self._wait_until_ready(process)
        self.synchronize()
        for gateway in self.gateways:
            gateway.rest.wait_for_tablets()

    @staticmethod
    def _wait_until_ready(process: Process) -> None:
        wait_for(f"{process.address} to be ready", lambda: Rest(process.address).text("GET", "/readyz") is not None, READY_SECONDS)

    def synchronize(self) -> None:
        """Waits until both gateways have every catalog change so far. Stele promises this only after some milliseconds."""

        def version(rest: Rest) -> int:
            return int(rest.get("/v1/cluster")["catalog_version"])

        clients = [Rest(self.master.address, ADMIN_TOKEN), *(gateway.rest for gateway in self.gateways)]
        newest = wait_for("the catalog", lambda: max(map(version, clients)))
        wait_for("the gateways to have the catalog", lambda: all(version(rest) >= newest for rest in clients[1:]))

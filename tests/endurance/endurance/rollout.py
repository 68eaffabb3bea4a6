"""Three masters, three tablet servers and two gateways, with authentication and mutual TLS, whose binaries can be replaced."""

import time
from contextlib import ExitStack
from pathlib import Path

from harness.processes import FREE_PG_PORT, Process
from harness.rest import Rest, wait_for
from support.programs import run
from support.servers import ADMIN_TOKEN, Stele

DOWN_SECONDS = 5


class Rollout:
    """`stack` ends the processes. `log` is the kind of WAL."""

    def __init__(self, binary: str, folder: Path, stack: ExitStack, log: str) -> None:
        run(binary, "certs", "create", "--dir", folder / "tls")
        (folder / "token").write_text(ADMIN_TOKEN)
        files = {"ca": "ca.crt", "cert": "cluster.crt", "key": "cluster.key"}
        tls = [f"--cluster-{option}-file={folder}/tls/{file}" for option, file in files.items()]
        auth, store = f"--admin-token-file={folder}/token", f"--store={folder}/bucket"
        self.masters: list[Process] = []

        def start(role: str, n: int, *options: str) -> Process:
            known = [f"--masters={','.join(master.address for master in self.masters)}"] if self.masters else []
            storage = [] if role == "gateway" else [f"--data-dir={folder}/{role}{n}", store]
            return stack.enter_context(Process([binary, role, *options, *storage, *tls, *known], folder / f"{role}{n}.log"))

        run(binary, "master", "init", f"--data-dir={folder}/master0", store)
        for n in range(3):
            self.masters.append(start("master", n, auth))
        self.servers = [start("tabletserver", n, f"--log={log}", f"--zone=zone{n}") for n in range(3)]
        gateways = [start("gateway", n, f"--name=gateway{n}", "--workers=2", auth, *FREE_PG_PORT) for n in range(2)]
        self.gateways = [Stele(binary, folder, process, ADMIN_TOKEN) for process in gateways]
        for process in [*self.masters, *self.servers, *gateways]:
            _wait_until_ready(process)

    def masters_with_leader_last(self) -> list[Process]:
        leads = {master["address"]: master["leads"] for master in self.gateways[0].rest.get("/v1/admin/masters")["masters"]}
        return sorted(self.masters, key=lambda master: leads[master.address])


def replace(process: Process, binary: str) -> None:
    """One step of docs/guides/upgrade.md."""
    assert process.stop() == 0, f"{process.address} did not stop in order:\n{process.output()[-2000:]}"
    process.set_program(binary)
    process.start()
    _wait_until_ready(process)


def crash(process: Process) -> None:
    """Kills a process, and starts it again once its lease and its claims have ended."""
    process.kill()
    time.sleep(DOWN_SECONDS)
    process.start()
    _wait_until_ready(process)


def _wait_until_ready(process: Process) -> None:
    wait_for(f"{process.address} to be ready", lambda: Rest(process.address).text("GET", "/readyz") is not None)

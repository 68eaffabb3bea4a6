"""Processes start on a full disk, so that data can be dropped. The disk is a small tmpfs in a private mount namespace."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness.processes import Process, wait_until_ready
from harness.rest import RestError, wait_for
from harness.server import Server
from recovery_support import create_users, put, rows
from runbook import Entry
from support.programs import run
from support.servers import Stele

pytestmark = pytest.mark.long

BIG = "raw.big"
# A WAL segment is kept for a minute.
SPACE_SECONDS = 150


@dataclass
class Disk:
    """`stele` is a command that sees the disk at `path`. This process sees it at `outside`."""

    stele: list[str]
    path: Path
    outside: Path

    def fill(self) -> None:
        with suppress(OSError), (self.outside / "filler").open("ab", buffering=0) as file:
            while True:
                file.write(bytes(1 << 16))


@pytest.fixture
def disk(binary: str, tmp_path: Path) -> Iterator[Disk]:
    path = tmp_path / "disk"
    path.mkdir()
    mount = ["unshare", "--map-root-user", "--mount", "sh", "-c", 'mount -t tmpfs -o size=96m tmpfs "$0" && echo mounted && exec cat', str(path)]
    if not shutil.which("nsenter") or subprocess.run(mount, input=b"", capture_output=True, check=False).returncode:
        pytest.skip("needs unshare and nsenter, and the right to mount a tmpfs in a user namespace")
    with Server(mount, tmp_path / "mount.log", "mounted") as holder:
        enter = ["nsenter", f"--target={holder.pid}", "--user", "--mount", "--preserve-credentials", binary]
        yield Disk(enter, path, Path(f"/proc/{holder.pid}/root{path}"))


def load(stele: Stele, batches: int) -> int:
    """Writes 1 MB at a time until a write is refused. Returns the number of rows."""
    stele.rest.post("/v1/tables", {"name": BIG, "key": [{"id": "int64"}], "columns": {"v": "string"}})
    for batch in range(batches):
        try:
            stele.rest.ingest(BIG, [{"id": batch * 10 + n, "v": os.urandom(50_000).hex()} for n in range(10)])
        except RestError as error:
            # If a flush finds no room, the memtables fill up before the disk does.
            assert error.status == 429 and ("is full" in str(error) or "cannot keep up" in str(error)), error
            return batch * 10
    return batches * 10


def drop_and_write(stele: Stele) -> None:
    Entry("A disk is full").run_all(stele, TABLE=BIG)
    wait_for("a write", lambda: stele.rest.ingest("raw.users", [{"id": 10, "plan": "after"}]) or True, SPACE_SECONDS)
    assert rows(stele, "select count(*) from raw.users") == [[11]]


@pytest.mark.parametrize("cause", ["writes", "another program"])
def test_stele_up_drops_a_table_on_a_full_disk(binary: str, tmp_path: Path, disk: Disk, cause: str) -> None:
    with Process([*disk.stele, "up", "--dir", disk.path / "data", "--pg-listen=off"], tmp_path / "up.log") as process:
        stele = Stele(binary, tmp_path, process)
        wait_until_ready(process)
        create_users(stele)
        put(stele, range(10), "before")
        count = load(stele, 200 if cause == "writes" else 30)
        if cause == "writes":
            assert count < 2000 and rows(stele, f"select count(*) from {BIG} where id < {count}") == [[count]]
        else:
            disk.fill()
            process.kill()
            disk.fill()
            process.start()
            assert rows(stele, "select count(*) from raw.users") == [[10]]
        drop_and_write(stele)


def test_the_status_reports_a_full_disk_before_any_write_fails(binary: str, tmp_path: Path, disk: Disk) -> None:
    with Process([*disk.stele, "up", "--dir", disk.path / "data", "--pg-listen=off"], tmp_path / "up.log") as process:
        wait_until_ready(process)

        def severities() -> set[str]:
            return {item["severity"] for item in process.rest.get("/v1/admin/overview")["attention"] if item["kind"] == "low_disk"}

        assert not severities()
        disk.fill()
        wait_for("the full disk in the status", lambda: severities() == {"critical"})
        (disk.outside / "filler").unlink()
        wait_for("a calm status", lambda: not severities())


def test_a_master_and_a_server_start_on_a_full_disk(binary: str, tmp_path: Path, disk: Disk) -> None:
    def storage(name: str) -> list[str]:
        return [f"--data-dir={disk.path}/{name}", f"--store={tmp_path}/bucket"]

    run(*disk.stele, "master", "init", *storage("master"))
    with ExitStack() as stack:
        master = stack.enter_context(Process([*disk.stele, "master", *storage("master")], tmp_path / "master.log"))
        known = f"--masters={master.address}"
        command = [*disk.stele, "tabletserver", known, "--log=disk", "--stage-worker=false", *storage("server")]
        server = stack.enter_context(Process(command, tmp_path / "server.log"))
        stele = Stele(binary, tmp_path, stack.enter_context(Process([binary, "gateway", known], tmp_path / "gateway.log")))
        create_users(stele)
        put(stele, range(10), "before")
        count = load(stele, 30)
        for process in (server, master):
            process.kill()
        disk.fill()
        for process in (master, server):
            process.start()
        assert rows(stele, f"select count(*) from {BIG}") == [[count]]
        drop_and_write(stele)

"""`stele up` with default settings, used as the manual describes. CPU time and memory cover all of its processes."""

import os
import re
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import psycopg
from harness import processes
from harness.rest import wait_for
from tpch import report, usage
from tpch.dataset import Rows
from tpch.stele import IDLE_CPU, TIMEOUT_SECONDS, run_command

from .run import Run

GIB = 1 << 30
MEMORY_SAMPLE_SECONDS = 0.2


def process_tree(pid: int) -> list[int]:
    return [pid, *(descendant for child in usage.children(pid) for descendant in process_tree(child))]


def resident_bytes(pid: int) -> int:
    """Of a process and its descendants. They map the same binary, so its pages count once."""
    sizes = [dict(re.findall(r"Rss(\w+):\s+(\d+)", usage.read_proc(Path(f"/proc/{own}/status")))) for own in process_tree(pid)]
    private = sum(int(size.get("Anon", 0)) + int(size.get("Shmem", 0)) for size in sizes)
    return (private + max(int(size.get("File", 0)) for size in sizes)) << 10


@dataclass
class Load:
    seconds: float
    # Of the server and of `stele ingest`.
    cpu_seconds: float


class Stele:
    """Queries go through the PostgreSQL port."""

    def __init__(self, binary: Path, process: processes.Process) -> None:
        self.binary, self.process, self.rest = binary, process, process.rest
        self.url = f"postgresql://stele@127.0.0.1:{process.pg_port}/stele"
        self.connection = psycopg.connect(self.url, password=self.rest.token, autocommit=True, prepare_threshold=None)
        self.peak_bytes = 0

    def command(self, *arguments: str | Path) -> None:
        run_command([self.binary, *arguments, "--url", f"http://{self.process.address}"])

    def has_table(self, name: str) -> bool:
        return any(table["name"] == name for table in self.rest.get("/v1/tables")["tables"])

    def use(self, dataset: str) -> None:
        self.connection.execute(f"set search_path to {dataset}".encode())

    def query(self, sql: str) -> Callable[[], Rows]:
        cursor = self.connection.execute(sql.encode())
        return lambda: list(cursor.fetchall())

    def cpu_seconds(self) -> float:
        return sum(sum(usage.own_and_reaped_seconds(pid)) for pid in process_tree(self.process.pid))

    def timed_load(self, load: Callable[[], object]) -> Load:
        def cpu_seconds() -> float:
            return self.cpu_seconds() + usage.own_and_reaped_seconds(os.getpid())[1]

        start, cpu = time.perf_counter(), cpu_seconds()
        load()
        return Load(time.perf_counter() - start, cpu_seconds() - cpu)

    def settle(self) -> None:
        """Waits until the server has ended its own background work."""

        def is_idle() -> bool:
            before = self.cpu_seconds()
            time.sleep(1)
            return self.cpu_seconds() - before < IDLE_CPU

        wait_for("the end of background work", is_idle, TIMEOUT_SECONDS)

    def compact(self, table: str) -> None:
        """Only for the baseline that live tables are compared with."""
        for step in ("flush", "compact"):
            self.command("admin", step, table, "--timeout", str(TIMEOUT_SECONDS))
        self.settle()

    def stored_bytes(self) -> int:
        """The SSTables and the memtables of all tablets. Replaced files that await their deletion do not count."""
        return sum(int(tablet["bytes"]) for tablet in self.rest.get("/v1/admin/tablets?limit=10000")["tablets"])

    def watch_memory(self, stop: threading.Event) -> None:
        while not stop.wait(MEMORY_SAMPLE_SECONDS):
            with suppress(OSError):
                self.peak_bytes = max(self.peak_bytes, resident_bytes(self.process.pid))


@contextmanager
def up(run: Run, name: str, max_gib: float = 2) -> Iterator[Stele]:
    """A server for the measurements called `name`. Its peak memory becomes a target."""
    with run.scratch() as scratch:
        folder = run.reuse.resolve() / re.sub(r"[^\w.]+", "-", name) if run.reuse else scratch
        folder.mkdir(parents=True, exist_ok=True)
        command: list[str | Path] = [*run.launcher, run.binary, "up", "--dir", folder / "data", *processes.FREE_PG_PORT]
        with processes.Process(command, folder / "up.log") as process:
            processes.wait_until_ready(process)
            process.rest.wait_for_tablets()
            stele, stop = Stele(run.binary, process), threading.Event()
            threading.Thread(target=stele.watch_memory, args=(stop,), daemon=True).start()
            try:
                yield stele
            finally:
                stop.set()
                stele.connection.close()
            run.at_most(f"{name}: peak memory, GiB", stele.peak_bytes / GIB, max_gib)
            if run.keep:
                report.progress(f"pid {process.pid} serves http://{process.address} and {stele.url} until this script is interrupted")
                with suppress(KeyboardInterrupt):
                    signal.pause()
            if run.reuse:
                process.stop()

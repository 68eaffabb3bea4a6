"""The servers of the metrics benchmarks, with default settings on loopback, and their use of CPU, memory and disk."""

import http.client
import os
import re
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import suppress
from glob import glob
from pathlib import Path
from typing import ClassVar, Self

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness import server
from harness.rest import Rest

TABLE = "metrics.samples"


def process_tree(pid: int) -> list[Path]:
    tree = [Path(f"/proc/{pid}")]
    for thread in map(Path, glob(f"/proc/{pid}/task/*/children")):
        with suppress(FileNotFoundError, ProcessLookupError):
            tree += [process for child in thread.read_text().split() for process in process_tree(int(child))]
    return tree


def process_files(pid: int, name: str) -> Iterator[str]:
    """One file of each process of a tree. A worker can exit at any time."""
    for process in process_tree(pid):
        with suppress(FileNotFoundError, ProcessLookupError):
            yield (process / name).read_text()


def tree_cpu_seconds(pid: int) -> float:
    stats = [stat.rsplit(")", 1)[1].split() for stat in process_files(pid, "stat")]
    return sum(int(ticks) for stat in stats for ticks in stat[11:15]) / os.sysconf("SC_CLK_TCK")


class Server(ABC):
    headers: ClassVar[dict[str, str]] = {}

    def __init__(self, binary: str, folder: Path, variables: dict[str, str] | None = None) -> None:
        self.binary, self.folder, self.variables = binary, folder, variables
        self.address = f"127.0.0.1:{server.free_port()}"
        self.start()

    @abstractmethod
    def arguments(self) -> list[str]: ...

    @abstractmethod
    def flush(self) -> None: ...

    @abstractmethod
    def compact(self) -> None: ...

    @abstractmethod
    def stored_bytes(self) -> int:
        """The size of the samples and their index, without logs and caches."""

    def start(self) -> None:
        command, log = [self.binary, *self.arguments()], self.folder.with_suffix(".log")
        self.process = server.Server(command, log, lambda: self.get("/metrics"), variables=self.variables)

    def stop(self) -> None:
        self.process.stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.address)

    def get(self, path: str, connection: http.client.HTTPConnection | None = None) -> bytes:
        connection = connection or self.connect()
        connection.request("GET", path, headers=self.headers)
        response = connection.getresponse()
        body = response.read()
        if response.status != 200:
            raise ConnectionError(f"GET {path} returned {response.status}: {body[:500]!r}")
        return body

    def cpu_seconds(self) -> float:
        return tree_cpu_seconds(self.process.pid)

    def peak_memory(self) -> int:
        statuses = "".join(process_files(self.process.pid, "status"))
        return sum(int(kib) << 10 for kib in re.findall(r"VmHWM:\s+(\d+)", statuses))

    def wait_until_idle(self) -> None:
        before = -1.0
        while (used := self.cpu_seconds()) - before > 0.1:
            before = used
            time.sleep(1)

    def size_of(self, pattern: str) -> int:
        return sum(path.stat().st_size for path in self.folder.glob(pattern) if path.is_file())


class Stele(Server):
    headers = server.AUTH_HEADERS

    def arguments(self) -> list[str]:
        return ["up", "--dir", str(self.folder), "--listen", self.address]

    @property
    def rest(self) -> Rest:
        return Rest(self.address, server.TOKEN)

    def admin(self, command: str, table: str = TABLE) -> None:
        options = ["--url", f"http://{self.address}", "--timeout", "3600"]
        subprocess.run([self.binary, "admin", command, table, *options], check=True, stdout=subprocess.DEVNULL)

    def flush(self) -> None:
        self.admin("flush")

    def compact(self) -> None:
        self.admin("compact")

    def stored_bytes(self) -> int:
        return self.size_of("**/sst/*")


class VictoriaMetrics(Server):
    def arguments(self) -> list[str]:
        # Stele has no cache of query results either.
        settings = ["-search.disableCache", "-loggerLevel=ERROR", "-retentionPeriod=5y"]
        return [f"-storageDataPath={self.folder}", f"-httpListenAddr={self.address}", *settings]

    def flush(self) -> None:
        self.get("/internal/force_flush")

    def compact(self) -> None:
        self.get("/internal/force_merge")

    def stored_bytes(self) -> int:
        return self.size_of("data/**/*") + self.size_of("indexdb/**/*")

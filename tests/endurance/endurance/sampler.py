"""Samples the resource use of a cluster during a long run."""

import json
import os
import threading
import time
import zlib
from collections import defaultdict
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from statistics import mean

from harness.server import Server

from .clients import Clients
from .trends import Trend

SAMPLES = 360
# Most objects are garbage that is younger than this, and would hide a slow leak.
GARBAGE_SECONDS = 900
MIB = 1 << 20
PROBE_INPUT = str(list(range(30_000))).encode()


def _process_tree(pid: int) -> list[Path]:
    """The `/proc` folders of a process and of its workers."""
    folders = [Path(f"/proc/{pid}")]
    for other in Path("/proc").glob("[0-9]*"):
        with suppress(FileNotFoundError, ProcessLookupError):
            if f"\nPPid:\t{pid}\n" in (other / "status").read_text():
                folders.append(other)
    return folders


def _anonymous_mib(process: Path) -> float:
    _, resident, shared, *_ = map(int, (process / "statm").read_text().split())
    return (resident - shared) * os.sysconf("SC_PAGE_SIZE") / MIB


def _files(folder: Path) -> list[Path]:
    return [Path(parent, name) for parent, _, names in os.walk(folder) for name in names]


def _is_old(path: Path) -> bool:
    try:
        return time.time() - path.stat().st_mtime > GARBAGE_SECONDS
    except FileNotFoundError:
        return False


def _probe_ms() -> float:
    """The CPU time of a fixed task, which shows the machine's speed. Compression releases the GIL, so it does not delay the clients."""
    started = time.thread_time()
    zlib.compress(PROBE_INPUT)
    return 1000 * (time.thread_time() - started)


class Sampler:
    """`folder` has the store in `bucket`, and gets `samples.jsonl`. The `survivors` run without a restart after the warm-up."""

    def __init__(self, folder: Path, raft_folder: Path, survivors: Mapping[str, Server], clients: Clients, seconds: float) -> None:
        self._folder, self._raft_folder, self._survivors, self._clients = folder, raft_folder, survivors, clients
        self._seconds, self._started = seconds, time.monotonic()
        self._samples: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)

    @contextmanager
    def running(self) -> Iterator[None]:
        stopping = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            sampling = pool.submit(self._sample_until, stopping)
            try:
                yield
            finally:
                stopping.set()
        sampling.result()

    def _elapsed(self) -> float:
        return time.monotonic() - self._started

    def _sample_until(self, stopping: threading.Event) -> None:
        with (self._folder / "samples.jsonl").open("w", buffering=1) as log:
            while not stopping.wait(max(2, self._seconds / SAMPLES)):
                for subject, unit, value in self._measure():
                    self._samples[subject, unit].append((self._elapsed(), value))
                    print(json.dumps([round(self._elapsed()), subject, unit, round(value, 1)]), file=log)

    def _measure(self) -> Iterator[tuple[str, str, float]]:
        """Skips a measure whose process or file disappears meanwhile."""
        for name, survivor in self._survivors.items():
            with suppress(FileNotFoundError, ProcessLookupError):
                tree = _process_tree(survivor.pid)
                yield name, "memory MiB", sum(map(_anonymous_mib, tree))
                yield name, "open files", sum(len(os.listdir(process / "fd")) for process in tree)
        with suppress(FileNotFoundError):
            yield "Raft state", "disk MiB", sum(path.stat().st_size for path in _files(self._raft_folder)) / MIB
        objects = _files(self._folder / "bucket")
        yield "store", "objects", len(objects)
        yield "store, old", "objects", sum(map(_is_old, objects))
        yield "machine", "probe ms", _probe_ms()
        yield "machine", "load / core", os.getloadavg()[0] / len(os.sched_getaffinity(0))
        for client, seconds in self._clients.take_latencies().items():
            yield f"{client}, mean", "latency ms", 1000 * mean(seconds)
            yield f"{client}, max", "latency ms", 1000 * max(seconds)

    def trends(self) -> list[Trend]:
        return [Trend.of(subject, unit, samples, self._seconds) for (subject, unit), samples in sorted(self._samples.items())]

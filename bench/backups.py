#!/usr/bin/env python3
"""Measures the cost of cluster backups, restores and scrubs against their targets. See bench/cluster.md."""

import argparse
import base64
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from datetime import datetime
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness import processes
from harness.rest import Rest, RestError, wait_for
from harness.server import environment
from tpch import row_reads

TABLE = "raw.events"
MIB = 1 << 20
RANDOM_BYTES_PER_ROW, ROWS_PER_REQUEST = 1024, 4096
# The default of a schedule.
BACKUP_BYTES_PER_SECOND = 128 * MIB
# Reads are measured for at least this long. Shorter work is repeated.
READ_SECONDS = 10
PROCEDURE_SECONDS = 3600
EVENTS_PER_REQUEST = 1000


def load(rest: Rest, ids: range) -> None:
    for first in range(ids.start, ids.stop, ROWS_PER_REQUEST):
        batch = range(first, min(first + ROWS_PER_REQUEST, ids.stop))
        ingest(rest, [{"id": i, "payload": base64.b64encode(random.randbytes(RANDOM_BYTES_PER_ROW)).decode()} for i in batch])


def ingest(rest: Rest, rows: list[dict[str, Any]]) -> None:
    """Repeats a request that a write stall has rejected."""
    deadline = time.monotonic() + PROCEDURE_SECONDS
    while True:
        try:
            rest.ingest(TABLE, rows)
            return
        except RestError as error:
            if error.status != HTTPStatus.TOO_MANY_REQUESTS or time.monotonic() > deadline:
                raise
            time.sleep(1)


def finish(rest: Rest, path: str, request: object) -> None:
    """Runs a procedure."""
    number = rest.post(path, request)["id"]
    [ended] = wait_for(path, lambda: [p for p in rest.procedures() if p["id"] == number and p["ended_at"]], PROCEDURE_SECONDS)
    if ended["error"]:
        sys.exit(f"{request}: {ended['error']}")


def back_up(rest: Rest, folder: Path, rate: int = 0) -> Any:
    finish(rest, "/v1/admin/backups", {"location": folder.as_uri(), "bytes_per_second": rate})
    return rest.get("/v1/admin/backups")["backups"][0]


def back_up_anew(rest: Rest, folder: Path) -> None:
    back_up(rest, folder, BACKUP_BYTES_PER_SECOND)
    rest.post("/v1/admin/backups/forget", {"location": folder.as_uri()})
    shutil.rmtree(folder)


def seconds(work: Callable[[], object]) -> float:
    """The time until what `work` writes is on the disk."""
    os.sync()
    began = time.monotonic()
    work()
    os.sync()
    return time.monotonic() - began


def peak_mebibytes(pid: int) -> float:
    [line] = [line for line in Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith("VmHWM:")]
    return int(line.split()[1]) / 1024


def restore(binary: str, repository: Path, folder: Path) -> tuple[float, float]:
    """Returns the seconds and the peak memory."""
    peaks = []

    def run() -> None:
        command = [binary, "master", "restore", f"--from={repository.as_uri()}", f"--data-dir={folder}/master", f"--store={folder}/bucket"]
        with subprocess.Popen(command, env=environment(), stdout=subprocess.DEVNULL) as child:
            _, status, usage = os.wait4(child.pid, 0)
        if status:
            sys.exit("the restore has failed")
        peaks.append(usage.ru_maxrss / 1024)

    elapsed = seconds(run)
    shutil.rmtree(folder)
    return elapsed, peaks[0]


def read_p99(rest: Rest, rows: int, rate: int, work: Callable[[], object]) -> float:
    def repeat() -> None:
        end = time.monotonic() + READ_SECONDS
        while time.monotonic() < end:
            work()

    return row_reads.measure(rest.address, rows, rate, repeat, f"/v1/tables/{TABLE}/row?id=").percentile(0.99)


def measure(binary: str, folder: Path, rows: int, read_rate: int) -> Iterator[tuple[str, float, float | None]]:
    """Each measurement with the most that it may be."""
    repository, copy = folder / "backups", folder / "copy"
    with processes.cluster(binary, folder, servers=1, master_count=1, server_options=["--stage-worker=false"], workers=0) as cluster:
        rest, master = cluster.rest, cluster.masters[0].pid
        rest.post("/v1/tables", {"name": TABLE, "key": [{"id": "int64"}], "columns": {"payload": "string"}})
        yield "seconds of the load", seconds(partial(load, rest, range(1, rows + 1))), None
        finish(rest, "/v1/admin/procedures", {"procedure": "compact", "table": TABLE})

        backup_seconds, master_peak = seconds(partial(back_up, rest, repository)), peak_mebibytes(master)
        copy_seconds = seconds(partial(subprocess.run, ["cp", "-r", "--reflink=never", repository / "sst", copy], check=True))
        shutil.rmtree(copy)
        yield "seconds of a plain copy", copy_seconds, None
        yield "seconds of the first backup", backup_seconds, 2 * copy_seconds
        yield "peak MiB of the master", master_peak, 256

        idle = back_up(rest, repository)
        yield "MiB in the backup", idle["bytes"] / MIB, None
        yield "SSTables that an idle second backup copies", idle["copied_sstables"], 0
        load(rest, range(rows + 1, rows + 1 + rows // 100))
        more = back_up(rest, repository)
        yield "% of the bytes copied after 1% more events", 100 * more["copied_bytes"] / more["bytes"], 5

        restore_seconds, restore_peak = restore(binary, repository, copy)
        yield "seconds of the restore", restore_seconds, 2 * copy_seconds
        yield "peak MiB of the restore", restore_peak, 256

        p99_during = partial(read_p99, rest, rows, read_rate)
        p99_during(partial(time.sleep, 1))
        yield "row read p99 in ms, idle", p99_during(partial(time.sleep, 1)), None
        yield "row read p99 in ms, during a backup", p99_during(partial(back_up_anew, rest, copy)), 20
        scrub = partial(finish, rest, "/v1/admin/procedures", {"procedure": "scrub", "table": TABLE})
        yield "row read p99 in ms, during a scrub", p99_during(scrub), 20


def stream(binary: str, folder: Path, rate: int, duration: int, is_continuous: bool) -> tuple[float, float, float, float]:
    """Writes events under a view. Returns their rate, the CPU seconds, the puts a second besides SSTables, and the largest lag."""
    folder.mkdir()
    with processes.cluster(binary, folder, servers=1, master_count=1, server_options=["--stage-worker=false"]) as cluster:
        rest, roles = cluster.rest, [*cluster.masters, *cluster.servers, cluster.gateway]
        rest.post("/v1/tables", {"name": TABLE, "key": [{"id": "int64"}], "columns": {"player": "int64", "payload": "string"}})
        view = f"create materialized view raw.players as select player, count(*) as n from {TABLE} group by 1"
        subprocess.run([binary, "sql", "--write", view], env=environment() | {"STELE_URL": f"http://{rest.address}"}, check=True, capture_output=True)
        schedule = {"location": (folder / "backups").as_uri(), "every": "1h", "keep": "1d", "continuous": is_continuous}
        rest.call("PUT", "/v1/admin/backups/schedule", schedule)
        wait_for("the first backup", lambda: rest.get("/v1/admin/backups")["backups"])

        def cpu() -> float:
            return sum(role.rest.metric("process_cpu_seconds_total") for role in roles)

        began, cpu_before, lag = time.monotonic(), cpu(), 0.0
        for first in range(0, rate * duration, EVENTS_PER_REQUEST):
            time.sleep(max(0.0, began + first / rate - time.monotonic()))
            ids = range(first, first + EVENTS_PER_REQUEST)
            ingest(rest, [{"id": i, "player": random.randrange(100_000), "payload": random.randbytes(32).hex()} for i in ids])
            if first % rate < EVENTS_PER_REQUEST:
                lag = max(lag, time.time() - datetime.fromisoformat(rest.get("/v1/admin/backups")["restorable"][-1]["to"]).timestamp())
        elapsed, puts = time.monotonic() - began, sum(path.is_file() for path in folder.glob("backups/archive/**/*"))
        return rate * duration / elapsed, cpu() - cpu_before, puts / elapsed, lag


def measure_archive(binary: str, folder: Path, rate: int, duration: int) -> Iterator[tuple[str, float, float | None]]:
    _, plain_cpu, _, _ = stream(binary, folder / "plain", rate, duration, False)
    reached, cpu, puts, lag = stream(binary, folder / "continuous", rate, duration, True)
    yield "events a second", reached, None
    yield "% more CPU with continuous backup", 100 * (cpu / plain_cpu - 1), 10
    yield "puts a second to the archive", puts, 1
    yield "largest age in s of the restorable time", lag, 10


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="an optimised `stele`")
    parser.add_argument("--mebibytes", type=int, default=2048, help="the size of the events (default: %(default)s)")
    parser.add_argument("--reads-per-second", type=int, default=500, help="the rate of the row reads (default: %(default)s)")
    parser.add_argument("--continuous", action="store_true", help="measure continuous backup instead")
    parser.add_argument("--events-per-second", type=int, default=25_000, help="its stream's rate (default: %(default)s)")
    parser.add_argument("--seconds", type=int, default=120, help="the length of each of its two streams (default: %(default)s)")
    parser.add_argument("--dir", help="where the data is kept (default: the system's temporary folder)")
    arguments = parser.parse_args()
    rows, has_missed = arguments.mebibytes * MIB // RANDOM_BYTES_PER_ROW, False
    with tempfile.TemporaryDirectory(dir=arguments.dir) as folder:
        if arguments.continuous:
            measurements = measure_archive(arguments.binary, Path(folder).resolve(), arguments.events_per_second, arguments.seconds)
        else:
            measurements = measure(arguments.binary, Path(folder).resolve(), rows, arguments.reads_per_second)
        for name, value, limit in measurements:
            has_missed |= limit is not None and value > limit
            verdict = "" if limit is None else f"  at most {limit:.1f}: {'met' if value <= limit else 'MISSED'}"
            print(f"{name:45}{value:9.1f}{verdict}", flush=True)
    sys.exit(has_missed)


if __name__ == "__main__":
    main()

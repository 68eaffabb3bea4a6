#!/usr/bin/env python3
"""Runs Clippy, the Rust tests and the Python suites in one pool of processes. .ci/run and .ci/long call it.

- Many tests mostly wait, so the pool starts further jobs while cores are idle.
- Each job has its own session. Linux then shares the cores between jobs, and a busy test cannot starve another one's workers,
  which lower their own priority.
- A test that is skipped for want of a tool fails. No test is repeated.
"""

import argparse
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
from collections import Counter, deque
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Self

from jobs import LONG, SUITES, Job, Result, clippy_job, pytest_jobs, rust_jobs

CORES = os.process_cpu_count() or 1
MIN_JOBS, MAX_JOBS = CORES + 1, 2 * CORES + 2
# A job beyond the minimum starts if this many cores were idle during one sample.
MIN_IDLE_CORES, SAMPLE_SECONDS = 0.4, 2.0
SHOWN_LINES, SHOWN_TESTS = 200, 25
# The reasons for which a test may be skipped: data sets, rights, a taken port, and features that a database's version lacks.
ACCEPTED_SKIPS = "STELE_TEST_DATA|STELE_TEST_CGROUP|port 5432|need MySQL 8|from version 15 on|took too long to start"
LONG_FORM_SKIPS = "STELE_TEST_LONG|STELE_CUT_FAULT_SECONDS|STELE_TEST_PROMETHEUS_3"


@dataclass(frozen=True)
class Finished:
    job: Job
    seconds: float
    results: list[Result]
    log: Path

    @property
    def failures(self) -> list[Result]:
        return [result for result in self.results if result.outcome == "failed"]


class Execution:
    """A running job. A thread reads its output, and puts its results into `done`."""

    def __init__(self, job: Job, scratch: Path, done: SimpleQueue[tuple[Self, Finished]]) -> None:
        self.job, self._scratch, self._began = job, scratch, time.monotonic()
        self._lines: list[tuple[float, str]] = []
        scratch.mkdir()
        # The tests give their own endpoints and dummy credentials to the clients of object stores.
        variables = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "AZURE_", "GOOGLE_"))}
        self._child = subprocess.Popen(
            job.arguments(scratch),
            cwd=job.folder,
            env=variables | job.variables | {"TMPDIR": str(scratch)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        threading.Thread(target=lambda: done.put((self, self._finish())), daemon=True).start()

    def kill(self) -> None:
        """Ends the job's process, and the servers that it has left."""
        with suppress(ProcessLookupError):
            os.killpg(self._child.pid, signal.SIGKILL)

    def _read(self) -> None:
        for line in self._child.stdout or ():
            self._lines.append((time.monotonic() - self._began, line.decode(errors="replace").rstrip()))

    def _finish(self) -> Finished:
        reader = threading.Thread(target=self._read, daemon=True)
        reader.start()
        try:
            code = self._child.wait(self.job.timeout_minutes * 60)
            problem = "" if self.job.is_success(code) else f"it exited with {code}"
        except subprocess.TimeoutExpired:
            problem = f"it was killed after {self.job.timeout_minutes} minutes"
        self.kill()
        self._child.wait()
        # A process in another group may still hold the pipe.
        reader.join(5)
        seconds, lines, log = time.monotonic() - self._began, list(self._lines), self._scratch / "output.log"
        try:
            log.write_text("".join(f"{line}\n" for _, line in lines))
            results = [reject_skip(result) for result in self.job.results(lines, self._scratch)]
        except (OSError, SyntaxError) as error:
            results, problem = [], f"its results cannot be read: {error}"
        if problem and all(result.outcome != "failed" for result in results):
            results.append(Result("", "failed", seconds, problem))
        finished = Finished(self.job, seconds, results, log)
        if not finished.failures:
            shutil.rmtree(self._scratch, ignore_errors=True)
        return finished


def reject_skip(result: Result) -> Result:
    accepted = ACCEPTED_SKIPS if LONG else f"{ACCEPTED_SKIPS}|{LONG_FORM_SKIPS}"
    if result.outcome == "skipped" and not re.search(accepted, result.reason):
        return replace(result, outcome="failed", reason=f"it was skipped: {result.reason}")
    return result


class IdleMeter:
    """Tells whether cores were idle. Each sample admits one job at most, so the next one shows that job's load."""

    def __init__(self) -> None:
        self._at, self._idle = time.monotonic(), self._idle_seconds()

    @staticmethod
    def _idle_seconds() -> float:
        _, _, _, _, idle, io_wait, *_ = Path("/proc/stat").read_text().split(maxsplit=6)
        return (int(idle) + int(io_wait)) / os.sysconf("SC_CLK_TCK")

    def has_room(self) -> bool:
        now = time.monotonic()
        if now - self._at < SAMPLE_SECONDS:
            return False
        idle = self._idle_seconds()
        cores = (idle - self._idle) / (now - self._at)
        self._at, self._idle = now, idle
        return cores >= MIN_IDLE_CORES


def run(queue: deque[Job], deadline: float) -> list[Finished]:
    """Starts jobs in their order until `deadline`, and waits for them. The others stay in `queue`."""
    scratch, total, meter = Path(tempfile.mkdtemp(prefix="stele-")), len(queue), IdleMeter()
    # Root runs PostgreSQL as another user.
    scratch.chmod(0o755)
    done: SimpleQueue[tuple[Execution, Finished]] = SimpleQueue()
    running: set[Execution] = set()
    finished: list[Finished] = []
    try:
        while running or (queue and time.monotonic() < deadline):
            limit = min(MAX_JOBS, max(MIN_JOBS, len(running) + meter.has_room()))
            while queue and len(running) < limit and time.monotonic() < deadline:
                if running and any(job.is_exclusive for job in [queue[0], *(execution.job for execution in running)]):
                    break
                running.add(Execution(queue.popleft(), scratch / str(total - len(queue)), done))
            with suppress(Empty):
                execution, ended = done.get(timeout=0.2)
                running.remove(execution)
                finished.append(ended)
                print_job(ended, f"{len(finished)}/{total}")
    finally:
        for execution in running:
            execution.kill()
    with suppress(OSError):
        scratch.rmdir()
    return finished


def print_job(ended: Finished, progress: str) -> None:
    print(f"[{progress}] {'FAILED' if ended.failures else 'ok'} {ended.seconds:4.0f} s  {ended.job.title}")
    if ended.failures and ended.log.exists():
        print(textwrap.indent("\n".join(ended.log.read_text().splitlines()[-SHOWN_LINES:]), "    | ", lambda _: True))


def print_report(finished: list[Finished]) -> None:
    results = [(ended.job.part, result) for ended in finished for result in ended.results]
    print("\nThe slowest tests:")
    for part, result in sorted(results, key=lambda entry: -entry[1].seconds)[:SHOWN_TESTS]:
        print(f"{result.seconds:6.0f} s  {part} {result.name}")
    print("\nThe time of each part's jobs, which overlap:")
    for part in dict.fromkeys(ended.job.part for ended in finished):
        print(f"{sum(ended.seconds for ended in finished if ended.job.part == part) / 60:6.1f} min  {part}")
    for reason, count in Counter(result.reason for _, result in results if result.outcome == "skipped").items():
        print(f"{count} not run: {reason}")
    for ended in finished:
        for result in ended.failures:
            print(f"\nFAILED {result.name or ended.job.title} {result.reason}\n  log: {ended.log}\n  repeat: {repeat(ended.job, result)}")
    counts = Counter(result.outcome for _, result in results)
    # The scripts add up lines of this form, which is that of `cargo test`.
    verdict = "FAILED" if counts["failed"] else "ok"
    print(f"\ntest result: {verdict}. {counts['passed']} passed; {counts['failed']} failed; {counts['skipped']} ignored")


def repeat(job: Job, result: Result) -> str:
    """The command that runs a failed test alone, with the same form and seeds."""
    variables = [f"{name}={value}" for name, value in sorted(os.environ.items()) if LONG and re.search("_(SEEDS?|FROM|LONG)$", name)]
    # pytest's -k accepts only some characters in the id of a parameter.
    name = result.name if re.fullmatch(r"[\w:.\[\]-]*", result.name) else result.name.partition("[")[0]
    return " ".join([*variables, shlex.join([".ci/run", *(["-k", name] if name else []), job.part])])


def collect(options: argparse.Namespace) -> deque[Job]:
    jobs = [job for part in SUITES if part in options.parts for job in pytest_jobs(part, options.binary, options.filters)]
    if "rust" in options.parts:
        jobs += rust_jobs(options.records, options.binary, options.filters, options.skip)
    if "clippy" in options.parts:
        jobs.insert(0, clippy_job(is_alone=not jobs))
    queue = deque(job for job in jobs if not job.is_exclusive)
    if options.minutes:
        # The golden ratio spreads the first jobs of successive nights evenly.
        queue.rotate(-int(options.night * 0.618034 % 1 * len(queue)))
    return queue + deque(job for job in jobs if job.is_exclusive)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="+", choices=["clippy", "rust", *SUITES])
    parser.add_argument("--binary", default="", help="the stele binary under test")
    parser.add_argument("--records", type=Path, help="the folder that .ci/record-test has filled")
    parser.add_argument("-k", dest="filters", action="append", default=[], help="run only the tests with this text in their names")
    parser.add_argument("--skip", action="append", default=[], help="leave out the Rust tests with this text in their names")
    parser.add_argument("--minutes", type=float, help="start no job after this time")
    parser.add_argument("--night", type=int, default=0, help="with --minutes, this number chooses the first job")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))

    queue = collect(options)
    finished = run(queue, time.monotonic() + 60 * (options.minutes or float("inf")))
    if queue:
        print(f"\nThe time is over. {len(queue)} jobs are left for other nights, from '{queue[0].title}' on.")
    print_report(finished)
    if options.filters and not any(ended.results for ended in finished):
        print(f"no test matches {' or '.join(options.filters)}")
        return 1
    return int(any(ended.failures for ended in finished))


if __name__ == "__main__":
    sys.exit(main())

"""Divides the Rust tests and the Python suites into the jobs of .ci/pool.py, and reads their results."""

import itertools
import os
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parent.parent
LONG = os.environ.get("STELE_TEST_LONG") == "1"

Outcome = Literal["passed", "failed", "skipped"]

# Unit tests that share a process. Most take less time than its start.
UNIT_TESTS_PER_JOB = 20
# Each test of these binaries is a job, because it starts processes.
INTEGRATION_BINARIES = ("seeds", "stores", "it", "chaos", "crash", "load")
# The tests of this binary need the whole machine.
EXCLUSIVE_BINARY = "load"


@dataclass(frozen=True)
class Suite:
    """A pytest suite with a run.sh. The files of one job share their servers."""

    folder: str
    files_per_job: int
    options: tuple[str, ...] = ()


# The pool starts them in this order. Those with the longest jobs come first.
SUITES = {
    "console": Suite("tests/console", 5),
    "histories": Suite("tests/histories", 2, ("--jobs=1", "--seeds=1")),
    "connectors": Suite("tests/connectors", 5),
    "sql": Suite("tests/sql", 1),
    "dbt": Suite("tests/dbt/adapter", 100),
    "keycloak": Suite("tests/keycloak", 1),
    "clients": Suite("tests/clients", 3),
}


@dataclass(frozen=True)
class Result:
    """The end of one test. `name` selects it with `-k`."""

    name: str
    outcome: Outcome
    seconds: float
    reason: str = ""


@dataclass(frozen=True)
class Job:
    """A command. Its exit code is its only result."""

    part: str
    title: str
    command: list[str]
    folder: Path = ROOT
    variables: dict[str, str] = field(default_factory=dict)
    is_exclusive: bool = False
    timeout_minutes: int = 40 if LONG else 20

    def arguments(self, scratch: Path) -> list[str]:
        return self.command

    def is_success(self, code: int) -> bool:
        return code == 0

    def results(self, lines: list[tuple[float, str]], scratch: Path) -> list[Result]:
        """`lines` has the output, with the seconds from the start of the job."""
        return []


@dataclass(frozen=True)
class RustJob(Job):
    """Tests of one binary, which run one after another."""

    target: str = ""
    names: tuple[str, ...] = ()

    def arguments(self, scratch: Path) -> list[str]:
        return [*self.command, "--test-threads=1", "--include-ignored", "--exact", *self.names]

    def results(self, lines: list[tuple[float, str]], scratch: Path) -> list[Result]:
        # libtest prints `test NAME ... ` when a test starts, and ends the line with its outcome. Uncaptured output can lie between them.
        outputs: dict[str, list[tuple[float, str]]] = {}
        current: list[tuple[float, str]] = []
        for at, line in lines:
            if (start := re.match(r"test (\S+) .*?\.\.\.", line)) and start[1] in self.names:
                current = outputs.setdefault(start[1], [])
            current.append((at, line))
        text = "".join(f"{line}\n" for _, line in lines)
        failed = text.rpartition("\nfailures:\n")[2].split() if "\ntest result: FAILED" in text else []
        if "\ntest result: " not in text:
            # The process has died in its last test.
            failed = list(outputs)[-1:]
        results, began = [], 0.0
        for name, output in outputs.items():
            reason = next((skip[1] for _, line in output if (skip := re.search("SKIPPED .*?: (.*)", line))), "")
            outcome: Outcome = "failed" if name in failed else "skipped" if reason else "passed"
            results.append(Result(f"{self.target}::{name}", outcome, output[-1][0] - began, reason))
            began = output[-1][0]
        return results


@dataclass(frozen=True)
class PytestJob(Job):
    """Files of one suite."""

    def arguments(self, scratch: Path) -> list[str]:
        return [*self.command, f"--junit-xml={scratch}/results.xml"]

    def is_success(self, code: int) -> bool:
        # 5: all tests of these files belong to the long form.
        return code in (0, 5)

    def results(self, lines: list[tuple[float, str]], scratch: Path) -> list[Result]:
        report = scratch / "results.xml"
        return [read_case(case) for case in ElementTree.parse(report).iter("testcase")] if report.exists() else []


def read_case(case: ElementTree.Element) -> Result:
    name, seconds = case.get("name", ""), float(case.get("time", 0))
    if case.find("failure") is not None or case.find("error") is not None:
        return Result(name, "failed", seconds)
    if (skip := case.find("skipped")) is not None and skip.get("type") != "pytest.xfail":
        return Result(name, "skipped", seconds, skip.get("message", ""))
    return Result(name, "passed", seconds)


def rust_jobs(records: Path, binary: str, filters: list[str], skips: list[str]) -> list[RustJob]:
    """The jobs of the test binaries that .ci/record-test has recorded. A test's name begins with that of its binary."""
    jobs: list[RustJob] = []
    for record in sorted(records.glob("*.env")):
        program, target = str(record.with_suffix("")), record.stem.rpartition("-")[0]
        variables = dict(entry.split("=", 1) for entry in record.read_text().split("\0") if entry) | {"STELE_TEST_BINARY": binary}
        folder = Path(variables["PWD"])
        ignored = set() if LONG and target == "it" else set(list_tests(program, variables, "--ignored"))
        names = [name for name in list_tests(program, variables) if name not in ignored and is_chosen(f"{target}::{name}", filters, skips)]
        for group in itertools.batched(names, 1 if target in INTEGRATION_BINARIES else UNIT_TESTS_PER_JOB, strict=False):
            title = f"{target}::{group[0]}" + (f" and {len(group) - 1} more" if len(group) > 1 else "")
            jobs.append(RustJob("rust", title, [program], folder, variables, target == EXCLUSIVE_BINARY, target=target, names=group))
    if not jobs and not filters:
        raise SystemExit(f"`cargo test` has recorded no test in {records}")
    # Slow jobs come first, so that the last ones end together.
    return sorted(jobs, key=lambda job: (job.target not in ("operations", "seeds"), job.target not in INTEGRATION_BINARIES))


def list_tests(program: str, variables: dict[str, str], *options: str) -> list[str]:
    command = [program, "--list", "--format=terse", *options]
    listed = subprocess.run(command, env=os.environ | variables, stdout=subprocess.PIPE, text=True, check=True).stdout
    return [line.removesuffix(": test") for line in listed.splitlines() if line.endswith(": test")]


def is_chosen(name: str, filters: list[str], skips: list[str]) -> bool:
    return (not filters or any(text in name for text in filters)) and not any(text in name for text in skips)


def pytest_jobs(part: str, binary: str, filters: list[str]) -> Iterator[Job]:
    suite = SUITES[part]
    folder = ROOT / suite.folder
    files = sorted(folder.rglob("test_*.py"), key=lambda path: (path.parent, path.name))
    # An id such as `test_x[disk]` occurs in its file without the parameters.
    files = [path for path in files if is_chosen(path.name + path.read_text(), [text.partition("[")[0] for text in filters], [])]
    selection = ["-k", " or ".join(filters)] if filters else []
    for _, siblings in itertools.groupby(files, key=lambda path: path.parent):
        for group in itertools.batched(siblings, 1 if LONG and part in ("clients", "connectors") else suite.files_per_job, strict=False):
            paths = [str(path.relative_to(folder)) for path in group]
            title = " ".join([part, paths[0], *(path.name for path in group[1:])])
            yield PytestJob(part, title, [str(folder / "run.sh"), binary, *suite.options, *selection, *paths])


def clippy_job(is_alone: bool) -> Job:
    """Beside tests, Clippy gets half of the cores."""
    variables = {} if is_alone else {"CARGO_BUILD_JOBS": str(max(1, (os.process_cpu_count() or 1) // 2))}
    return Job("clippy", "clippy", [str(ROOT / ".ci/clippy")], variables=variables, timeout_minutes=80)

"""One run of speed.py: its options, and the targets and failures that its parts report."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tpch import report


@dataclass
class Target:
    name: str
    value: float
    bound: float
    is_minimum: bool

    def is_met(self) -> bool:
        return self.value >= self.bound if self.is_minimum else self.value <= self.bound

    def cells(self) -> list[str]:
        bound = f"{'≥' if self.is_minimum else '≤'} {self.bound:g}"
        return [self.name, f"{self.value:.2f}", bound, "met" if self.is_met() else "**missed**"]


@dataclass
class Run:
    """The fields before `targets` are the options of speed.py."""

    binary: Path
    data: Path
    dir: Path | None
    scale: float
    rounds: int
    seconds: float
    queries: list[int] | None
    launcher: list[str]
    keep: bool
    reuse: Path | None
    minio: Path | None
    targets: list[Target] = field(default_factory=list)
    # Wrong answers, errors, and measurements that could not be taken.
    failures: list[str] = field(default_factory=list)

    def at_most(self, name: str, value: float, bound: float) -> None:
        self.add(Target(name, value, bound, is_minimum=False))

    def at_least(self, name: str, value: float, bound: float) -> None:
        self.add(Target(name, value, bound, is_minimum=True))

    def add(self, target: Target) -> None:
        report.progress(" | ".join(target.cells()))
        self.targets.append(target)

    def fail(self, what: str) -> None:
        report.progress(f"FAILED: {what}")
        self.failures.append(what)

    @contextmanager
    def scratch(self) -> Iterator[Path]:
        with tempfile.TemporaryDirectory(dir=self.dir) as folder:
            yield Path(folder).resolve()

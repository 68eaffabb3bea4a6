"""Markdown output of the TPC-H benchmarks. Results go to stdout, and progress to stderr."""

import argparse
import os
import statistics
import sys
from collections.abc import Iterable, Sequence


def positive(text: str) -> int:
    """The type of an option that counts something."""
    if (number := int(text)) < 1:
        raise argparse.ArgumentTypeError(f"{text} is not a positive number")
    return number


def progress(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def table(title: str, header: Sequence[str], rows: Iterable[Sequence[object]]) -> None:
    lines = [f"| {' | '.join(map(str, row))} |" for row in (header, *rows)]
    print(f"\n### {title}\n", lines[0], "|---" * len(header) + "|", *lines[1:], sep="\n", flush=True)


def spread(values: Sequence[float]) -> str:
    """The median, with the minimum and the maximum."""
    return f"{statistics.median(values):.3f} [{min(values):.3f}–{max(values):.3f}]"


def machine() -> str:
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return f"{len(os.sched_getaffinity(0))} cores and {memory / (1 << 30):.0f} GiB"


def targets(rows: Sequence[tuple[str, float, float]]) -> bool:
    """Prints (name, measured value, upper bound) rows, and returns whether all bounds are kept."""
    cells = [(name, f"{value:.2f}", f"≤ {bound:g}", "met" if value <= bound else "**missed**") for name, value, bound in rows]
    table("Targets", ["Target", "Measured", "Bound", "Result"], cells)
    return all(value <= bound for _, value, bound in rows)

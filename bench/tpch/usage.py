"""CPU time of the processes of a deployment, read from `/proc`."""

import os
from pathlib import Path

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
# A role's name, and whether the figure is that of its worker processes.
Part = tuple[str, bool]


def read_proc(path: Path) -> str:
    """Returns an empty text if the process or thread has exited."""
    try:
        return path.read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""


def children(pid: int) -> list[int]:
    return [int(child) for path in Path(f"/proc/{pid}/task").glob("*/children") for child in read_proc(path).split()]


def own_and_reaped_seconds(pid: int) -> tuple[float, float]:
    """Fields 14 to 17 of `stat`. The command name before them may contain anything."""
    ticks = [int(field) for field in read_proc(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split()[11:15]]
    return sum(ticks[:2]) / TICKS_PER_SECOND, sum(ticks[2:]) / TICKS_PER_SECOND


def cpu_seconds(roles: dict[str, int]) -> dict[Part, float]:
    """The time so far of each role, and of its workers, including those that have exited."""
    found = {}
    for role, pid in roles.items():
        own, reaped = own_and_reaped_seconds(pid)
        found[role, False] = own
        found[role, True] = reaped + sum(sum(own_and_reaped_seconds(child)) for child in children(pid))
    return found

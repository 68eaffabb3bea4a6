"""CPU time and TCP bytes of the processes of a deployment, read from `/proc` and from `ss` (iproute2)."""

import os
import re
import subprocess
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
# A role's name, and whether the figure is that of its worker processes.
Part = tuple[str, bool]
# The local and the remote address.
Connection = tuple[str, str]


@dataclass
class Usage:
    cpu_seconds: float = 0
    # To and from other roles, which would be on other machines.
    sent_bytes: float = 0
    received_bytes: float = 0
    # Received from the role's own processes, such as a stage worker's scans of its own server.
    local_bytes: float = 0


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


class Meter:
    """Measures from its creation on. A connection's bytes after the last `sample` before it closes are missed."""

    def __init__(self, roles: dict[str, int]) -> None:
        self.roles = roles
        self.owners: dict[Connection, Part] = {}
        self.latest: dict[Connection, tuple[int, int]] = {}
        self.sample()
        self.first = dict(self.latest)
        self.first_cpu = cpu_seconds(roles)

    def sample(self) -> None:
        parts = {pid: (role, False) for role, pid in self.roles.items()}
        parts |= {child: (role, True) for role, pid in self.roles.items() for child in children(pid)}
        command = ["ss", "--tcp", "--info", "--numeric", "--processes", "--no-header", "--oneline"]
        for line in subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines():
            counters = {name: int(value) for name, value in re.findall(r"\b(pid|bytes_sent|bytes_received)[=:](\d+)", line)}
            if part := parts.get(counters.get("pid", 0)):
                _, _, _, local, remote, *_ = line.split()
                self.owners[local, remote] = part
                self.latest[local, remote] = (counters.get("bytes_sent", 0), counters.get("bytes_received", 0))

    def average(self, passes: int) -> dict[Part, Usage]:
        """The usage so far, divided by `passes`."""
        self.sample()
        found: dict[Part, Usage] = defaultdict(Usage)
        for part, seconds in cpu_seconds(self.roles).items():
            found[part].cpu_seconds = (seconds - self.first_cpu[part]) / passes
        for (local, remote), (sent, received) in self.latest.items():
            part, peer = self.owners[local, remote], self.owners.get((remote, local))
            sent_before, received_before = self.first.get((local, remote), (0, 0))
            if peer is not None and peer[0] == part[0]:
                found[part].local_bytes += (received - received_before) / passes
            else:
                found[part].sent_bytes += (sent - sent_before) / passes
                found[part].received_bytes += (received - received_before) / passes
        return dict(found)

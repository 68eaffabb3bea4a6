"""The whole job on a deployment: its set-up, the CPU and memory of its processes, and its final checks."""

import re
import time
from collections.abc import Sequence
from dataclasses import dataclass

import psycopg
from harness.processes import Process
from harness.rest import wait_for
from harness.whole_job import LEAVES, ON_THE_STREAM, Dag
from metrics_servers import process_files, tree_cpu_seconds

from .probes import TIMEOUT_SECONDS
from .report import Targets
from .writer import Step, Write, Writer

# Flushes and compactions have ended once a second takes less CPU than this.
QUIET_CORES, MAX_QUIET_SECONDS = 0.25, 60
MAX_BUILD_SECONDS = 3600
# Runs are logged in the background.
RUN_LOG_SECONDS = 1


@dataclass(frozen=True)
class Usage:
    """Wall time, and the CPU seconds of Stele and of this program."""

    seconds: float
    cpu: float
    generator_cpu: float

    def __sub__(self, earlier: "Usage") -> "Usage":
        return Usage(self.seconds - earlier.seconds, self.cpu - earlier.cpu, self.generator_cpu - earlier.generator_cpu)

    @property
    def cores(self) -> float:
        return self.cpu / self.seconds

    @property
    def generator_cores(self) -> float:
        return self.generator_cpu / self.seconds


class Workload(Dag):
    def __init__(self, gateway: Process, history: int, others: Sequence[Process] = ()) -> None:
        """Loads the history, and creates no view. `others` are the remaining processes of a cluster."""
        super().__init__(gateway)
        self._pids = [process.pid for process in (gateway, *others)]
        began = time.time()
        self.writer = Writer(gateway.rest, history)
        self.wait_until_quiet()
        print(f"Loaded {history:,} events in {time.time() - began:.0f} s.", flush=True)

    def build(self) -> Usage:
        """Creates the views. The result includes their indexes and the compactions that follow."""

        def has_indexes() -> bool:
            self.wait_until_quiet()
            return not self.server.rest.sql("select 1 from system.indexes where state = 'building'")

        before = self.usage()
        self.create_views()
        wait_for("the indexes", has_indexes, MAX_BUILD_SECONDS)
        used = self.usage() - before
        print(f"Built the views in {used.seconds:.0f} s, with {used.cpu:.1f} s of CPU.\n", flush=True)
        return used

    def stream(self, rate: int, seconds: int) -> list[Write]:
        return self.writer.stream([Step(rate, seconds)], time.time())

    def catch_up(self) -> bool:
        """Waits until the views have all events. Returns false after a timeout or an error."""
        with self.connect() as connection:
            connection.execute(f"set statement_timeout = '{TIMEOUT_SECONDS}s'")
            try:
                for name in LEAVES:
                    connection.execute(f"refresh materialized view {name}")
            except psycopg.Error as error:
                print(f"The views did not catch up: {error}", flush=True)
                return False
        return True

    def wait_until_quiet(self) -> None:
        """Gives up after `MAX_QUIET_SECONDS`: a busy idle server is a result, and no error."""
        for _ in range(MAX_QUIET_SECONDS):
            before = self.usage()
            time.sleep(1)
            if (self.usage() - before).cores < QUIET_CORES:
                return

    def usage(self) -> Usage:
        return Usage(time.time(), sum(map(tree_cpu_seconds, self._pids)), time.process_time())

    def resident_bytes(self) -> int:
        """The memory of all processes. They map the same binary, so file pages count once."""
        status = "".join(text for pid in self._pids for text in process_files(pid, "status"))
        private = map(int, re.findall(r"Rss(?:Anon|Shmem):\s+(\d+)", status))
        files = map(int, re.findall(r"RssFile:\s+(\d+)", status))
        return (sum(private) + max(files)) << 10

    def rebuilds(self, since: float) -> tuple[int, int]:
        """The runs that were no deltas: of the views on the stream, and of the views on those."""
        time.sleep(RUN_LOG_SECONDS)
        counts = {name: runs.count - runs.deltas for name, runs in self.runs(since).items()}
        on_the_stream = sum(counts.get(name, 0) for name in ON_THE_STREAM)
        return on_the_stream, sum(counts.values()) - on_the_stream

    def check_results(self, targets: Targets, verify: bool) -> None:
        """One view must count every event. With `verify`, all views must also equal their SQL."""
        self.catch_up()
        [(counted,)] = self.sql.execute("select sum(hits) from section_hours")
        targets.at_most("Events missing from a view, or counted twice", abs(self.writer.written - int(counted)), 0)
        if verify:
            wrong = self.wrong_views()
            targets.add("Views that differ from their SQL", ", ".join(wrong) or "none", "none", not wrong)

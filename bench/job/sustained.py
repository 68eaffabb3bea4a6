"""Ten minutes at the full rate over a long history, with a spike.

Growth compares medians: those of the last tenth of the time with those of the tenth before the spike.
"""

import math
import statistics
import time
from argparse import Namespace
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

from harness import processes
from harness.rest import RestError

from .probes import VIEW_READ, Lag, Probes, Timing, failures, percentile_ms
from .rates import FULL_RATE, MAX_CPU_MICROS, MAX_LAG_SECONDS, MAX_MEDIAN_LAG_SECONDS
from .report import AddOption, Targets, header, row
from .workload import Usage, Workload
from .writer import Step, Write

DEFAULTS = {"history": 20_000_000, "rate": FULL_RATE, "seconds": 600}
# The table has a row for each period, and the spike follows the fourth.
PERIODS, PERIODS_BEFORE_SPIKE = 10, 4
SAMPLE_SECONDS = 2
MAX_GIB, MAX_READ_MS, MAX_RECOVERY_SECONDS = 4, 10, 300
# Smaller increases are noise.
MAX_GROWTH, LAG_NOISE_SECONDS = 1.2, 0.5


@dataclass(frozen=True)
class Sample:
    usage: Usage
    gib: float


@dataclass(frozen=True)
class Reported:
    """The highest lag of any view in seconds, according to the server."""

    status: float = 0
    system_table: float = 0
    has_failed: bool = False


@dataclass(frozen=True)
class Recording:
    """Times are in seconds since the Unix epoch. The spike ends when its last batch is stored."""

    began: float
    seconds: int
    spike: tuple[float, float]
    writes: list[Write]
    refreshes: list[list[Timing]]
    reads: list[Timing]
    samples: list[Sample]
    reported: list[Reported]

    def period(self, number: int) -> tuple[float, float]:
        """Numbers start at 1."""
        length = self.seconds / PERIODS
        return self.began + (number - 1) * length, self.began + number * length

    def lag(self, start: float, end: float) -> Lag:
        return Lag.of([one for one in view if one.overlaps(start, end)] for view in self.refreshes)

    def samples_in(self, start: float, end: float) -> list[Sample]:
        """With the last sample before `start`, so that there always is one."""
        earlier = [one for one in self.samples if one.usage.seconds < start]
        return earlier[-1:] + [one for one in self.samples if start <= one.usage.seconds < end]

    def gib(self, start: float, end: float) -> float:
        return statistics.median(one.gib for one in self.samples_in(start, end))

    def caught_up_at(self, max_lag: float) -> float:
        """When each view has answered a `REFRESH` from after the spike within `max_lag`. It is infinite if one never has."""

        def is_current(one: Timing) -> bool:
            return one.sent >= self.spike[1] and one.seconds <= max_lag and not one.has_failed

        return max(next((one.ended for one in view if is_current(one)), math.inf) for view in self.refreshes)


def add_options(add: AddOption) -> None:
    add("--spike-factor", type=int, default=4, help="the spike's rate ÷ --rate (default: 4)")
    add("--spike-seconds", type=int, help="default: a twentieth of --seconds")


def run(options: Namespace, folder: Path) -> bool:
    targets, steps = Targets(), _steps(options)
    with processes.up(options.binary, folder, *processes.FREE_PG_PORT) as server:
        job = Workload(server, options.history)
        job.build()
        before = job.usage()
        recording = _record(job, steps)
        _print_periods(recording)
        is_current = job.catch_up()
        _check_costs(targets, recording, job.usage() - before)
        _check_growth(targets, recording)
        _check_spike(targets, recording, steps[1])
        on_the_stream, others = job.rebuilds(recording.began)
        targets.at_most("Rebuilds of the views on the stream", on_the_stream, 0)
        targets.add("Runs of the views on those that were no deltas", str(others))
        targets.add("Current at the end", "yes" if is_current else "no", "yes", is_current)
        if is_current:
            job.check_results(targets, not options.no_verify)
    return targets.report()


def _steps(options: Namespace) -> list[Step]:
    before = options.seconds * PERIODS_BEFORE_SPIKE // PERIODS
    spike = options.spike_seconds or math.ceil(options.seconds / 20)
    if not before or not 0 < spike <= options.seconds / 2:
        raise SystemExit(f"{options.seconds} s are too short for a spike of {spike} s: raise --seconds")
    return [
        Step(options.rate, before),
        Step(options.rate * options.spike_factor, spike),
        Step(options.rate, options.seconds - before - spike),
    ]


def _record(job: Workload, steps: list[Step]) -> Recording:
    def sample() -> Sample:
        return Sample(job.usage(), job.resident_bytes() / 2**30)

    def reported_in_spike() -> Reported:
        is_in_spike = spike_start <= time.time() <= spike_end + SAMPLE_SECONDS
        return _reported(job) if is_in_spike else Reported()

    first, began = sample(), time.time()
    spike_start = began + steps[0].seconds
    spike_end = spike_start + steps[1].seconds
    with Probes(job) as probes:
        refreshes, reads = (probes.refreshes(), probes.reads(VIEW_READ, job.writer.events.visitors))
        samples, reported = (probes.sample(sample, SAMPLE_SECONDS), probes.sample(reported_in_spike, SAMPLE_SECONDS))
        writes = job.writer.stream(steps, began)
    return Recording(
        began,
        sum(step.seconds for step in steps),
        (spike_start, max(spike_end, *(one.stored for one in writes if one.due < spike_end))),
        writes,
        [view.result() for view in refreshes],
        reads.result(),
        [first, *samples.result()],
        reported.result(),
    )


def _reported(job: Workload) -> Reported:
    query = "select min(behind_since) from system.table_states"
    try:
        tables = job.server.rest.get("/v1/derived")["tables"]
        [[since]] = job.server.rest.sql(query)
    except RestError as error:
        print(f"The lag could not be read: {error}", flush=True)
        return Reported(has_failed=True)
    status = max(table.get("lag_ms") or 0 for table in tables) / 1000
    return Reported(status, time.time() - datetime.fromisoformat(since).timestamp() if since else 0)


def _print_periods(recording: Recording) -> None:
    header("Until, s", "Stored events/s", "Cores", "Median and worst lag, s", "Memory, GiB", "Read by key: p99, ms", "Generator's cores")
    for start, end in map(recording.period, range(1, PERIODS + 1)):
        samples = recording.samples_in(start, end)
        used = samples[-1].usage - samples[0].usage
        events = sum(one.events for one in recording.writes if start <= one.stored < end)
        reads = (one for one in recording.reads if one.overlaps(start, end))
        row(
            f"{end - recording.began:.0f}",
            f"{events / (end - start):,.0f}",
            f"{used.cores:.2f}" if used.seconds else "",
            recording.lag(start, end),
            f"{recording.gib(start, end):.2f}",
            f"{percentile_ms(reads, 99):.1f}",
            f"{used.generator_cores:.3f}" if used.seconds else "",
        )


def _check_costs(targets: Targets, recording: Recording, used: Usage) -> None:
    events = sum(one.events for one in recording.writes)
    targets.at_most("CPU per event, µs", used.cpu * 1e6 / events, MAX_CPU_MICROS)
    lag = recording.lag(recording.began, recording.spike[0] - MAX_LAG_SECONDS)
    targets.at_most("Median lag before the spike, s", lag.median, MAX_MEDIAN_LAG_SECONDS, 1)
    targets.at_most("Worst lag before the spike, s", lag.worst, MAX_LAG_SECONDS, 1)
    targets.at_most("Peak memory, GiB", max(one.gib for one in recording.samples), MAX_GIB, 2)
    reads = (one for one in recording.reads if not one.overlaps(*recording.spike))
    targets.at_most("p99 of reads by key outside the spike, ms", percentile_ms(reads, 99), MAX_READ_MS, 1)
    targets.at_most("Refused writes", sum(one.refusals for one in recording.writes), 0)
    errors = failures([*recording.refreshes, recording.reads]) + sum(one.has_failed for one in recording.reported)
    targets.at_most("Failed reads and `REFRESH` statements", errors, 0)
    targets.add("Slowest write from its due time, s", f"{max(one.stored - one.due for one in recording.writes):.1f}")


def _check_growth(targets: Targets, recording: Recording) -> None:
    early, late = recording.period(PERIODS_BEFORE_SPIKE), recording.period(PERIODS)
    lag, gib = recording.lag(*early).median, recording.gib(*early)
    measure = f"Median lag at the end, s ({lag:.1f} before the spike)"
    targets.at_most(measure, recording.lag(*late).median, lag * MAX_GROWTH + LAG_NOISE_SECONDS, 1)
    measure = f"Memory at the end, GiB ({gib:.2f} before the spike)"
    targets.at_most(measure, recording.gib(*late), gib * MAX_GROWTH, 2)


def _check_spike(targets: Targets, recording: Recording, spike: Step) -> None:
    start, end = recording.spike
    lag = recording.lag(start, end).worst
    targets.add("Stored events/s in the spike", f"{spike.rate * spike.seconds / (end - start):,.0f}")
    targets.add("Worst lag in the spike, s", f"{lag:.1f}")
    status, table = (max(one.status for one in recording.reported), max(one.system_table for one in recording.reported))
    # `REFRESH` includes the wait after the spike. The server can report only the time that has passed.
    least = min(lag, spike.seconds) / 2 if lag > MAX_LAG_SECONDS else 0
    measure = "Lag that the status and `system.table_states` reported in it, s"
    targets.add(measure, f"{status:.1f}, {table:.1f}", f"≥ {least:.1f} in one", max(status, table) >= least)
    targets.add("From its end until the views have its events, s", f"{recording.caught_up_at(math.inf) - end:.1f}")
    measure = f"From its end until the lag is at most {MAX_LAG_SECONDS} s, s"
    targets.at_most(measure, recording.caught_up_at(MAX_LAG_SECONDS) - end, MAX_RECOVERY_SECONDS, 1)

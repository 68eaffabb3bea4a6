#!/usr/bin/env python3
"""Measures what one consistent moment costs: the lag of a diamond, fresh reads, and subscriptions. See incremental.md."""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import replace
from datetime import datetime
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness import derived, processes
from harness.rest import wait_for
from harness.transfers import DIAMOND, Bank, Subscriber, execute

ENDLESS = "select count(*) as n from public.transfers a, public.transfers b, public.transfers c where a.id + b.id + c.id < 0"


def report(measure: str, seconds: list[float], wrong: int, target: float) -> bool:
    """Prints one row, and returns whether it meets its target."""
    median, p99 = (sorted(seconds)[int(len(seconds) * share)] for share in (0.5, 0.99))
    print(f"| {measure} | {len(seconds)} | {wrong} | {median * 1000:.0f} | {p99 * 1000:.0f} | {target * 1000:.0f} |", flush=True)
    return not wrong and p99 <= target


def lag(measure: str, bank: Bank, rate: int, seconds: int) -> bool:
    """The age of each version's cut when a subscriber gets it."""
    with bank.streaming(rate):
        time.sleep(3)
        with Subscriber([bank.rest], "public.total") as total:
            time.sleep(seconds)
    ages = [arrival - datetime.fromisoformat(data["time"]).timestamp() for arrival, data, _ in total.marks if data["time"]]
    return report(measure, ages, sum(int(rows[0]["cents"]) != 0 for _, _, rows in total.marks), 1.5)


def lag_on_busy_cores(bank: Bank, rate: int, seconds: int) -> bool:
    """The control for an endless sibling: other programs take the cores, at the priority of runs."""
    with ExitStack() as stack:
        for _ in os.sched_getaffinity(0):
            stack.callback(stack.enter_context(subprocess.Popen(["nice", "-n", "15", sys.executable, "-c", "while True: pass"])).kill)
        return lag("Lag beside busy loops", bank, rate, seconds)


def fresh_reads(bank: Bank, count: int) -> bool:
    def checksum() -> int:
        return int(replace(bank.rest, headers=(("stele-cut", "fresh"),)).sql("select checksum from total")[0][0])

    first, times, stale = checksum(), [], 0
    for written in range(1, count + 1):
        execute(bank.rest, f"insert into transfers values ({-written}, now(), 0, 1, 1)")
        sent = time.monotonic()
        stale += checksum() != first + written
        times.append(time.monotonic() - sent)
    return report("Fresh read, three layers down", times, stale, 0.5)


def subscribers(bank: Bank, count: int, changes: int) -> bool:
    """The time from the end of a run to its progress mark. One event in fifty is followed by a reconnect."""
    with ExitStack() as stack:
        everybody = [stack.enter_context(Subscriber([bank.rest], "public.credits", drops=0.02)) for _ in range(count)]
        wait_for("the snapshots", lambda: all(subscriber.marks for subscriber in everybody))
        for _ in range(changes):
            bank.write(1)
            time.sleep(0.5)
        time.sleep(3)
    runs = bank.rest.sql("select version, ended_at from system.runs where table_name = 'public.credits'")
    ended = {version: datetime.fromisoformat(at).timestamp() for version, at in runs}
    rows, delays = {account: int(cents) for account, cents in bank.rest.sql("select account, cents from credits")}, []
    for subscriber in everybody:
        first_arrivals = {data["version"]: arrival for arrival, data, _ in reversed(subscriber.marks)}
        delays += [arrival - ended[version] for version, arrival in sorted(first_arrivals.items())[1:]]
    wrong = sum({row["account"]: int(row["cents"]) for row in subscriber.marks[-1][2]} != rows for subscriber in everybody)
    return report(f"Delivery to {count} subscribers", delays, wrong, 0.1)


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--rate", type=int, default=5000, help="transfers/s")
    parser.add_argument("--seconds", type=int, default=30, help="of each stream")
    parser.add_argument("--reads", type=int, default=1000)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder, processes.up(options.binary, Path(folder)) as server:
        bank = Bank(server.rest, [DIAMOND], history=30_000)
        print("| Measure | Samples | Wrong | Median, ms | p99, ms | Target, ms |\n|---" + "|---:" * 5 + "|")
        met = [lag(f"Lag at {options.rate} transfers/s", bank, options.rate, options.seconds)]
        met += [fresh_reads(bank, options.reads), subscribers(bank, 200, options.seconds)]
        lag_on_busy_cores(bank, options.rate, options.seconds)
        derived.apply(server.rest, [{"name": "app.endless", "refresh": "full", "sql": ENDLESS}])
        return lag("Lag beside an endless sibling", bank, options.rate, options.seconds) and all(met)


if __name__ == "__main__":
    sys.exit(not main())

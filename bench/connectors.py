#!/usr/bin/env python3
"""Measures the PostgreSQL source and export. Stele and two PostgreSQL servers run on loopback, with fsync on.

- Snapshot: against a binary COPY that is piped into a table with the same primary key.
- Streaming: against a subscription. Each drains the same backlog of one-row transactions, while the other is stopped.
- Sustained load: pgbench changes rows at a fixed rate, while the source's lag is sampled. Then the table is verified.
- Memory: the peak resident size of `stele up`, which also holds the tablets and their block cache, in each phase.
- Latency: pgbench inserts orders, and Stele exports their totals by customer. Each order counts from its commit to the commit of the
  first exported total that includes it, by PostgreSQL's commit timestamps.

Every result is compared with the source. Run it with the Python of tests/clients, which has the driver.
"""

import argparse
import statistics
import subprocess
import sys
import tempfile
import time
from bisect import bisect_left
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[1] / "tests" / folder) for folder in ("connectors", "clients", ".")]

from kit import postgres_server
from kit.sources import Connector, apply, deploy, query, seconds_of
from support import programs, servers
from support.postgres import postgres_program

# The retry interval keeps the start of a subscription's worker out of the measurement.
SETTINGS = ["fsync=on", "shared_buffers=256MB", "max_wal_size=4GB", "track_commit_timestamp=on", "wal_retrieve_retry_interval=20"]
EVENTS = "create table events (id bigint primary key, account bigint, at timestamptz, amount numeric(12, 2), note text)"
EVENT = "n, n % 10000, timestamptz '2026-01-01' + n * interval '1 s', n % 100000 / 100.0, md5(n::text)"
CHECKSUM = "select count(*) as n, sum(id) as ids, sum(account) as accounts, max(note) as note from {}events"
TOTALS = "select customer, count(*) as orders, sum(cents) as cents from {}orders group by customer"
ARRIVALS = """create table arrivals (customer bigint, orders bigint);
    create function arrive() returns trigger language plpgsql
    as 'begin insert into arrivals values (new.customer, new.orders); return null; end';
    create trigger arrive after insert or update on totals for each row execute function arrive()"""
COMMITTED = "extract(epoch from pg_xact_commit_timestamp(xmin))::float8"
ROWS_PER_TRANSACTION = 10
CUSTOMERS, POLL_SECONDS, DEADLINE_SECONDS = 10_000, 0.02, 300


def seconds_until(start: Callable[[], object], is_done: Callable[[], object]) -> float:
    began = time.monotonic()
    start()
    while not is_done():
        if time.monotonic() - began > DEADLINE_SECONDS:
            sys.exit(f"no result within {DEADLINE_SECONDS} s")
        time.sleep(POLL_SECONDS)
    return time.monotonic() - began


def has_reached(source: Connector, moment: float) -> bool:
    status = source.status()
    if status["error"]:
        sys.exit(status["error"])
    return status["state"] == "streaming" and bool(status["complete_until"]) and seconds_of(status["complete_until"]) >= moment


@dataclass(frozen=True)
class Bench:
    stele: servers.Stele
    origin: postgres_server.Database
    second: postgres_server.Database

    @property
    def source(self) -> Connector:
        return Connector(self.stele, "bulk")

    def compare_events(self) -> None:
        found = [
            self.origin.sql(CHECKSUM.format("")),
            self.second.sql(CHECKSUM.format("")),
            query(self.stele.rest, CHECKSUM.format("bulk.")),
        ]
        if not found[0] == found[1] == found[2]:
            sys.exit(f"the copies differ: {found}")

    def peak_memory(self, phase: str) -> str:
        """Reports the peak since the last call."""
        process = Path(f"/proc/{self.stele.process.pid}")
        kibibytes = next(int(line.split()[1]) for line in (process / "status").read_text().splitlines() if line.startswith("VmHWM"))
        (process / "clear_refs").write_text("5")
        return f"| Peak memory, {phase} | {kibibytes / 1024:.0f} MiB | | | under 512 MiB |"

    def copy(self) -> None:
        psql = [str(postgres_program("psql")), "-Xqc"]
        with subprocess.Popen([*psql, "copy events to stdout (format binary)", self.origin.url], stdout=subprocess.PIPE) as reader:
            subprocess.run([*psql, "copy events from stdin (format binary)", self.second.url], stdin=reader.stdout, check=True)

    def snapshot(self, rows: int) -> str:
        self.origin.sql(f"{EVENTS}; insert into events select {EVENT} from generate_series(1, {rows}) n")
        self.origin.sql("vacuum (freeze, analyze) events")
        self.origin.sql("checkpoint")
        self.second.sql(f"{EVENTS} with (autovacuum_enabled = off)")
        theirs, tables = seconds_until(self.copy, lambda: True), [{"from": "events", "key": [{"id": "int64"}]}]
        ours = seconds_until(lambda: deploy(self.stele, "bulk", self.origin.url, tables), lambda: has_reached(self.source, 0))
        self.compare_events()
        return f"| Snapshot of {rows:,} rows | {ours:.2f} s | {theirs:.2f} s | {ours / theirs:.2f} of the time | at most 2 |"

    def write_backlog(self, rows: int, transactions: int) -> float:
        """Writes 50% inserts, 40% updates and 10% deletes, and then the row 0. Returns the time just before that row."""
        self.origin.sql(f"""do $$ begin set synchronous_commit = off; for n in {rows + 1}..{rows + transactions} loop
            if n % 10 < 5 then insert into events select {EVENT};
            elsif n % 10 < 9 then update events set account = n where id = 1 + n::bigint * 7919 % {rows};
            else delete from events where id = n - 5; end if;
            commit; end loop; end $$""")
        written = time.time()
        self.origin.sql("insert into events (id) values (0)")
        return written

    def streaming(self, rows: int, transactions: int) -> str:
        self.source.request("pause")
        self.source.wait_for_state("paused")
        self.origin.sql("create publication peer for table events")
        self.second.sql(f"create subscription peer connection '{self.origin.url}' publication peer with (copy_data = off, enabled = off)")
        written = self.write_backlog(rows, transactions)
        with self.second.connect() as second:
            theirs = transactions / seconds_until(
                lambda: second.execute("alter subscription peer enable"), lambda: second.execute("select from events where id = 0").rowcount
            )
        self.second.sql("drop subscription peer")
        ours = transactions / seconds_until(lambda: self.source.request("resume"), lambda: has_reached(self.source, written))
        self.compare_events()
        return (
            f"| Stream of {transactions:,} transactions | {ours:,.0f}/s | {theirs:,.0f}/s | {ours / theirs:.2f} of the rate | at least 1 |"
        )

    def sustained(self, rows: int, rate: int, seconds: int) -> str:
        """Each transaction updates ten rows, spread over the table."""
        step = rows // ROWS_PER_TRANSACTION
        keys = ", ".join(f":first + {part * step}" for part in range(ROWS_PER_TRANSACTION))
        script = f"\\set first random(1, {step})\nupdate events set account = account + 1 where id in ({keys})"
        options = ["-n", "-f-", "-c16", f"-R{rate / ROWS_PER_TRANSACTION}", f"-T{seconds}", "--random-seed=1", self.origin.url]
        before, lags = self.source.status()["rows"], []
        with ThreadPoolExecutor(1) as pool:
            load = pool.submit(programs.run, postgres_program("pgbench"), *options, stdin=script)
            while not load.done():
                lags.append(self.source.status()["lag_ms"] / 1000)
                time.sleep(0.25)
            load.result()
        ended = time.time()
        drained = seconds_until(lambda: None, lambda: has_reached(self.source, ended))
        if self.origin.sql(CHECKSUM.format("")) != query(self.stele.rest, CHECKSUM.format("bulk.")):
            sys.exit("the copy differs after the load")
        what = f"Stream of {(self.source.status()['rows'] - before) / seconds:,.0f} changed rows/s for {seconds} s"
        lag = f"lag p50 {statistics.median(lags):.2f} s, max {max(lags):.2f} s"
        return f"| {what} | {lag} | | caught up {drained:.2f} s later | keeps up with 10,000/s |"

    def verification(self) -> str:
        took = seconds_until(lambda: self.stele.cli("source", "verify", "bulk", "--dry-run"), lambda: True)
        return f"| `source verify` of that table | {took:.2f} s | | | |"

    def wait_for_totals(self) -> None:
        expected = self.origin.sql(f"{TOTALS.format('')} order by 1")
        count = [{"sum": sum(row["orders"] for row in expected)}]
        with self.second.connect() as second:
            seconds_until(lambda: None, lambda: second.execute("select sum(orders) from totals").fetchall() == count)
        if self.second.sql("table totals order by 1") != expected:
            sys.exit("the exported totals differ from the source's")

    def deploy_totals(self, orders: int) -> None:
        self.origin.sql(f"""create table orders (id bigserial primary key, customer bigint not null, cents bigint);
            insert into orders (customer, cents) select n % {CUSTOMERS}, n % 1000 from generate_series(1, {orders}) n""")
        tables = [{"from": "orders", "key": [{"id": "int64"}], "columns": {"customer": "int64", "cents": "int64"}}]
        deploy(self.stele, "shop", self.origin.url, tables)
        totals = {"name": "shop.totals", "key": {"unique": ["customer"]}, "sql": TOTALS.format("shop.")}
        apply(self.stele, {"derived/totals.yaml": {**totals, "exports": [{"connection": self.second.url}]}})
        Connector(self.stele, "shop.totals.postgres", "export").catch_up()
        self.wait_for_totals()
        self.second.sql(ARRIVALS)

    def delays(self, earlier_orders: int) -> list[float]:
        lists = f"array_agg(orders order by orders) as counts, array_agg({COMMITTED} order by orders) as times"
        arrivals = {row["customer"]: row for row in self.second.sql(f"select customer, {lists} from arrivals group by 1")}
        ranked = f"select id, customer, {COMMITTED} as at, row_number() over (partition by customer order by {COMMITTED}) as n from orders"
        orders = [(row, arrivals[row["customer"]]) for row in self.origin.sql(f"select * from ({ranked}) o where id > {earlier_orders}")]
        return [totals["times"][bisect_left(totals["counts"], order["n"])] - order["at"] for order, totals in orders]

    def latency(self, orders: int, rate: int, seconds: int) -> str:
        self.deploy_totals(orders)
        script = f"\\set customer random(0, {CUSTOMERS - 1})\ninsert into orders (customer, cents) values (:customer, 100)"
        options = ["-n", "-f-", "-Mprepared", "-c16", f"-R{rate}", f"-T{seconds}", "--random-seed=1", self.origin.url]
        subprocess.run([postgres_program("pgbench"), *options], input=script, text=True, check=True, capture_output=True)
        self.wait_for_totals()
        delays = self.delays(orders)
        p50, p99 = statistics.median(delays), statistics.quantiles(delays, n=100)[-1]
        what = f"Commit to exported row, {len(delays) / seconds:,.0f} transactions/s"
        return f"| {what} | p50 {p50:.2f} s, max {max(delays):.2f} s | | p99 {p99:.2f} s | at most 2 s |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", help="an optimised build of stele")
    parser.add_argument("--only", choices=["source", "latency"])
    parser.add_argument("--rows", type=int, default=2_000_000, help="rows of the snapshot")
    parser.add_argument("--transactions", type=int, default=300_000, help="transactions of the backlog")
    parser.add_argument("--changes", type=int, default=10_000, help="changed rows a second of the sustained load")
    parser.add_argument("--orders", type=int, default=100_000, help="orders before the latency is measured")
    parser.add_argument("--rate", type=int, default=1_000, help="transactions a second while it is measured")
    parser.add_argument("--seconds", type=int, default=20, help="the duration of each load")
    parser.add_argument("--cache-bytes", type=int, default=64 << 20, help="Stele's block cache, whose default follows the machine's memory")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        postgres_server.started(*SETTINGS) as origin,
        postgres_server.started(*SETTINGS) as second,
        servers.up(str(Path(options.binary).resolve()), Path(folder), f"--cache-bytes={options.cache_bytes}") as stele,
    ):
        bench = Bench(stele, origin.create_database(), second.create_database())
        print("| Benchmark | Stele | PostgreSQL | Result | Target |\n|---|---|---|---|---|")
        if options.only != "latency":
            print(bench.snapshot(options.rows), flush=True)
            print(bench.peak_memory("snapshot"), flush=True)
            print(bench.streaming(options.rows, options.transactions), flush=True)
            print(bench.peak_memory("backlog"), flush=True)
            print(bench.sustained(options.rows, options.changes, options.seconds), flush=True)
            print(bench.peak_memory("sustained load"), flush=True)
            print(bench.verification(), flush=True)
            print(bench.peak_memory("verification"), flush=True)
            stele.rest.call("DELETE", bench.source.path)
        if options.only != "source":
            print(bench.latency(options.orders, options.rate, options.seconds))


if __name__ == "__main__":
    main()

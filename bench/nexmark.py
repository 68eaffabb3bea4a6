#!/usr/bin/env python3
"""Runs Nexmark on Stele and on Apache Flink, and compares their results and their CPU time. See nexmark.md."""

import argparse
import json
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import duckdb
import psycopg

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from harness import processes
from harness.rest import Rest, RestError, wait_for
from harness.server import Server, free_port
from metrics_servers import tree_cpu_seconds

FILES = Path(__file__).resolve().with_suffix("")
FLINK_VERSION = "2.2.1"
FLINK_TIMEOUT_SECONDS = 600
BATCHES_PER_SECOND = 10
WARM_UP_EVENTS = 50_000
# These cover windows, joins, ranks and aggregates.
WARM_UP_QUERIES = ["q5", "q9", "q15"]
SIDE_ROWS = 10_000
# A smaller difference from the baseline is noise. A ratio rounds it up, because omitting the query would bias the mean.
MIN_CPU_SECONDS = 0.05
COLUMNS = {
    "person": "id bigint, name text, email text, card text, city text, us_state text, ts timestamp, extra text",
    "auction": "id bigint, item text, details text, opening bigint, reserve bigint, ts timestamp, expires timestamp, "
    "seller bigint, category bigint, extra text",
    "bid": "auction bigint, bidder bigint, price bigint, channel text, url text, ts timestamp, extra text",
}
KEYS = {"person": "id", "auction": "id", "bid": "auction, ts"}
STATEFUL = {f"q{n}" for n in (3, 4, 5, 6, 7, 8, 9, 11, 15, 16, 17, 18, 19, 20)}
OMITTED = {"q12": "its windows are in processing time, so its result is not a function of the events"}
FLINK_BASELINE = {"baseline": "select auction from bid where price < 0"}


@dataclass(frozen=True)
class Query:
    title: str
    sql: str


@dataclass(frozen=True)
class Batch:
    """The same events as JSON lines: by table for Stele, and as one stream for Flink."""

    first_event: int
    tables: dict[str, str]
    stream: bytes


@dataclass
class Measurement:
    """Times are in seconds. `jit` is a part of Flink's `cpu`. `paths` counts Stele's runs, and `columns` has the types of its view."""

    cpu: float
    elapsed: float
    jit: float = 0
    paths: Counter[str] = field(default_factory=Counter)
    columns: dict[str, str] = field(default_factory=dict)


def read_queries(file: str) -> dict[str, Query]:
    return {name: Query(title, sql) for name, title, sql in re.findall(r"-- (q\d+): (.+)\n([^;]+);", (FILES / file).read_text())}


def column_names(table: str) -> list[str]:
    return [column.split()[0] for column in COLUMNS[table].split(",")]


def generate(events: int, rate: int) -> list[Batch]:
    batches = []
    with duckdb.connect() as database:
        database.execute(f"create table numbers as from range({events}) t (n)")
        database.execute((FILES / "events.sql").read_text())
        selects = [f"select n, '{table}', to_json(struct_pack({', '.join(column_names(table))})) from {table}" for table in COLUMNS]
        database.execute(" union all ".join(selects) + " order by n")
        while rows := database.fetchmany(max(1, rate // BATCHES_PER_SECOND)):
            tables = {table: lines for table in COLUMNS if (lines := "\n".join(line for _, kind, line in rows if kind == table))}
            batches.append(Batch(rows[0][0], tables, "".join(f'{{"{kind}":{line}}}\n' for _, kind, line in rows).encode()))
    return batches


def paced(batches: list[Batch], rate: int) -> Iterator[Batch]:
    began = time.monotonic()
    for batch in batches:
        time.sleep(max(0, began + batch.first_event / rate - time.monotonic()))
        yield batch


@contextmanager
def scratch() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="nexmark-") as folder:
        yield Path(folder)


def ingest(rest: Rest, table: str, lines: str) -> None:
    answer = json.loads(rest.text("POST", f"/v1/tables/public.{table}/ingest", lines))
    if answer["rows"] != lines.count("\n") + 1:
        raise RestError(f"{table} did not accept all rows: {answer}")


def create_tables(connection: Any) -> None:
    for table, columns in COLUMNS.items():
        connection.execute(f"create table {table} ({columns}, primary key ({KEYS[table]}))")
    connection.execute("create table side (id bigint primary key, note text)")
    connection.execute(f"insert into side select n, n::text from generate_series(0, {SIDE_ROWS - 1}) n")


def export_view(connection: Any, file: Path) -> dict[str, str]:
    """Returns the DuckDB type in which each column is compared."""
    with connection.cursor().copy("copy (select * from answer) to stdout (format csv)") as rows, file.open("wb") as output:
        output.writelines(rows)
    columns = connection.execute("select * from answer limit 0").description
    return {column.name: re.sub(r"numeric.*", "decimal(38, 9)", column.type_display).removesuffix("tz") for column in columns}


def run_paths(rest: Rest, connection: Any) -> Counter[str]:
    """Counts the runs after the first build by path. The run log is written asynchronously."""
    last = rest.get("/v1/derived/public.answer")["status"]["last_run"]["run"]
    wait_for("the run log", lambda: connection.execute("select 1 from system.runs where run = %s", [last]).fetchall())
    query = "select path from system.runs where table_name = 'public.answer' and reason <> 'first build'"
    return Counter(re.sub(r": \d+$", "", path or "whole") for (path,) in connection.execute(query))


def run_stele(binary: Path, query: Query | None, batches: list[Batch], rate: int, folder: Path) -> Measurement:
    """Streams the events into a new server, and writes the view's rows to `folder`/stele.csv."""
    with (
        processes.up(binary, folder, *processes.FREE_PG_PORT) as server,
        psycopg.connect(host="127.0.0.1", port=server.pg_port, user="stele", password=server.rest.token, autocommit=True) as connection,
        ThreadPoolExecutor(len(COLUMNS)) as pool,
    ):
        create_tables(connection)
        if query:
            connection.execute(f"create materialized view answer as {query.sql}")
        began, cpu = time.monotonic(), tree_cpu_seconds(server.pid)
        for batch in paced(batches, rate):
            list(pool.map(partial(ingest, server.rest), batch.tables, batch.tables.values()))
        if query:
            connection.execute("refresh materialized view answer")
        result = Measurement(tree_cpu_seconds(server.pid) - cpu, time.monotonic() - began)
        if query:
            result.columns = export_view(connection, folder / "stele.csv")
            result.paths = run_paths(server.rest, connection)
        return result


def install_flink() -> tuple[Path, Path]:
    """Returns the folders of Flink's libraries and of its JDK's programs, in the cache of the test tools."""
    script = f'source .ci/tools.sh && pip_packages flink apache-flink-libraries=={FLINK_VERSION} >&2 && echo "$tools/flink" && java_17'
    prefix, jdk = subprocess.check_output(["bash", "-c", script], cwd=FILES.parents[1], text=True).splitlines()
    return next(Path(prefix).glob("lib/*/site-packages/pyflink/lib")), Path(jdk)


def flink_schema() -> dict[str, object]:
    """The type of an event, and the statements that give Flink the same tables as Stele."""
    fields = ", ".join(f"{table} row<{columns}>" for table, columns in COLUMNS.items())
    sequence = f"'fields.id.kind' = 'sequence', 'fields.id.start' = '0', 'fields.id.end' = '{SIDE_ROWS - 1}'"
    setup = [
        f"create table ids (id bigint) with ('connector' = 'datagen', 'rows-per-second' = '1000000', {sequence})",
        "create view side as select id, cast(id as string) as note from ids",
    ]
    for table in COLUMNS:
        columns = ", ".join("ts" if name == "ts" else f"e.{table}.{name}" for name in column_names(table))
        setup.append(f"create view {table} as select {columns} from events e where e.{table}.ts is not null")
    return {"type": f"row<{fields}>".replace(" text", " string").replace(" timestamp", " timestamp(3)"), "setup": setup}


def jit_cpu_seconds(pid: int) -> float:
    ticks = 0
    for file in Path(f"/proc/{pid}/task").glob("*/stat"):
        with suppress(FileNotFoundError, ProcessLookupError):
            name, values = file.read_text().rsplit(")", 1)
            ticks += sum(map(int, values.split()[11:13])) if "CompilerThre" in name else 0
    return ticks / os.sysconf("SC_CLK_TCK")


class Flink:
    """A session cluster of a JobManager and a TaskManager, and a client that plans the jobs. `stack` ends the processes."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack, self.folder, port = stack, stack.enter_context(scratch()), free_port()
        libraries, self.jdk = install_flink()
        self.rest, self.classpath = Rest(f"127.0.0.1:{port}"), f"{libraries}/*:{self.folder}"
        subprocess.run([self.jdk / "javac", "-proc:none", "-cp", self.classpath, "-d", self.folder, FILES / "Client.java"], check=True)
        settings = f"rest.port: {port}\njobmanager.rpc.port: {free_port()}\nexecution.checkpointing.dir: {self.folder.as_uri()}/state\n"
        (self.folder / "config.yaml").write_text((FILES / "config.yaml").read_text() + settings)
        self.listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.listener.settimeout(FLINK_TIMEOUT_SECONDS)
        self.port = self.listener.getsockname()[1]
        # Only the TaskManager processes events, so the optimizing compiler would not pay off in the other two.
        quick, runtime, config = "-XX:TieredStopAtLevel=1", "org.apache.flink.runtime", f"--configDir={self.folder}"
        self.client = self.java("client", quick, "Client", str(self.port))
        self.requests = stack.enter_context(stack.enter_context(self.listener.accept()[0]).makefile("rw"))
        self.servers = [self.java("jobmanager", quick, f"{runtime}.entrypoint.StandaloneSessionClusterEntrypoint", config)]
        self.wait(self.servers[0], lambda: self.rest.get("/overview"))
        self.servers.append(self.java("taskmanager", "-Xms2g", f"{runtime}.taskexecutor.TaskManagerRunner", config))
        self.wait(self.servers[1], lambda: self.rest.get("/overview")["slots-total"])

    def java(self, name: str, *arguments: str) -> Server:
        opens = [f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "net", "nio", "time", "util")]
        # A compiler thread that exits would take its CPU time out of `jit_cpu_seconds`.
        options = ["-Xmx2g", "-XX:+UseParallelGC", "-XX:-UseDynamicNumberOfCompilerThreads", f"-Djava.io.tmpdir={self.folder}"]
        command = [str(self.jdk / "java"), *opens, *options, "-cp", self.classpath, *arguments]
        variables = {"FLINK_CONF_DIR": str(self.folder)}
        return self.stack.enter_context(Server(command, self.folder / f"{name}.log", variables=variables, cwd=self.folder))

    @staticmethod
    def wait(server: Server, condition: Callable[[], object]) -> None:
        wait_for("Flink", lambda: not server.is_running() or condition(), FLINK_TIMEOUT_SECONDS)
        if not server.is_running():
            raise RuntimeError(f"Flink has exited:\n{server.output()}")

    def tasks_are(self, job: str, *states: str) -> bool:
        status = next(status for status in self.rest.get("/jobs/overview")["jobs"] if status["jid"] == job)
        if status["state"] == "FAILED":
            raise RuntimeError(f"a Flink job has failed: {self.rest.get(f'/jobs/{job}/exceptions')}")
        return bool(0 < status["tasks"]["total"] == sum(status["tasks"][state] for state in states))

    def has_ended(self, job: str) -> bool:
        return self.rest.get(f"/jobs/{job}/status")["status"] != "RUNNING" and self.tasks_are(job, "finished")

    def total(self, seconds: Callable[[int], float]) -> float:
        return sum(seconds(server.pid) for server in self.servers)

    def run(self, queries: dict[str, str], batches: list[Batch], rate: int, folder: Path) -> Measurement:
        """Streams the events into a new job, which writes each query's changelog to `folder`/name."""
        sinks = [{"sql": sql, "output": (folder / name).as_uri()} for name, sql in queries.items()]
        print(json.dumps({"port": self.port, "queries": sinks, **flink_schema()}), file=self.requests, flush=True)
        job = self.requests.readline().strip()
        self.wait(self.client, lambda: job and self.tasks_are(job, "running", "finished"))
        with self.listener.accept()[0] as source:
            began, cpu, jit = time.monotonic(), self.total(tree_cpu_seconds), self.total(jit_cpu_seconds)
            for batch in paced(batches, rate):
                source.sendall(batch.stream)
        self.wait(self.servers[1], lambda: self.has_ended(job))
        return Measurement(self.total(tree_cpu_seconds) - cpu, time.monotonic() - began, self.total(jit_cpu_seconds) - jit)


def compare(columns: dict[str, str], view: Path, changelog: Path) -> tuple[int, int]:
    """Returns the number of Stele's rows, and the size of their multiset difference from the sum of Flink's changelog."""
    # Flink's values are read as text, because DuckDB would convert a JSON number to a decimal through a float.
    names, row = ", ".join(columns), f"struct({', '.join(f'{name} text' for name in columns)})"
    with duckdb.connect() as database:
        database.execute(f"create table weighted ({', '.join(f'{name} {kind}' for name, kind in columns.items())})")
        if view.stat().st_size:
            database.execute(f"copy weighted from '{view}' (auto_detect false, header false, allow_quoted_nulls false)")
        [(rows,)] = database.execute("select count(*) from weighted").fetchall()
        database.execute("alter table weighted add column weight bigint default 1")
        if any(changelog.glob("part-*")):
            database.execute(f"""insert into weighted select unnest(coalesce(after, before)), if(op = 'd', 1, -1)
                from read_ndjson('{changelog}/part-*', columns = {{before: '{row}', after: '{row}', op: 'text'}})""")
        wrong = database.execute(f"select sum(weight), {names} from weighted group by all having sum(weight) <> 0").fetchall()
    for surplus, *values in wrong[:5]:
        print(f"{changelog.name}: only in {'Stele' if surplus > 0 else 'Flink'}: {values}", file=sys.stderr)
    return rows, sum(abs(surplus) for surplus, *_ in wrong)


class Report:
    """Prints the Markdown table row by row. `stele` and `flink` are the baselines."""

    def __init__(self, stele: Measurement, flink: Measurement) -> None:
        self.stele, self.flink = stele, flink
        self.ratios: dict[str, dict[str, float | None]] = {"Flink": {}, "Flink without JIT": {}}
        print("| Query | Rows | Equal | Stele, CPU s | Flink, CPU s | Without JIT | Stele ÷ Flink | Without JIT ", end="")
        print("| Elapsed s, Stele / Flink | Stele's runs |\n|---|---:|---" + "|---:" * 6 + "|---|")
        print(f"| Ingest (subtracted below) | | | {stele.cpu:.2f} | {flink.cpu:.2f} | {flink.cpu - flink.jit:.2f} | | ", end="")
        print(f"| {stele.elapsed:.1f} / {flink.elapsed:.1f} | |", flush=True)

    def add(self, name: str, title: str, stele: Measurement, flink: Measurement, rows: int, wrong: int) -> None:
        own, peer = stele.cpu - self.stele.cpu, flink.cpu - self.flink.cpu
        peers = [peer, peer - (flink.jit - self.flink.jit)]
        cells = [f"{name} {title}", f"{rows:,}", f"**no**: {wrong:,} rows" if wrong else "yes", *(f"{cpu:.2f}" for cpu in (own, *peers))]
        for ratios, cpu in zip(self.ratios.values(), peers, strict=True):
            ratios[name] = None if wrong else max(own, MIN_CPU_SECONDS) / max(cpu, MIN_CPU_SECONDS)
            cells.append(f"{ratios[name]:.2f}" if ratios[name] else "–")
        paths = "; ".join(f"{count} {path}" for path, count in sorted(stele.paths.items()))
        print(f"| {' | '.join(cells)} | {stele.elapsed:.1f} / {flink.elapsed:.1f} | {paths} |", flush=True)

    def summarize(self, names: list[str]) -> None:
        print()
        stateful = [name for name in names if name in STATEFUL]
        for peer, ratios in self.ratios.items():
            if known := [ratio for name in stateful if (ratio := ratios.get(name))]:
                mean = statistics.geometric_mean(known)
                print(f"- Stele ÷ {peer}, geometric mean over {len(known)} of {len(stateful)} stateful queries: **{mean:.2f}**")
        for name, reason in OMITTED.items():
            print(f"- {name} is not run: {reason}.")


def parse_options(names: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--events", type=int, default=500_000, help="for each query")
    parser.add_argument("--rate", type=int, default=80_000, help="events/s")
    parser.add_argument("--queries", nargs="+", choices=names, default=names, metavar="QUERY", help="such as q3 q9")
    options = parser.parse_args()
    if min(options.events, options.rate) < 1:
        parser.error("--events and --rate must be positive")
    return options


def main() -> bool:
    queries = read_queries("queries.sql")
    options, dialect = parse_options(list(queries)), queries | read_queries("flink.sql")
    batches, rate, passed = generate(options.events, options.rate), options.rate, True
    print(f"{options.events:,} events at {rate:,} events/s, {len(os.sched_getaffinity(0))} cores, Flink {FLINK_VERSION}\n")
    with ExitStack() as stack:
        flink = Flink(stack)
        with scratch() as folder:
            warm_up = [batch for batch in batches if batch.first_event < WARM_UP_EVENTS]
            flink.run({name: dialect[name].sql for name in WARM_UP_QUERIES}, warm_up, rate, folder)
            flink.run(FLINK_BASELINE, batches, rate, folder)
            report = Report(run_stele(options.binary, None, batches, rate, folder), flink.run(FLINK_BASELINE, batches, rate, folder))
        for name in options.queries:
            with scratch() as folder:
                try:
                    own = run_stele(options.binary, queries[name], batches, rate, folder)
                except (psycopg.Error, RestError) as error:
                    print(f"| {name} {queries[name].title} | | **failed** | | | | | | | {' '.join(str(error).split())} |")
                    passed = False
                    continue
                peer = flink.run({name: dialect[name].sql}, batches, rate, folder)
                rows, wrong = compare(own.columns, folder / "stele.csv", folder / name)
                report.add(name, queries[name].title, own, peer, rows, wrong)
                passed &= not wrong
        report.summarize(options.queries)
    return passed


if __name__ == "__main__":
    sys.exit(not main())

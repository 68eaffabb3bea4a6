"""The benchmarks that have their own programs: the storage engine beside RocksDB, metrics tables, Cassandra and steady ingest."""

import os
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from tpch.stele import run_command

from .run import Run

BENCH = Path(__file__).resolve().parents[1]
ENGINE_ROWS_AT_SCALE_1 = 600_000


def engine(run: Run) -> None:
    if run.engine_bench is None:
        run.fail("the part `engine` needs --engine-bench: build it with `cargo build --release -p bench --features peers`")
        return
    sizes = [f"--rows={max(int(ENGINE_ROWS_AT_SCALE_1 * run.scale), 10_000)}", f"--rounds={run.rounds}"]
    with run.scratch() as folder:
        output = run_command([run.engine_bench, "compare", "--workloads=uncached", "--engines=stele,rocksdb", *sizes, "--dir", folder])
    print(f"\n### Storage engine\n\n{output}")
    if ratio := re.search(r"uncached point reads \| rocksdb \|[^|]*\| ([\d.]+)", output, re.IGNORECASE):
        run.at_least("uncached row reads of the engine: rate ÷ RocksDB", float(ratio[1]), 0.8)
    else:
        run.fail(f"{run.engine_bench} has measured no RocksDB: build it with `--features peers`")


def delegate(run: Run, title: str, command: Sequence[str | Path], variables: Mapping[str, str] | None = None) -> None:
    """The program prints its own figures."""
    print(f"\n### {title}\n", flush=True)
    if code := subprocess.run(command, cwd=BENCH.parent, env={**os.environ, **(variables or {})}, check=False).returncode:
        run.fail(f"{title}: `{' '.join(map(str, command))}` exited with {code}")


def metrics(run: Run) -> None:
    delegate(run, "Metrics tables", [sys.executable, BENCH / "metrics.py", run.binary, "--shuffled"])


def cassandra(run: Run) -> None:
    sizes = [f"rounds={run.rounds}", f"rows={int(500_000 * run.scale)}", f"reads={int(15_000 * run.scale)}"]
    delegate(run, "Cassandra", [BENCH / "cassandra/run.sh", run.binary, *sizes])


def ingest(run: Run) -> None:
    test = ["cargo", "test", "--workspace", "--test", "load", "ingest_at_store_latency", "--", "--ignored", "--nocapture"]
    variables = {"STELE_TEST_BINARY": str(run.binary), "STELE_LOAD_SECONDS": str(max(int(600 * run.scale), 30))}
    delegate(run, "Ingest at object store latency", test, variables)

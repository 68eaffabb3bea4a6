#!/usr/bin/env python3
"""Compares the rows of a dbt project on DuckDB with those of its import into Stele.

Run it with a Python that has dbt-duckdb. The project's folder must hold a profiles.yml, and its packages must be
installed. The exit code is 0 if at least 98% of the deterministic models are equal.
"""

import argparse
import collections
import contextlib
import datetime
import decimal
import json
import math
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import duckdb

REQUIRED_SHARE = 0.98
# DuckDB's FLOAT has about seven digits, and Stele stores it as float64.
FLOAT_TOLERANCE = 1e-6
NONDETERMINISTIC = re.compile(
    r"\b(current_timestamp|current_date|(now|today|random|uuid|gen_random_uuid|get_current_timestamp)\s*\()",
    re.IGNORECASE,
)
COMMENT = re.compile(r"--[^\n]*|/\*.*?\*/", re.DOTALL)

Row = tuple[Any, ...]
# A cause that is shared by similar failures, and the details of one failure.
Failure = tuple[str, str]


def build(project: Path) -> None:
    """Builds the project, and leaves a full-refresh manifest and a catalog in target/."""
    environment = {
        **os.environ,
        "DO_NOT_TRACK": "1",
        "DBT_SEND_ANONYMOUS_USAGE_STATS": "false",
    }
    dbt = str(Path(sys.executable).with_name("dbt"))
    # Seeds come first, because sources may name them without depending on them.
    steps = [
        "seed --full-refresh",
        "run --full-refresh",
        "snapshot",
        "docs generate --no-compile",
        "compile --full-refresh",
    ]
    for step in steps:
        command = [dbt, "--quiet", *step.split(), "--profiles-dir", "."]
        code = subprocess.run(
            command, cwd=project, env=environment, check=False
        ).returncode
        print(f"dbt {step}: exit code {code}", flush=True)


class Stele:
    """The command line client of one server."""

    def __init__(self, binary: Path, url: str, timeout: float) -> None:
        self.binary, self.url, self.timeout = binary, url, timeout

    def run(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        command, environment = (
            [self.binary, *arguments],
            {**os.environ, "STELE_URL": self.url},
        )
        try:
            return subprocess.run(
                command,
                env=environment,
                capture_output=True,
                text=True,
                timeout=self.timeout,
                check=False,
            )
        except subprocess.TimeoutExpired:
            return subprocess.CompletedProcess(command, 1, "", "timed out")

    def tables(self, *arguments: str | Path) -> list[dict[str, Any]]:
        done = self.run(*arguments, "--json")
        if not done.stdout:
            sys.exit(f"stele {arguments[0]} {arguments[1]} failed: {done.stderr}")
        return json.loads(done.stdout)["tables"]


@contextlib.contextmanager
def server(binary: Path, work: Path, timeout: float) -> Iterator[Stele]:
    """Runs `stele up` on a free loopback port."""
    log = work / "up.log"
    with log.open("w") as output:
        command = [
            binary,
            "up",
            "--dir",
            work / "data",
            "--listen",
            "127.0.0.1:0",
            "--workers",
            "2",
        ]
        process = subprocess.Popen(command, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + 120
        while time.monotonic() < deadline and process.poll() is None:
            if address := re.search(
                r"^listening on (\S+)$", log.read_text(), re.MULTILINE
            ):
                stele = Stele(binary, f"http://{address[1]}", timeout)
                if stele.run("table", "list").returncode == 0:
                    yield stele
                    return
            time.sleep(0.2)
        sys.exit(f"stele up did not start:\n{log.read_text()}")
    finally:
        process.kill()
        process.wait()


def quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def load_sources(
    stele: Stele,
    database: Any,
    manifest: dict[str, Any],
    names: dict[str, str],
    work: Path,
) -> None:
    """Copies each source that is not a seed or a model, through a Parquet file."""
    loaded = {names.get(node) for node in manifest["nodes"]}
    for source_id, source in manifest["sources"].items():
        table = names[source_id]
        if table in loaded:
            continue
        loaded.add(table)
        try:
            rows = database.sql(f"select * from {source['relation_name']}")
        except duckdb.CatalogException:
            continue
        file = work / f"{table}.parquet"
        rows.project(
            ", ".join(
                f"{quote(name)} as {quote(name.lower())}" for name in rows.columns
            )
        ).write_parquet(str(file))
        declaration = work / "project" / "sources" / f"{table}.yaml"
        number = (
            re.search(
                r"^key:\n- (row_number_*):", declaration.read_text(), re.MULTILINE
            )
            if declaration.exists()
            else None
        )
        numbering = (
            ["--number", number[1]] if number and number[1] not in rows.columns else []
        )
        done = stele.run("ingest", table, file, "--create", *numbering)
        if done.returncode != 0:
            print(f"cannot load {table}: {done.stderr.strip()}")


def normalize(value: Any, ty: str = "") -> Any:
    """A value of either system in a comparable form. `ty` is the type of a Stele column."""
    if isinstance(value, str) and ty in ("timestamp", "date"):
        value = datetime.datetime.fromisoformat(value)
    if isinstance(value, str) and (ty == "float64" or ty.startswith("decimal")):
        value = decimal.Decimal(value)
    if isinstance(value, datetime.datetime):
        return (
            value.astimezone(datetime.UTC).replace(tzinfo=None)
            if value.tzinfo
            else value
        ).isoformat()
    if isinstance(value, datetime.date):
        return f"{value.isoformat()}T00:00:00"
    if value is None or isinstance(value, (int, float, decimal.Decimal, str)):
        return value
    return (
        json.dumps(value, default=str, sort_keys=True)
        if isinstance(value, (list, dict))
        else str(value)
    )


def is_number(value: Any) -> bool:
    return isinstance(value, (int, float, decimal.Decimal))


def is_equal(expected: Any, actual: Any) -> bool:
    if isinstance(expected, float) and is_number(actual):
        both_nan = math.isnan(expected) and math.isnan(actual)
        return both_nan or math.isclose(
            expected, actual, rel_tol=FLOAT_TOLERANCE, abs_tol=1e-9
        )
    return bool(expected == actual)


def sort_key(row: Row, floats: set[int]) -> tuple[list[str], list[float]]:
    """Sorts by the exact columns first, so that rounding errors rarely change the order."""
    exact = [
        str(decimal.Decimal(v).normalize()) if is_number(v) else repr(v)
        for i, v in enumerate(row)
        if i not in floats
    ]
    return exact, [
        float(f"{row[i]:.5e}") if is_number(row[i]) else -math.inf
        for i in sorted(floats)
    ]


def compare(
    stele: Stele, table: str, columns: list[str], expected: list[Row]
) -> Failure | None:
    done = stele.run(
        "sql",
        "--sql-version",
        "2",
        "--format",
        "json",
        "select * from " + ".".join(map(quote, table.split("."))),
    )
    if done.returncode != 0:
        return failure("query", done.stderr)
    result = json.loads(done.stdout, parse_float=decimal.Decimal)
    found = {
        column["name"].lower(): (index, column["type"])
        for index, column in enumerate(result["columns"])
    }
    if set(found) != set(columns):
        return "different columns", str(sorted(set(found) ^ set(columns)))
    actual = [
        tuple(normalize(row[found[name][0]], found[name][1]) for name in columns)
        for row in result["rows"]
    ]
    if len(actual) != len(expected):
        return (
            "different row count",
            f"dbt has {len(expected)}, Stele has {len(actual)}",
        )
    floats = {
        index
        for row in expected
        for index, value in enumerate(row)
        if isinstance(value, float)
    }
    for pair in zip(
        *(
            sorted(rows, key=lambda row: sort_key(row, floats))
            for rows in (expected, actual)
        ),
        strict=True,
    ):
        for name, theirs, ours in zip(columns, *pair, strict=True):
            if not is_equal(theirs, ours):
                return (
                    "different values",
                    f"{name}: dbt has {theirs!r}, Stele has {ours!r}",
                )
    return None


def failure(stage: str, message: str) -> Failure:
    message = " ".join(message.split())
    return f"{stage}: " + re.sub(r"'[^']*'|\"[^\"]*\"|\w+\.\w+|\d+", "_", message)[
        :100
    ], message[:400]


def deploy(
    stele: Stele,
    database: Any,
    manifest: dict[str, Any],
    names: dict[str, str],
    work: Path,
) -> dict[str, Failure]:
    """Loads and builds the imported project. Returns why tables are not built."""
    project = work / "project"
    # The first apply creates the declared sources. The second one also sees those that `--create` inferred.
    stele.run("derived", "apply", "--yes", project)
    load_sources(stele, database, manifest, names, work)
    applied = stele.run("derived", "apply", "--yes", project)
    (work / "apply.log").write_text(applied.stdout + applied.stderr)
    if applied.returncode != 0:
        print(f"apply failed: {applied.stderr[:2000]}")
    failures = {}
    for table in stele.tables("derived", "validate", project):
        if table.get("problem"):
            failures[table["name"]] = failure("compile", table["problem"]["message"])
        elif table["state"] != "valid":
            failures[table["name"]] = (
                "an input does not compile",
                json.dumps(table)[:300],
            )
    deadline = time.monotonic() + stele.timeout
    while (
        not all(table["settled"] for table in stele.tables("derived", "status"))
        and time.monotonic() < deadline
    ):
        time.sleep(3)
    stele.run("derived", "status", "--wait")
    for table in stele.tables("derived", "status"):
        if table["failures"]:
            first = table["failures"][0]
            failures[table["table"]] = failure(
                "run", first.get("error") or json.dumps(first)
            )
        elif table["state"] != "fresh":
            failures[table["table"]] = (
                f"not built: {table['state']}",
                json.dumps(table["waits"])[:300],
            )
    return failures


def nondeterministic(nodes: dict[str, Any]) -> set[str]:
    """The nodes that read the clock or random numbers, and those downstream of them."""
    found = {
        key
        for key, node in nodes.items()
        if NONDETERMINISTIC.search(COMMENT.sub("", node.get("compiled_code") or ""))
    }
    while (
        more := {
            key
            for key, node in nodes.items()
            if found & set(node["depends_on"].get("nodes", []))
        }
        - found
    ):
        found |= more
    return found


def check(stele: Stele, database: Any, manifest: dict[str, Any], work: Path) -> bool:
    names = json.loads((work / "project" / "dbt-names.json").read_text())
    failures = deploy(stele, database, manifest, names, work)
    unstable = nondeterministic(manifest["nodes"])
    counts: collections.Counter[str] = collections.Counter()
    causes = collections.defaultdict(list)
    for node_id, node in manifest["nodes"].items():
        if (
            node["resource_type"] != "model"
            or node["config"]["materialized"] == "ephemeral"
        ):
            continue
        try:
            result = database.sql(f"select * from {node['relation_name']}")
            columns, rows = (
                [name.lower() for name in result.columns],
                [tuple(map(normalize, row)) for row in result.fetchall()],
            )
        except duckdb.Error:
            counts["not built by dbt"] += 1
            continue
        table = names[node_id]
        problem = failures.pop(table, None) or compare(stele, table, columns, rows)
        # A nondeterministic model must build too.
        if (
            problem
            and node_id in unstable
            and problem[0] in ("different values", "different row count")
        ):
            counts["nondeterministic and different"] += 1
        elif problem:
            counts["failed"] += 1
            causes[problem[0]].append(f"{table}: {problem[1]}")
        else:
            counts["equal"] += 1
            counts["equal but empty"] += not rows
    for table, (cause, detail) in failures.items():
        causes[f"(not compared) {cause}"].append(f"{table}: {detail}")
    for cause, details in sorted(causes.items(), key=lambda item: -len(item[1])):
        print(f"\n{len(details)} x {cause}", *details, sep="\n    ")
    total = counts["equal"] + counts["failed"]
    share = counts["equal"] / max(total, 1)
    print(
        f"\n{counts['equal']} of {total} models are equal ({share:.1%}): {dict(counts)}"
    )
    return share >= REQUIRED_SHARE


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the stele binary")
    parser.add_argument("project", type=Path, help="the dbt project's folder")
    parser.add_argument(
        "--rebuild",
        action="store_true",
        help="run dbt even if target/catalog.json exists",
    )
    parser.add_argument(
        "--with-tests", action="store_true", help="also import dbt's data tests"
    )
    parser.add_argument(
        "--work",
        type=Path,
        help="a new folder in which to keep the imported project and the logs",
    )
    parser.add_argument(
        "--timeout",
        type=float,
        default=1800,
        help="the time limit of each step, in seconds",
    )
    args = parser.parse_args()
    binary, project = args.binary.resolve(), args.project.resolve()
    if args.rebuild or not (project / "target" / "catalog.json").exists():
        build(project)
    files = list(project.glob("*.duckdb"))
    if len(files) != 1:
        sys.exit(f"expected one .duckdb file in {project}, found {len(files)}")
    database = duckdb.connect(str(files[0]), read_only=True)
    database.execute("set TimeZone = 'UTC'")
    manifest = project / "target" / "manifest.json"
    with tempfile.TemporaryDirectory() as temporary:
        work = (args.work or Path(temporary)).resolve()
        options = ["--float-division"] + ([] if args.with_tests else ["--skip-tests"])
        subprocess.run(
            [binary, "import", "dbt", manifest, "--out", work / "project", *options],
            check=True,
        )
        with server(binary, work, args.timeout) as stele:
            return (
                0
                if check(stele, database, json.loads(manifest.read_text()), work)
                else 1
            )


if __name__ == "__main__":
    sys.exit(main())

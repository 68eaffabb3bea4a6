"""Compares Stele with PostgreSQL on the queries of PostgreSQL's regression files. Exits with 1 if an answer differs."""

import argparse
import fcntl
import json
import os
import pickle
import re
import shutil
import subprocess
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import processes
from harness.server import environment
from regress_record import SETUP, Case, Table, prepare, record
from wire import Connection, Rejection, Result, difference, message_kind, reference

RELATIONAL = [
    *["join", "subselect", "aggregates", "window", "union", "with", "case", "groupingsets", "limit"],
    *["select", "select_distinct", "select_distinct_on", "select_having", "select_implicit"],
]
ANSWERED = ["equal", "unspecified", "documented", "different", "refused"]
OUTCOMES = [*ANSWERED, "same SQLSTATE", "other SQLSTATE", "only Stele accepts", "out of scope"]
SETTLED = ["equal", "same SQLSTATE"]
# A phrase of sql-deviations.md, and the queries whose difference it explains. Reversing the tables does not reveal these ties.
DOCUMENTED = {
    "Rows with equal sort keys": r"from datetimes\s+window w as \(order by \w+ desc range|order by coalesce\(a,0\)\+coalesce\(b,0\)",
    "the rows of a set-returning function": r"unique2, generate_series\(1,10\)",
    "A computed decimal as text": r"select 4,5,6\.0 where",
    "An array of several dimensions": r"percentile_disc\(array\[\[",
    "Two aliases of one expression": r"group by alias1, rollup\(alias2\)",
}


@dataclass(frozen=True)
class Finding:
    outcome: str
    group: str = ""
    detail: str = ""


def judge(case: Case, found: Result) -> Finding:
    expected = case.expected
    if isinstance(expected, Rejection):
        if not isinstance(found, Rejection):
            return Finding("only Stele accepts", f"{expected.sqlstate} {message_kind(expected)}", f"Stele: {found.rows[:3]}")
        outcome = "same SQLSTATE" if expected.sqlstate == found.sqlstate else "other SQLSTATE"
        return Finding(outcome, f"{found.sqlstate} for {expected.sqlstate}", f"PostgreSQL: {expected.message}; Stele: {found.message}")
    if isinstance(found, Rejection):
        return Finding("refused", message_kind(found), f"{found.sqlstate} {found.message}")
    detail = difference(expected, found, case.has_fixed_order)
    if detail is None:
        return Finding("equal")
    if len(expected.rows) == len(found.rows):
        if not case.has_fixed_rows:
            return Finding("unspecified", "", detail)
        if phrase := next((phrase for phrase, pattern in DOCUMENTED.items() if re.search(pattern, case.sql)), None):
            return Finding("documented", phrase, detail)
    return Finding("different", "", detail)


def recordings(folder: Path, cache: Path, names: list[str]) -> dict[str, tuple[list[Case], dict[str, Table]]]:
    if missing := [name for name in names if not (cache / f"{name}.pickle").exists()]:
        with reference() as postgres:
            prepare(postgres, folder, SETUP)
            for name in missing:
                print(f"recording {name}", file=sys.stderr)
                (cache / f"{name}.pickle").write_bytes(pickle.dumps(record(postgres, folder, name)))
    return {name: pickle.loads((cache / f"{name}.pickle").read_bytes()) for name in names}


@contextmanager
def serving(binary: Path, folder: Path, seconds: int) -> Iterator[tuple[processes.Process, Connection]]:
    with processes.up(binary, folder, "--runs=false", *processes.FREE_PG_PORT) as process:
        process.rest.wait_for_tablets()
        with closing(Connection("127.0.0.1", process.pg_port, seconds=seconds)) as connection:
            yield process, connection


def mirror(binary: Path, folder: Path, tables: dict[str, Table]) -> dict[str, str]:
    """Adds tables to a data folder. A view hides the key of each. Returns the error of each dataset's load, which is mostly empty."""
    index = folder / "loaded.json"
    if not index.exists():
        shutil.rmtree(folder, ignore_errors=True)
        (folder / "project" / "derived").mkdir(parents=True)
    loaded: dict[str, str] = json.loads(index.read_text()) if index.exists() else {}
    if missing := {dataset: table for dataset, table in tables.items() if dataset not in loaded}:
        print(f"loading {len(missing)} tables", file=sys.stderr)
        index.unlink(missing_ok=True)
        with serving(binary, folder, 300) as (process, stele):
            for dataset, table in missing.items():
                stored = {f"c{at}": kind for at, (_, kind, _) in enumerate(table.columns)}
                process.rest.post("/v1/tables", {"name": f"raw.{dataset}", "key": [{"n": "int64"}], "columns": stored})
                copied = stele.run(f"copy raw.{dataset} (n, {', '.join(stored)}) from stdin", table.data)
                loaded[dataset] = copied.message if isinstance(copied, Rejection) else ""
                items = [f"c{at}{f'::{cast}' if cast else ''} as {name}" for at, (name, _, cast) in enumerate(table.columns)]
                view = {"name": f"{dataset}.{table.name}", "kind": "view", "sql": f"select {', '.join(items)} from raw.{dataset}"}
                (folder / "project" / "derived" / f"{dataset}.yaml").write_text(json.dumps(view))
            variables = environment() | {"STELE_URL": f"http://{process.address}"}
            subprocess.run([binary, "derived", "apply", "--yes", folder / "project"], env=variables, check=True, stdout=subprocess.DEVNULL)
            process.stop()
    index.write_text(json.dumps(loaded))
    return loaded


def report(findings: list[tuple[str, Case, Finding]]) -> str:
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    groups: dict[tuple[str, str], list[str]] = defaultdict(list)
    for name, case, finding in findings:
        counts[name][finding.outcome] += 1
        text = f"{name}:{case.line}: {' '.join(case.sql.split())}\n    -> {' '.join(finding.detail.split())[:400]}"
        groups[finding.outcome, finding.group].append(text)
    total = counts["total"] = sum(counts.values(), Counter())
    lines = [" " * 20 + "  ".join(OUTCOMES)]
    lines += [f"{name:20}" + "  ".join(f"{count[outcome]:{len(outcome)}}" for outcome in OUTCOMES) for name, count in counts.items()]
    answered, rejected = sum(total[outcome] for outcome in ANSWERED), total["same SQLSTATE"] + total["other SQLSTATE"]
    lines += ["", f"Refused: {total['refused'] / max(answered, 1):.1%} of the {answered} queries in scope that PostgreSQL answers"]
    lines += [f"Same SQLSTATE: {total['same SQLSTATE'] / max(rejected, 1):.1%} of the {rejected} queries that both reject"]
    for (outcome, group), texts in sorted(groups.items(), key=lambda item: (OUTCOMES.index(item[0][0]), -len(item[1]), item[0])):
        if outcome not in SETTLED:
            listed = [" ".join(text.partition(": ")[0] for text in texts)] if outcome == "out of scope" else texts
            lines += ["", f"## {outcome} ({len(texts)}) {group}", *listed]
    return "\n".join(lines)


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="src/test/regress of PostgreSQL's source")
    parser.add_argument("files", nargs="*", default=RELATIONAL, help="names without .sql (default: the files on relational SQL)")
    parser.add_argument("--stele", type=Path, default=os.environ.get("STELE", "target/debug/stele"), help="the binary (default: $STELE)")
    parser.add_argument("--cache", type=Path, help="keeps PostgreSQL's answers and Stele's tables (default: FOLDER/stele-cache)")
    parser.add_argument("--unsettled", type=Path, metavar="REPORT", help="run only the queries that an earlier report lists")
    parser.add_argument("--rejected", action="store_true", help="run only the queries that PostgreSQL rejects")
    parser.add_argument("--match", default="", metavar="REGEX", help="run only the queries whose 'file:line: text' matches")
    parser.add_argument("--timeout", type=int, default=10, metavar="SECONDS", help="a slower query counts as refused (default: 10)")
    return parser.parse_intermixed_args()


def selected(cases: dict[str, list[Case]], options: argparse.Namespace) -> Iterator[tuple[str, Case]]:
    listed = set(re.findall(r"(?m)^(\w+:\d+): ", options.unsettled.read_text())) if options.unsettled else None
    for name, case in ((file, query) for file in cases for query in cases[file]):
        is_wanted = (listed is None or f"{name}:{case.line}" in listed) and (not options.rejected or isinstance(case.expected, Rejection))
        if is_wanted and re.search(options.match, f"{name}:{case.line}: {case.sql}", re.IGNORECASE | re.DOTALL):
            yield name, case


def run(stele: Connection, case: Case, load_errors: dict[str, str]) -> Finding:
    if case.out_of_scope or any(load_errors[dataset] for dataset in case.datasets):
        return Finding("out of scope", case.out_of_scope or "tables that Stele cannot hold")
    stele.must(f"set search_path = {', '.join([*case.datasets, 'public'])}")
    return judge(case, stele.run(case.sql))


def main() -> int:
    options = arguments()
    binary, cache = options.stele.resolve(), (options.cache or options.folder / "stele-cache").resolve()
    cache.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as copy:
        with (cache / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            recorded = recordings(options.folder, cache, options.files)
            load_errors = mirror(binary, cache / "stele", {key: table for _, tables in recorded.values() for key, table in tables.items()})
            shutil.copytree(cache / "stele" / "data", Path(copy) / "data")
        with serving(binary, Path(copy), options.timeout) as (_, stele):
            cases = selected({name: cases for name, (cases, _) in recorded.items()}, options)
            findings = [(name, case, run(stele, case, load_errors)) for name, case in cases]
    print(report(findings))
    return int(any(finding.outcome == "different" for _, _, finding in findings))


if __name__ == "__main__":
    sys.exit(main())

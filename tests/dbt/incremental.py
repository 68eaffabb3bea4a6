#!/usr/bin/env python3
"""Reports the share of a dbt project's stored models that Stele maintains by deltas.

The project must have been built, as by compare.py, and must take its data from seeds. The script imports and deploys it. It then removes
the last row of each seed and puts it back, with deltas forced although the tables are small. After each change, every table must equal
its recomputation. The exit code is 0 if they do, and at least 90% of the models are incremental.
"""

import argparse
import collections
import csv
import json
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from harness import derived, processes
from harness.rest import Rest
from harness.server import environment

REQUIRED_SHARE = 0.9
TIMEOUT_SECONDS = 3600


def without_last_row(text: str) -> str:
    lines = text.splitlines(keepends=True)
    reader = csv.reader(lines)
    # A quoted value may span lines.
    ends = [reader.line_num for row in reader if row]
    return "".join(lines[: ends[-2]]) if len(ends) > 2 else text


def deploy(rest: Rest, files: dict[str, str]) -> dict[str, dict[str, object]]:
    """Returns the last run of each valid table."""
    for problem in rest.post("/v1/derived/apply", {"files": files}).get("problems", []):
        print(f"invalid: {problem[:300]}")
    return {name: status["last_run"] for name, status in derived.settle(rest, TIMEOUT_SECONDS).items()}


def measure(rest: Rest, project: Path, models: list[str]) -> bool:
    folders = ["derived", "seeds", "sources", "macros"]
    paths = [*project.glob("stele.yaml"), *(path for folder in folders for path in (project / folder).rglob("*") if path.is_file())]
    files = {str(path.relative_to(project)): path.read_text() for path in paths}
    runs = deploy(rest, files)
    reasons = {name: "it is invalid" for name in models if name not in runs}
    for name in runs.keys() & models:
        if not (refresh := rest.get(f"/v1/derived/{name}/explain")["refresh"])["deltas"]:
            reasons[name] = refresh["reason"]
    planned = [name for name in models if name not in reasons]
    print(f"{len(planned)} of {len(models)} stored models have a delta plan", flush=True)
    with_deltas, wrong = set(), []
    for changed in {path: without_last_row(text) if path.endswith(".csv") else text for path, text in files.items()}, files:
        before, runs = runs, deploy(rest, changed)
        for name in (name for name in planned if runs[name] != before[name]):
            if derived.path_of(runs[name]) == derived.DELTA:
                with_deltas.add(name)
            else:
                reasons[name] = f"a run took the path '{runs[name]['path']}'"
            if (result := rest.post(f"/v1/derived/{name}/verify?recompute=true"))["state"] != "sound":
                wrong.append(name)
                print(f"wrong: {result}", flush=True)
    by_reason = collections.defaultdict(list)
    for name, reason in sorted(reasons.items()):
        by_reason[reason].append(name)
    for reason, names in by_reason.items():
        print(f"{len(names)} x {reason}", *names, sep="\n    ")
    count = len(models) - len(reasons)
    print(f"{count} of {len(models)} stored models are incremental ({count / len(models):.0%}); {len(with_deltas)} have run a delta")
    return not wrong and count >= REQUIRED_SHARE * len(models)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the stele binary")
    parser.add_argument("project", type=Path, help="the dbt project's folder")
    args = parser.parse_args()
    binary, manifest = args.binary.resolve(), args.project / "target" / "manifest.json"
    with tempfile.TemporaryDirectory() as folder:
        project = Path(folder) / "project"
        command = [binary, "import", "dbt", manifest, "--out", project, "--float-division", "--skip-tests"]
        subprocess.run(command, env=environment(), check=True, stdout=subprocess.DEVNULL)
        names, nodes = json.loads((project / "dbt-names.json").read_text()), json.loads(manifest.read_text())["nodes"]
        # Views and ephemeral models are inlined into their readers.
        stored = [
            key
            for key, node in nodes.items()
            if node["resource_type"] == "model" and node["config"]["materialized"] not in ("view", "ephemeral")
        ]
        with processes.up(binary, Path(folder), *processes.FREE_PG_PORT, variables={"STELE_TEST_REFRESH_PATH": "delta"}) as server:
            return int(not measure(server.rest, project, [names.get(key, key) for key in stored]))


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""Measures a stream with a retention, a DAG of plain SQL and reads by key, all at once.

Each part starts its own deployment and prints Markdown. The exit code is 1 if a target is missed.
See incremental.md.
"""

import argparse
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests"))

from job import gateways, idle, puts, rates, sustained

PARTS = {part.__name__.removeprefix("job."): part for part in (rates, sustained, puts, idle, gateways)}
# The options whose default depends on the part.
SIZES = {"history": "events at the start", "rate": "events/s", "seconds": "duration of each measured phase"}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog="\n".join(f"{name:10} {str(part.__doc__).splitlines()[0]}" for name, part in PARTS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("binary", type=Path)
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=["rates"], help="default: rates")
    for size, meaning in SIZES.items():
        defaults = (f"{name} {part.DEFAULTS[size]:,}" for name, part in PARTS.items() if size in part.DEFAULTS)
        parser.add_argument(f"--{size}", type=int, help=f"{meaning} ({'; '.join(defaults)})")
    parser.add_argument("--no-verify", action="store_true", help="do not compare the views with their SQL at the end")
    for name, part in PARTS.items():
        part.add_options(parser.add_argument_group(name).add_argument)
    options = parser.parse_args()
    if "puts" in options.parts and not options.minio:
        parser.error("the part puts needs --minio")
    if any(value is not None and value < 1 for value in map(vars(options).get, SIZES)):
        parser.error("--history, --rate and --seconds must be at least 1")
    return options


def run_part(name: str, options: argparse.Namespace) -> bool:
    part, began = PARTS[name], time.monotonic()
    defaults = {size: value for size, value in part.DEFAULTS.items() if getattr(options, size) is None}
    print(f"### {name}\n", flush=True)
    with tempfile.TemporaryDirectory() as folder:
        met: bool = part.run(argparse.Namespace(**vars(options) | defaults), Path(folder))
    verdict = "met its targets" if met else "**missed** a target"
    print(f"\nThe part {verdict}, and took {time.monotonic() - began:.0f} s.\n", flush=True)
    return met


def main() -> bool:
    options = parse_options()
    met = [run_part(name, options) for name in options.parts]
    return all(met)


if __name__ == "__main__":
    sys.exit(not main())

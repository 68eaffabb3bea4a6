"""Compares incrementally maintained tables with DuckDB and with a fresh evaluation after every publish. Exits with 1 after a difference."""

import argparse
import os
import sys
from collections import Counter
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))

from incremental import mirror, shapes
from incremental.history import MODES, History


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--stele", type=Path, default=os.environ.get("STELE", "target/debug/stele"), help="the binary (default: $STELE)")
    parser.add_argument("--seed", type=int, default=1, help="the seed of the first history (default: 1)")
    parser.add_argument("--histories", type=int, default=1, help="the number of histories (default: 1)")
    parser.add_argument("--count", type=int, default=20, help="the number of queries in a history (default: 20)")
    parser.add_argument("--size", type=int, default=3, help="the most operators in a query (default: 3)")
    parser.add_argument("--steps", type=int, default=20, help="the number of steps in a history (default: 20)")
    parser.add_argument("--variants", nargs="+", choices=list(MODES), default=list(MODES), help="the variants of each query (default: all)")
    parser.add_argument("--auto", choices=list(mirror.AUTO), help="the path of `refresh: auto` (default: keys and random in turn)")
    parser.add_argument("--sql", help="use this query instead; it reads <raw>.a, <raw>.b and <raw>.c")
    options = parser.parse_args()
    paths: Counter[tuple[str, str]] = Counter()
    problems = 0
    for seed in range(options.seed, options.seed + options.histories):
        definitions = [mirror.Definition("q", options.sql)] if options.sql else shapes.definitions(seed, options.count, options.size)
        auto = options.auto or ("random", "keys")[seed % 2]
        with mirror.server(options.stele.resolve(), auto) as rest:
            history = History(rest, seed, options.variants, auto)
            for problem in history.run(definitions, options.steps):
                problems += 1
                print(problem, flush=True)
            paths += history.mirror.paths
    print(
        f"{problems} problems in {paths.total()} runs:",
        *(f"{variant}, {path}: {n}" for (variant, path), n in sorted(paths.items())),
        sep="\n  ",
    )
    return int(problems > 0)


if __name__ == "__main__":
    sys.exit(main())

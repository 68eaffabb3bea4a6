#!/usr/bin/env python3
"""Generates a TPC-H data set and its queries for tpch_scaling.py and incremental.py.

Needs `duckdb-extension-tpch` from PyPI.
"""

import argparse
from pathlib import Path

from tpch import dataset


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("folder", type=Path, help="the folder for the files")
    parser.add_argument("--scale", type=float, default=1.0, help="the scale factor")
    parser.add_argument("--no-csv", action="store_true", help="write only Parquet, which is enough for tpch_scaling.py")
    arguments = parser.parse_args()
    if arguments.scale < 0.01:
        parser.error("--scale must be at least 0.01")
    dataset.generate(arguments.folder, arguments.scale, with_csv=not arguments.no_csv)


if __name__ == "__main__":
    main()

"""Runs commands of `stele`, and holds the constants that the benchmarks share."""

import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from harness.server import environment

TYPES = {"BIGINT": "int64", "INTEGER": "int64", "VARCHAR": "string", "DATE": "date", "DECIMAL(15,2)": "decimal(15,2)"}
TIMEOUT_SECONDS = 3600
# A deployment counts as idle below this share of one core.
IDLE_CPU = 0.1


def run_command(command: Sequence[str | Path]) -> str:
    done = subprocess.run(command, env=environment(), capture_output=True, text=True, check=False)
    if done.returncode != 0:
        sys.exit(f"`{' '.join(map(str, command))}` failed:\n{done.stderr}")
    return done.stdout

"""The parts of the TPC-H benchmarks.

- `dataset` generates and describes the files and the queries, also those of TPC-DS.
- `stele` runs commands.
- `usage` measures CPU time by process.
- `row_reads` sends reads at a fixed rate.
- `report` prints Markdown.
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests"))

"""The parts of the TPC-H benchmarks.

- `dataset` generates and describes the files and the queries, also those of TPC-DS.
- `stele` runs a cluster on loopback.
- `usage` measures CPU time and network bytes by process.
- `row_reads` sends reads at a fixed rate.
- `projection` extrapolates measurements to a larger cluster.
- `report` prints Markdown.
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests"))

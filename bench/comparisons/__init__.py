"""The parts of speed.py.

- `run` holds the options and the results. `server` runs `stele up`, and `peers` runs DuckDB and DataFusion.
- `timing` checks and times queries on several engines.
- `warehouse` measures TPC-H and TPC-DS, `events` an event table, and `rows` single-row reads and writes.
- `weeks` and `remote_weeks` measure a large table, the latter behind the delaying proxy in `slow_store`.
- `merge_jobs` measures runs of derived tables that outgrow memory, and `growth` how CPU grows with the data.
"""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "tests"))

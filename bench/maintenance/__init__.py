"""The parts of the benchmark of incremental maintenance.

- `deployment` keeps the same rows in `stele up` and in DuckDB, and measures what runs cost.
- `ordinary` and `queries` are the workloads. Each prints its tables, and returns its targets.
"""

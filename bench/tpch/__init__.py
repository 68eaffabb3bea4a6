"""The parts of the TPC-H benchmarks.

- `dataset` generates and describes the files and the queries.
- `stele` runs a deployment of Stele on loopback, and `peers` runs DuckDB and DataFusion.
- `usage` measures CPU time and network bytes by process.
- `row_reads` sends reads at a fixed rate.
- `projection` extrapolates measurements to a larger cluster.
- `report` prints Markdown.
"""

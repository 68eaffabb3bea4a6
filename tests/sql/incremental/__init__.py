"""The test of incremental maintenance.

- `mirror` keeps the same tables and definitions in Stele and in DuckDB, and compares them after each publish.
- `shapes` generates queries, and `history` generates the changes of their inputs.
"""
